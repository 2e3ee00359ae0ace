# Runners of both packages work off random flows, whose members were pushed together with their rows in a twin table. Meanwhile workers
# and the server are killed, flows are cancelled, a dump is restored, and a standby with a long reader is promoted. Each result exists once,
# each follow-up runs once and never early, no member commits after a cancel, and no job is unknown.
#
# QLOG_SEED sets the flows and the troubles, and QLOG_ROUNDS how often each trouble comes before the promotion.
# Needs: python3-psycopg
# Needs from npm: pg@8

use strict;
use warnings;

use IPC::Run ();
use List::Util qw(shuffle);
use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogNode;
use QlogWaiting;
use QlogWire;
use Test::More;

my $seed = $ENV{QLOG_SEED} // int rand 1e6;
my $inputs = $ENV{TEST_INPUTS};
my @queues = qw(node python shared);
my (@workers, %states);

END { local $?; $_->kill_kill(grace => 1) foreach @workers; }

my $node = my $primary = QlogNode->started('primary', init => { allows_streaming => 1 },
	conf => [ 'max_connections = 50', 'hot_standby_feedback = on', 'max_standby_streaming_delay = 0' ]);
$primary->reset_settings->restart;
$primary->sql(q{
	create extension qlog_jobs;
	create table flow (flow uuid, is_doomed boolean);
	create table cancelled (flow uuid, results int[]);
	create table job (id serial primary key, flow uuid, queue text, kind text, message_id uuid);
	create table done (id int);
	create table followed (flow uuid, results int[]);
	create function add(flow uuid, queue text, kind text, pause int) returns void language sql as $$
		insert into job select id, flow, queue, kind, flow_push(flow, queue, json_build_object('id', id, 'kind', kind, 'pause', pause),
			partition => case when pause % 5 = 0 then 'key' end, delay => case when kind = 'late' then interval '1 h' when pause % 7 = 0 then interval '50 ms' end)
		from nextval('job_id_seq') id $$;
	create function work(int, uuid) returns void language sql as $$
		insert into done values ($1); select add($2, 'shared', 'row', 21) from job where id = $1 and kind in ('add', 'fail') $$;
	create function cancel(id uuid) returns void language plpgsql as $$ begin
		if flow_cancel(id) then
			insert into cancelled select id, array(select job.id from job join job_outcomes using (message_id) where flow = cancel.id order by 1);
		end if; end $$;
	create function follow(uuid) returns void language sql as $$
		insert into followed select $1, array(select result::text::int from flow_members($1) where state <> 'dead' order by 1) $$;
} . join '', map { qq{select queue_create('$_', '{"lease": "2 s", "retry_limit": -1, "retry_delay": "10 ms", "retry_delay_max": "50 ms"}');} } @queues, 'after', 'brief');
QlogWaiting::add($primary, 'shared');

# The slot keeps what the reader needs while the primary restarts.
my $standby = $primary->synchronous_standby('standby');
$primary->sql("select pg_create_physical_replication_slot('standby', true)");
$standby->sql($_) foreach "alter system set primary_slot_name = 'standby'", 'select pg_reload_conf()';
$primary->poll_sql('select xmin is not null from pg_replication_slots');
$primary->sql('checkpoint');
my $brief = q{select queue_push('brief', '1'); select job_ack(lease_id, message_id, '1', '1 s') from queue_pop('brief')};
my $report = 'select (select count(*) from _qlog_jobs.outcomes) + (select count(result) * 0 from job_outcomes) + (select count(*) from job_flows)';
$primary->sql($brief);
$primary->wait_for_catchup($standby);
my $reader = QlogWire->to($standby);
$reader->value("begin isolation level repeatable read; $report");

my $home = PostgreSQL::Test::Utils::tempdir;
system_or_bail('sh', '-ec', "cd '$home'; mkdir node_modules; cp -r '$inputs/doc/clients/node' node_modules/qlog-pg; cp '$inputs'/test/clients/jobs/twin.* .");
local @ENV{qw(PGUSER PGDATABASE PYTHONPATH)} = ($primary->sql('select current_user'), 'postgres', "$inputs/doc/clients/python");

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
	my $is_doomed = rand() < 0.2 ? 'true' : 'false';

	# A flow that is to be cancelled must not finish first.
	$members .= ", add(flow, 'shared', 'late', 1)" if $is_doomed eq 'true';

	return "with new as (insert into flow select flow_open('after', on_failure => '$on_failure'), $is_doomed returning flow) select 1 $members from new;";
}

# Restores a dump without messages in parallel, while a worker of the copy runs upkeep. At least one flow is open, with a member that has not run.
sub restore_ok
{
	my $file = PostgreSQL::Test::Utils::tempdir . '/dump';
	my @server = ('-h', $node->host, '-p', $node->port);
	my $flow = $node->sql("select f from flow_open('after', on_failure => 'continue') f, flow_push(f, 'brief', '1', delay => '1 h') m where m is not null");

	system_or_bail('pg_dump', @server, WITHOUT_MESSAGES, '-Fc', '-f', $file, 'postgres');
	$node->sql($_) foreach "select flow_cancel('$flow')", 'drop database if exists copy with (force)', 'create database copy';
	my $worker = QlogWire->to($node, dbname => 'copy');
	my $restore = IPC::Run::start([ 'pg_restore', @server, '--exit-on-error', '-j3', '-d', 'copy', $file ], '<', \undef, '2>', \my $errors);
	while ($restore->pumpable)
	{
		$worker->query('call job_upkeep()');
		$restore->pump_nb;
	}
	ok($restore->finish, 'a dump is restored beside a worker') or diag $errors;
	$worker->value('call job_upkeep()');
	return is($worker->value("select state || (select count(*) from qlog_messages) from job_flows where flow_id = '$flow'"), 'open0', 'which pushes no follow-up');
}

# Asks for the status of unfinished jobs until a query gives true, also on the standby.
sub watch_until
{
	my ($query) = @_;
	my @sessions = map { QlogWire->to($_) } $node, $standby;
	my $sample = q{select string_agg(s.state, ' ') from (select * from job where kind <> 'reject' and message_id not in (select message_id from job_outcomes)
				   and flow in (select flow from flow where not is_doomed) order by id limit 5) j, job_status(queue, message_id) s};

	return $node->wait_until(sub {
		foreach my $result (map { $_->query($sample) } @sessions)
		{
			# Without a delay, a standby cancels any query that has pinned a page which vacuum has cleaned.
			# The end of the test looks for conflicts of other kinds.
			next if ($result->{message} // '') =~ /conflict with recovery/;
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
	my $has_run = q{(kind <> 'reject' and not exists (select from cancelled c where c.flow = j.flow and j.id <> all (results)))};

	is( $node->sql(qq{select * from job j where array(select result::text::int from job_outcomes o where o.message_id = j.message_id)
					 <> case when $has_run then array[id] else '{}' end}), '', "over $event, each result exists once, and none from after a cancel");
	is($node->sql("select * from job j where (select count(*) from done where id = j.id) <> (kind <> 'plain' and $has_run)::int"), '', 'and so does each row');
	is($node->sql('select * from cancelled join followed using (flow)'), '', 'no cancelled flow has a follow-up');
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
	'a parallel restore' => \&restore_ok,
	'a promotion' => sub { $primary->kill9_everything; $standby->promote; $node = $standby });

note "seed $seed";
srand $seed;
start_workers();
foreach my $event ((shuffle map { (grep { !/promotion/ } sort keys %troubles) } 1 .. $ENV{QLOG_ROUNDS} // 1), 'a promotion')
{
	$node->sql(join ' ', 'begin;', (map { random_flow() } 1 .. 30), 'commit');
	$node->sql($brief);
	watch_until('select sum(depth) < ' . ($QlogWaiting::count + 80 + int rand 50) . ' from qlog_stat_queues');
	note "$event with " . $node->sql("select sum(depth) - $QlogWaiting::count from qlog_stat_queues") . ' jobs left';
	$node->sql("select cancel('$_')") foreach split /\n/, $node->sql("select flow from flow join job_flows on flow_id = flow where is_doomed and state = 'open'");
	$troubles{$event}->();
	watch_until('select count(*) = 0 from flow where flow not in (select flow from followed union all select flow from cancelled)');
	$node->poll_sql("select sum(depth) = $QlogWaiting::count and sum(delayed) = $QlogWaiting::count from qlog_stat_queues");
	twin_ok($event);
	is($node->sql($QlogWaiting::differences), 0, 'the waiting messages still wait');
}
cmp_ok($node->sql('select count(*) from cancelled'), '>', 0, 'some flows were cancelled');
is($reader->query($report)->{rows}[0][0], 1, 'the long reader still has an outcome that has expired since');
is(join(' ', grep { !/buffer pin/ } slurp_file($standby->logfile) =~ /conflict with recovery\n(.*)/g),
	'', 'the standby has cancelled no query for a lock or a snapshot');
note join ' ', 'states that were seen:', %states;
kill_workers();
$standby->stop;

done_testing();
