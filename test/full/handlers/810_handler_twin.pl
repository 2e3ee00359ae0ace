# Handlers and schedules work off random jobs, which were pushed together with their rows in a twin table. Meanwhile their processes and the
# server are killed, a standby is promoted, a dump is restored and the cluster is upgraded. Each job's row exists once and in the order of its
# key, each flow has one follow-up, and each tick exists once or is counted as missed. Both handlers of a migration's new queue get each of its messages.
# Some jobs meet conflicts or a full queue, and more roles are busy than there are processes. Jobs that are deleted while they run leave no row.
#
# QLOG_SEED sets the jobs and the troubles, and QLOG_ROUNDS how often each trouble comes before the promotion.

use strict;
use warnings;

use List::Util qw(shuffle);
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogUpgrade;
use Test::More;

my $seed = $ENV{QLOG_SEED} // int rand 1e6;
my @queues = qw(single batched together);
my @tenants = map { "tenant$_" } 1 .. 4;
my $database = 'postgres';
my $node = my $primary = QlogNode->started('primary', init => { allows_streaming => 1 }, conf => [ 'jit = off', 'qlog.max_handler_workers = 5' ]);

sub sql { return $node->safe_psql($database, @_) }

sub await
{
	my ($query) = @_;

	return $node->wait_until(sub { sql($query) eq 't' }, $query);
}

# A job is `plain`, pushes a further job, fails once, or always fails. Or it takes a `contended` lock without waiting, or pushes to the
# queue `narrow`, which is `full` with one or two messages. An `endless` one runs until it is stopped.
# Each first writes its row, and pauses so that a kill finds it at work.
sql(q{
	create extension qlog_jobs;
	create role app login;
	grant create on schema public to app;
	grant create on database postgres to app;
	grant usage on foreign server queue_copy to app;
	set role app;
	create table job (id serial primary key, queue text, key text, kind text, flow uuid);
	create table done (n serial, id int);
	create table contended ();
	create table passed (id int);
	create function pass(job jsonb) returns void language sql as $$ insert into passed values ((job->>'id')::int) $$;
	create table followed (flow uuid, results int[]);
	create table tick (schedule text, at timestamptz);
	create table first_tick (schedule text, at timestamptz);
	create table migrated (queue text, n int);
	create table heard (queue text, consumer_group text, n int);
	create function ship(job jsonb) returns void language sql as $$ insert into heard values (job->>0, '', (job->1)::int) $$;
	create function audit(job jsonb) returns void language sql as $$ insert into heard values (job->>0, 'audit', (job->1)::int) $$;
	create function add(queue text, key text, kind text, flow uuid default null) returns void language sql as $$
		insert into job select id, queue, key, kind, flow from nextval('job_id_seq') as id, json_build_object('id', id, 'kind', kind) as payload
		where case when flow is null then queue_push(queue, payload, key) else flow_push(flow, queue, payload, key) end is not null $$;
	create function single(message qlog_message) returns int language plpgsql as $$
	declare kind text := message.payload->>'kind';
	begin
		insert into done (id) values ((message.payload->>'id')::int);
		if kind = 'contended' then lock table contended nowait; end if;
		if kind = 'full' then perform queue_push('narrow', message.payload); end if;
		if kind = 'endless' then perform pg_advisory_xact_lock(17, (message.payload->>'id')::int), pg_sleep(600); end if;
		perform pg_sleep(0.003);
		if kind = 'chain' then perform add('batched', null, 'plain'); end if;
		if kind = 'bad' or kind = 'fail' and message.attempt = 1 then raise 'this job is %', kind; end if;
		return message.payload->>'id';
	end $$;
	create function together(messages qlog_message[]) returns void language sql as $$ select single(m) from unnest(messages) as m $$;
	create function follow(message qlog_message) returns void language sql as $$
		insert into followed select flow, array(select result::text::int from flow_members(flow) order by 1)
		from cast(message.headers->>'qlog_after_flow' as uuid) as flow $$;
	create function note_tick(message qlog_message) returns void language sql as $$
		insert into tick values (message.payload->>'name', (message.headers->>'tick')::timestamptz) $$;

	select queue_create(queue, '{"retry_limit": 5, "retry_delay": "5 ms", "retry_delay_max": "20 ms"}') from unnest('{single, batched, after, ticks}'::text[]) as queue;
	select queue_create('together', '{"retry_limit": 5, "retry_in_halves": true}');
	select handler_set('single', 'single', workers => 3), handler_set('batched', 'single', workers => 2, batch => 10),
		handler_set('together', 'together', batch => 8), handler_set('after', 'follow'), handler_set('ticks', 'note_tick');
	select queue_create('narrow', '{"max_bytes": 200}'), handler_set('narrow', 'pass');
	begin;
	select schedule_set('ticks', name, '1 second', payload => json_build_object('name', name)) from unnest('{one, two}'::text[]) as name;
	insert into first_tick select name, next_at from qlog_schedules;
	commit;
} . join '', map {
	qq{create foreign table ${_}_copy (message_id uuid, payload json, partition text, headers json) server queue_copy options (queue '$_');}
} @queues, 'after', 'ticks', 'narrow');

# Each tenant has a queue of its own, and a handler that runs as the tenant.
sql(q{grant all on done, done_n_seq to public} . join '', map {
	qq{; create role $_ login; create function handle_$_(message qlog_message) returns void language sql
			begin atomic insert into done (id) select (message.payload->>'id')::int from pg_sleep(0.003); end;
		set role app; select queue_create('$_'), queue_grant('$_', '$_', 'pop');
		create foreign table ${_}_copy (message_id uuid, payload json, partition text, headers json) server queue_copy options (queue '$_');
		set role $_; select handler_set('$_', 'handle_$_', workers => 2); reset role}
} @tenants);
my $standby = $primary->synchronous_standby('standby');

sub any_of { return $_[ rand @_ ] }

sub add_jobs
{
	my ($endless) = @_;
	my @jobs = map { sprintf "add('%s', %s, '%s')", any_of(@queues), any_of(qw(null null 'a' 'b' 'c')), any_of(('plain') x 12, qw(chain chain fail fail bad contended contended)) } 1 .. 150;
	push @jobs, map { sprintf "add('%s', %s, 'full')", any_of(@queues), any_of(qw(null 'a')) } 1 .. 6;
	push @jobs, map { sprintf "add('%s', %s, 'plain')", any_of(@tenants), any_of(qw(null 'a')) } 1 .. 44;
	push @jobs, map { sprintf "add('%s', %s, 'endless')", $queues[ $_ % @queues ], any_of(qw(null 'a')) } 1 .. $endless;
	my @flows = map { join(', ', map { sprintf "add('%s', null, '%s', flow)", any_of(@queues[ 0, 1 ]), any_of(qw(plain fail)) } 0 .. rand 5) . " from flow_open('after') as flow" } 1 .. 10;

	return sql(join ' ', 'begin; set local role app;', (map { "select $_;" } shuffle @jobs, @flows), 'commit');
}

# The pid of a process that runs a handler, or nothing if the work is done.
sub some_worker { return sql(q{select pid from pg_stat_activity where usename = 'app' and backend_type <> 'client backend' order by state, pid limit 1}) }

# The original stops working first, because a dump's messages are not part of its snapshot. The test goes on in the copy.
sub move_by_dump
{
	my $file = PostgreSQL::Test::Utils::tempdir . '/dump';
	my @server = ('-h', $node->host, '-p', $node->port);
	my $counts = 'select (select count(*) from done), (select sum(depth) from qlog_stat_queues)';

	sql($_) foreach 'alter system set qlog.max_handler_workers = 0', 'select pg_reload_conf()';
	await(q{select count(*) = 0 from pg_stat_activity where backend_type ~ '^qlog' and datname is not null});
	my $before = sql($counts);
	system_or_bail('pg_dump', @server, '-Fc', '-f', $file, $database);
	sql($_) foreach 'create database copy', 'grant create on database copy to app', 'alter system reset qlog.max_handler_workers', 'select pg_reload_conf()';
	system_or_bail('pg_restore', @server, '--exit-on-error', '-d', 'copy', $file);

	# By the time that the original has finished its jobs, the copy could have begun too.
	twin_ok('a dump, in the original');
	$database = 'copy';
	is(sql($counts), $before, 'the copy is held');
	sql('update job set kind = null where kind = $$bad$$ and id not in (select (payload->>$$id$$)::int from qlog_messages where payload is not null and queue = job.queue)');
	return sql('select qlog_finish_move()');
}

sub move_by_upgrade
{
	my $new = new_cluster('upgraded');

	$node->stop;
	is(upgrade($node, $new), '', 'pg_upgrade');
	$node = $new;
	return $node->start;
}

# A job without a kind had died before a dump, which has no dead letters.
sub twin_ok
{
	my ($event) = @_;
	my $ticks = q{(select count(*) from tick t where t.schedule = s.name and t.at < s.next_at)};

	# The view reads one queue after the other, so the first look may see a job's ack and miss its push.
	await(q{select sum(depth) = 0 and not exists (select from job where flow not in (select flow from followed)) from qlog_stat_queues where queue <> 'ticks'})
	  foreach 1, 2;
	is(sql(q{select * from job j where (select count(*) from done where id = j.id) <> coalesce(kind <> 'bad', false)::int}), '', "over $event, each job's row exists once");
	is(sql('select id from done except select id from job'), '', 'and no other row');
	is(sql('select id from passed order by 1'), sql(q{select id from job where kind = 'full' order by 1}), 'each push to the full queue has arrived once');
	is(sql(q{select count(*) - (select count(*) from job where kind = 'chain') from job where flow is null}), sql('select count(*) from rounds') * 200, 'each job has pushed once');
	is(sql(q{select id from (select id, id < lag(id) over (partition by queue, key order by n) as is_late from done join job using (id) where key is not null) x where is_late}),
		'', 'each key has kept its order');
	await(q{select array(select id from job where kind = 'bad' order by 1) = array(select (payload->>'id')::int from qlog_messages where state = 'dead' order by 1)});
	is(sql('select flow from followed group by 1 having count(*) > 1'), '', 'each follow-up has run once');
	is(sql('select * from followed f where results <> array(select id from job where flow = f.flow order by 1)'), '', 'with all results');

	# A tick that was lost or doubled would keep this from ever being true.
	my $now = sql('select now()');
	await(qq{select bool_and(s.last_at > '$now' and $ticks + s.missed = extract(epoch from s.next_at - f.at)) from qlog_schedules s join first_tick f on f.schedule = s.name});
	return is(sql('select schedule, at from tick group by 1, 2 having count(*) > 1'), '', 'each tick exists once or is counted as missed');
}

# One transaction creates a queue with two handlers. The second gets no worker until the first has finished all messages.
sub migration_ok
{
	my ($queue) = @_;
	my $heard = "select n from heard where queue = '$queue' and consumer_group";

	sql(qq{
		begin;
		set local role app;
		set local client_min_messages = error;
		select queue_create('$queue'), handler_set('$queue', 'ship'), handler_set('$queue', 'audit', 'audit', workers => 0);
		insert into migrated select '$queue', n from generate_series(1, 20) as n where queue_push('$queue', json_build_array('$queue', n)) is not null;
		commit});
	await("select count(*) = 20 from ($heard = '') x");
	is(sql("select lag from qlog_stat_consumer_groups where queue = '$queue' and consumer_group = 'audit'"), 20, "after $queue, the messages wait for a new handler");
	sql("set role app; select handler_set('$queue', 'audit', 'audit', workers => 1)");
	await("select bool_and(lag = 0 and leased = 0) and count(*) = 2 from qlog_stat_consumer_groups where queue = '$queue'");
	is(sql("$heard = 'audit' order by 1"), sql("select n from migrated where queue = '$queue' order by 1"), 'it gets each of them once');
	sql("select queue_drop('$queue'); truncate migrated, heard");
	return;
}

# Deletes each endless job as soon as it runs, together with its row in the twin table.
sub stop_endless_jobs
{
	my $running = q{select objid::int from pg_locks where locktype = 'advisory' and classid = 17};

	$node->wait_until(sub {
		sql(qq{with stopped as (delete from job where id in ($running) returning id, queue)
			delete from qlog_messages m using stopped s where m.queue = s.queue and (m.payload->>'id')::int = s.id;
			select not exists (select from job where kind = 'endless')}) eq 't'
	}, 'the endless jobs to run');
	return await("select not exists ($running)");
}

my %troubles = (
	'stops of running jobs' => \&stop_endless_jobs,
	'terminated workers' => sub { sql(q{select pg_terminate_backend(pid) from pg_stat_activity where backend_type ~ '^qlog' and datname is not null}) foreach 1 .. 3 },
	'a kill of a worker' => sub {
		my $pid = some_worker() or return;
		$node->crash_process($pid);
		$node->wait_until(sub { eval { sql('select true') } }, 'the server to come back');
	},
	'a kill of the server' => sub { $node->kill9_everything; $node->start });
my @moves = (
	[ 'a promotion', sub { $primary->kill9_everything; $standby->promote; $node = $standby } ],
	[ 'a dump', \&move_by_dump ],
	[ 'a pg_upgrade', \&move_by_upgrade ]);

note "seed $seed";
srand $seed;
sql('create table rounds ()');
foreach my $event ((map { [ $_, $troubles{$_} ] } shuffle map { sort keys %troubles } 1 .. $ENV{QLOG_ROUNDS} // 1), @moves)
{
	my $done = sql('insert into rounds default values; select count(*) from done') + 10 + int rand 60;
	my $endless = $event->[1] == \&stop_endless_jobs ? 6 : 0;

	# Endless jobs may keep all others from running until they are stopped.
	add_jobs($endless);
	await("select count(*) >= $done from done") if !$endless;
	note "$event->[0] with " . sql('select sum(depth) from qlog_stat_queues') . ' jobs left';
	$event->[1]->();
	twin_ok($event->[0]);
	migration_ok($event->[0]) if !$troubles{ $event->[0] };
}
$node->stop;

done_testing();
