# A job of the Python package with one INSERT sends five statements, by the server's log: with each library, directly and behind a pooler.
# An ORM's direct connection also gets the guard for its session, and loses it after the COMMIT.
# Needs: pgbouncer python3-psycopg python3-psycopg2 python3-sqlalchemy python3-django

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPackages;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'log_statement = all', q{log_line_prefix = '%p '} ]);
my $user = $node->sql('select current_user');
my %places = (direct => [ $node->host, $node->port ], pooled => [ QlogPackages::start_pooler($node, $user) ]);

$node->sql(q{create table done (n int); select queue_create('q')});
local @ENV{qw(PYTHONPATH PGUSER PGDATABASE)} = ("$ENV{TEST_INPUTS}/doc/clients/python", $user, 'postgres');
foreach my $place (sort keys %places)
{
	foreach my $library (qw(threads asyncio django sqlalchemy))
	{
		local @ENV{qw(PGHOST PGPORT)} = @{ $places{$place} };
		$node->sql(q{select queue_push_batch('q', array_fill('1'::text, array[6]))});
		my $start = -s $node->logfile;
		my %of_process;

		command_ok([ 'python3', "$ENV{TEST_INPUTS}/test/clients/jobs/five_statements.py", $library ], "$place, $library: the jobs run");

		my $log = slurp_file($node->logfile, $start);
		$of_process{$1} .= "$2; " while $log =~ m{^(\d+) LOG:  (?:statement|execute \S+): (?:/\* \w+ \*/ )?(.*)}mg;
		my $guards_session = $library =~ /django|sqlalchemy/ && $place eq 'direct';
		my ($guard, $reset) = $guards_session ? ("SELECT set_config.'qlog.require_ack'[^;]*; ", 'RESET qlog.require_ack; ') : ('', '');
		my $job = qr/${guard}BEGIN[^;]*; SET LOCAL qlog.job_transaction = 'on, unlock'; INSERT INTO done[^;]*; SELECT \S*queue_ack[^;]*; COMMIT; $reset/;
		my $jobs = () = join('', values %of_process) =~ /$job/g;

		is($jobs, 6, "$place, $library: each job sends " . ($guards_session ? 'seven' : 'five') . ' statements');

		# The pooler's reset, which this test asks for, is DISCARD ALL.
		is(scalar(() = $log =~ /RESET|SAVEPOINT/g), $guards_session ? 6 : 0, "$place, $library: nothing else is reset");
	}
}

done_testing();
