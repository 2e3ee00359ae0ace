# The batch handlers of both packages on a queue with retry_in_halves. A runner splits a batch itself if the handler raises an
# error. If the bad job ends the process, the server does. Either way only the bad job dies.
# Needs: python3-psycopg
# Needs from npm: pg@8

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $inputs = $ENV{TEST_INPUTS};
my $node = QlogNode->started('runners', conf => ['log_statement = none']);
my $home = PostgreSQL::Test::Utils::tempdir();

system_or_bail('sh', '-ec', "cd '$home'; mkdir node_modules; cp -r '$inputs/doc/clients/node' node_modules/qlog-pg; cp '$inputs'/test/clients/halves/* .");
local @ENV{qw(PGHOST PGPORT PGDATABASE PYTHONPATH)} = ($node->host, $node->port, 'postgres', "$inputs/doc/clients/python");
local $ENV{PGUSER} = $node->sql('select current_user');
$node->sql('create table done (queue text, n int)');

my %programs = (python => [ 'python3', "$home/worker.py" ], node => [ 'node', "$home/worker.mjs" ]);

# Each failed batch of the second way costs a process, so its queue is shorter.
foreach my $case ([ 'raise', 1000, 22 ], [ 'exit', 4, 6 ])
{
	my ($way, $jobs, $most) = @$case;

	foreach my $language (sort keys %programs)
	{
		foreach my $partition ('null', "'a'")
		{
			my $queue = "$language $way " . ($partition eq 'null' ? 'unordered' : 'ordered');
			my $of_queue = "where queue = '$queue'";
			my @calls;

			$node->sql(qq{select queue_create('$queue', '{"retry_in_halves": true, "retry_limit": 1, "retry_delay": "0"}');
				select count(queue_push('$queue', to_json(i - 3), $partition)) from generate_series(1, $jobs) i});
			while (@calls < 100 && $node->sql("select depth > 0 from qlog_stat_queues $of_queue") eq 't')
			{
				my ($out, $err);

				IPC::Run::run([ @{ $programs{$language} }, $queue, $way ], '>', \$out, '2>', \$err) or $? >> 8 == 3 or die $err;
				push @calls, split ' ', $out;

				# The leases of the process that has ended run out.
				$node->sql("select queue_renew(lease_id, '1 ms') from qlog_leases $of_queue");
				$node->poll_sql("select leased = 0 from qlog_stat_queues $of_queue");
			}
			cmp_ok(scalar @calls, '<=', $most, "$queue: calls with @calls jobs");
			is($node->sql("select count(*), count(distinct n) from done $of_queue"), ($jobs - 1) . '|' . ($jobs - 1), "$queue: each good job is done once");
			$node->poll_sql("select string_agg(payload::text, ' ') from qlog_messages $of_queue and state = 'dead'", '0');
		}
	}
}
$node->stop;

done_testing();
