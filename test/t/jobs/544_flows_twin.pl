# Runners of both packages work off random flows, whose members were pushed together with their rows in a twin table. Meanwhile workers
# and the server are killed, and a standby is promoted. Each result exists once, each follow-up runs once and never early, and no job is unknown.
#
# QLOG_SEED sets the flows and the troubles, and QLOG_ROUNDS how often each trouble comes before the promotion.
# Needs: python3-psycopg
# Needs from npm: pg@8

use strict;
use warnings;

use IPC::Run ();
use List::Util qw(shuffle);
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $seed = $ENV{QLOG_SEED} // int rand 1e6;
my $inputs = $ENV{TEST_INPUTS};
my @queues = qw(node python shared);
my (@workers, %states);

END { local $?; $_->kill_kill(grace => 1) foreach @workers; }

my $node = my $primary = QlogNode->started('primary', init => { allows_streaming => 1 }, conf => ['max_connections = 50']);
$primary->sql(q{
	create extension qlog_jobs;
	create table flow (flow uuid);
	create table job (id serial primary key, flow uuid, queue text, kind text, message_id uuid);
	create table done (id int);
	create table followed (flow uuid, results int[]);
	create function add(flow uuid, queue text, kind text, pause int) returns void language sql as $$
		insert into job select id, flow, queue, kind, flow_push(flow, queue, json_build_object('id', id, 'kind', kind, 'pause', pause),
			partition => case when pause % 5 = 0 then 'key' end, delay => case when pause % 7 = 0 then interval '50 ms' end)
		from nextval('job_id_seq') id $$;
	create function work(int, uuid) returns void language sql as $$
		insert into done values ($1); select add($2, 'shared', 'row', 21) from job where id = $1 and kind in ('add', 'fail') $$;
	create function follow(uuid) returns void language sql as $$
		insert into followed select $1, array(select result::text::int from flow_members($1) where state <> 'dead' order by 1) $$;
} . join '', map { qq{select queue_create('$_', '{"lease": "2 s", "retry_limit": -1, "retry_delay": "10 ms", "retry_delay_max": "50 ms"}');} } @queues, 'after');
my $standby = $primary->synchronous_standby('standby');

my $home = PostgreSQL::Test::Utils::tempdir;
system_or_bail('sh', '-ec', "cd '$home'; mkdir node_modules; cp -r '$inputs/doc/clients/node' node_modules/qlog-pg; cp '$inputs'/test/clients/jobs/twin.* .");
local @ENV{qw(PGUSER PGDATABASE PYTHONPATH PYTHONDONTWRITEBYTECODE)} = ($primary->sql('select current_user'), 'postgres', "$inputs/doc/clients/python", 1);

sub start_workers
{
	my @servers = ($primary->host, $primary->port, $standby->port);

	@workers = map { IPC::Run::start([ @$_, @servers ], '<', '/dev/null', '>>', $primary->logfile =~ s/\.log$/_$_->[0].log/r, '2>&1') }
	  [ 'node', "$home/twin.mjs" ], [ 'python3', "$home/twin.py" ];
	return;
}

sub kill_workers
{
	$_->signal('KILL') foreach @workers;
	$_->finish foreach splice @workers;
	return;
}

# A member is `plain` if it needs no database. The others insert a row, after which some add a member, fail once or are rejected.
sub random_flow
{
	my $on_failure = rand() < 0.5 ? 'hold' : 'continue';
	my @lots = (qw(plain row) x 3, qw(add fail), $on_failure eq 'hold' ? () : 'reject');
	my $members = join '', map { sprintf ", add(flow, '%s', '%s', %d)", $queues[ rand @queues ], $lots[ rand @lots ], rand 40 } 1 .. rand 12;

	return "with new as (insert into flow select flow_open('after', on_failure => '$on_failure') returning flow) select 1 $members from new;";
}

# Asks for the status of unfinished jobs until a query gives true, also on the standby.
sub watch_until
{
	my ($query) = @_;
	my @sessions = map { QlogWire->to($_) } $node, $standby;
	my $sample = q{select string_agg(s.state, ' ') from (select * from job where kind <> 'reject' and message_id not in (select message_id from job_outcomes)
				   order by id limit 5) j, job_status(queue, message_id) s};

	return $node->wait_until(sub {
		foreach my $result (map { $_->query($sample) } @sessions)
		{
			die "$result->{error} $result->{message}" if $result->{error};

			# A standby waits only 2 s for its follower. Then it warns, and may lack the messages of rows that it shows.
			next if grep { /queues of this standby are behind/ } @{ $result->{notices} };
			$states{$_}++ foreach split ' ', $result->{rows}[0][0] // '';
		}
		$sessions[0]->value($query) eq 't';
	}, $query);
}

sub twin_ok
{
	my ($event) = @_;

	is( $node->sql(q{select * from job j where array(select result::text::int from job_outcomes o where o.message_id = j.message_id)
					 <> case kind when 'reject' then '{}' else array[id] end}), '', "over $event, each result exists once");
	is($node->sql(q{select * from job where (select count(*) from done where id = job.id) <> (kind not in ('plain', 'reject'))::int}), '', 'and so does each row');
	is($node->sql('select flow from followed group by 1 having count(*) > 1'), '', 'each follow-up has run once');
	is($node->sql(q{select * from followed f where results <> array(select id from job where flow = f.flow and kind <> 'reject' order by 1)}), '', 'with all results');
	return is($states{unknown}, undef, 'no job was unknown');
}

my %troubles = (
	'a kill of the workers' => sub { kill_workers(); start_workers() },
	'a kill of the server' => sub { $node->kill9_everything; $node->start },
	'cut connections' => sub {
		$node->sql("select pg_terminate_backend(pid) from pg_stat_activity where backend_type = 'client backend' and pid <> pg_backend_pid()");
	},
	'a promotion' => sub { $primary->kill9_everything; $standby->promote; $node = $standby });

note "seed $seed";
srand $seed;
start_workers();
foreach my $event ((shuffle map { (grep { !/promotion/ } sort keys %troubles) } 1 .. $ENV{QLOG_ROUNDS} // 1), 'a promotion')
{
	$node->sql(join ' ', 'begin;', (map { random_flow() } 1 .. 30), 'commit');
	watch_until('select sum(depth + delayed) < ' . (80 + int rand 50) . ' from qlog_stat_queues');
	note "$event with " . $node->sql('select sum(depth) from qlog_stat_queues') . ' jobs left';
	$troubles{$event}->();
	watch_until('select count(*) = 0 from flow where flow not in (select flow from followed)');
	$node->poll_sql('select sum(depth + delayed) = 0 from qlog_stat_queues');
	twin_ok($event);
}
note join ' ', 'states that were seen:', %states;
kill_workers();
$standby->stop;

done_testing();
