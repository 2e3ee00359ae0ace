# Dumps under load, of a primary and of a standby, restore the queues to the instant of their twin tables.
# A dump with a planted wrong cut does not.

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogNode;
use QlogSize;
use Test::More;

my $seed = $ENV{QLOG_SEED} // int rand 1e9;
my $dir = PostgreSQL::Test::Utils::tempdir;
my $node = QlogNode->started(
	'main',
	init => { allows_streaming => 1 },
	conf => [
		'fsync = off', 'log_statement = none', 'qlog.segment_size = 1', 'qlog.max_message_size = 64',
		'qlog.reclaim_naptime = 200', 'qlog.retention_naptime = 200', 'qlog.reclaim_timeout = 0',
		'qlog.snapshot_interval = 1', 'qlog.checkpoint_timeout = 200'
	]);

note "QLOG_SEED=$seed";
$node->sql(
	q{
	create extension qlog_jobs;
	select queue_create('orders', '{"retry_limit": -1, "retry_delay": "100 ms", "lease": "1 h"}'), queue_subscribe('orders', 'audit');
	select queue_create(name, '{"lease": "1 h"}') from unnest('{loose, parts, after}'::text[]) as name;
	create sequence numbers;
	create table twin (n int, consumer_group text, message_id uuid, partition text, is_dead boolean default false,
	                   primary key (n, consumer_group));
	create table loose (n int, stage text);
	create table effects (n int, effect text);

	create procedure produce(key int) language sql as $$
		with numbered as (select nextval('numbers')::int as n),
		pushed as (select n, queue_push('orders', to_json(n), 'key' || key, headers => json_build_object('n', n),
		                                delay => (n % 5 / 4) * interval '1 s') as id from numbered)
		insert into twin select n, unnest(array['', 'audit']), id, 'key' || key from pushed $$;

	create procedure consume(name text, fate int) language plpgsql as $$
	declare
		job record;
	begin
		for job in select lease_id, payload::text::int as n from queue_pop('orders', 1, name) loop
			commit;
			if fate = 1 then
				perform queue_nack(job.lease_id);
			elsif fate = 2 then
				update twin set is_dead = true where n = job.n and consumer_group = name;
				perform queue_reject(job.lease_id);
			else
				delete from twin where n = job.n and consumer_group = name;
				perform queue_ack(job.lease_id);
			end if;
		end loop;
	end $$;

	-- No transaction id ties these messages to their rows.
	create procedure work_loosely(fate int) language plpgsql as $$
	declare
		n int := nextval('numbers');
		job record;
	begin
		insert into loose values (n, 'meant');
		commit;
		perform queue_push('loose', to_json(n));
		commit;
		insert into loose values (n, 'sent');
		commit;
		for job in select * from queue_pop('loose') where fate > 2 loop
			insert into loose values (job.payload::text::int, 'done');
			commit;
			perform queue_ack(job.lease_id);
		end loop;
	end $$;

	create procedure open_flow() language sql as $$
		with opened as (insert into effects values (nextval('numbers'), 'opened') returning n)
		select flow_push_batch(flow_open('after', to_json(n)), 'parts', array[n::text]) from opened $$;

	-- A member of a flow has a step, and then ends with an outcome.
	create procedure run_parts(batch int) language plpgsql as $$
	declare
		job record;
	begin
		for job in select lease_id, message_id, payload::text::int as n from queue_pop('parts', batch) loop
			commit;
			if not exists (select from job_records(job.lease_id, job.message_id) where name = 'first') then
				insert into effects values (job.n, 'step');
				perform job_step(job.lease_id, job.message_id, 'first');
			end if;
			commit;
			insert into effects values (job.n, 'ended');
			perform job_ack(job.lease_id, job.message_id, '1');
		end loop;
	end $$});

append_to_file("$dir/load.sql", <<'SCRIPT');
\set key random(1, 20)
\set fate random(1, 10)
begin;
call produce(:key);
\if :fate = 10
rollback;
\else
commit;
\endif
call produce(:key);
call consume('', :fate);
call consume('audit', 11 - :fate);
call work_loosely(:fate);
call open_flow();
\if :fate > 2
call run_parts(1);
\endif
SCRIPT

my $load_output = '';
my $load = IPC::Run::start(
	[ qw(pgbench -n -c 3 -R 40 -T 3600), "--random-seed=$seed", '-f', "$dir/load.sql", $node->connstr('postgres') ],
	'>&', \$load_output);

sub await_work
{
	my $goal = $node->sql('select count(*) + 40 from loose');

	return $node->poll_sql("select count(*) > $goal from loose");
}

# Dumps while the load runs. The dump stands at a point of the source until further work has been done.
sub dump_under_load
{
	my ($server, $name, $point, @options) = @_;
	my $mark = -s $server->logfile;
	my $fault = $name =~ /planted/ ? '-c qlog.debug_fault=cut=EIO' : '';

	# Rows that were pruned before the standby's first feedback would let the stopped dump hold up the replay for good.
	if ($server != $node)
	{
		$node->poll_sql('select count(*) > 0 from pg_stat_replication where backend_xmin is not null');
		$node->wait_for_catchup($server, 'replay', $node->lsn('insert'));
	}

	my $dump = do
	{
		local $ENV{PGOPTIONS} = "-c qlog.debug_stop=$point $fault";
		IPC::Run::start([ 'pg_dump', @options, '-f', "$dir/$name", $server->connstr('postgres') ]);
	};

	$node->wait_until(sub { $server->log_contains("stopped at \"$point\"", $mark) }, "the dump to reach $point");
	await_work();
	$node->sql('select qlog_checkpoint(true)');
	$node->wait_for_catchup($server) if $server != $node;
	append_to_file($server->data_dir . '/pgsql_tmp.qlog_step', '');
	ok($dump->finish, "$name: pg_dump succeeds");
	return $name;
}

my %faults = (
	lost => q{select n, consumer_group, message_id, partition, is_dead from twin except all table orders},
	doubled => q{table orders except all select n, consumer_group, message_id, partition, is_dead from twin},
	'loose lost' => q{select n from loose where stage = 'sent' except select n from loose where stage = 'done'
	                  except select payload::text::int from qlog_messages where queue = 'loose'},
	'loose too early' => q{select payload::text::int from qlog_messages where queue = 'loose' except select n from loose},
	'not once' => q{select from effects group by n having count(*) <> 4 or count(distinct effect) <> 4});

# Restores a dump, takes its flows to their end, and returns the kinds of fault that it has.
sub faults_of
{
	my ($name) = @_;

	$node->sql("create database $name");
	is(run_tool($node, 'pg_restore', '-j2', '-d', $name, "$dir/$name")->{errors}, '', "$name: pg_restore says nothing");
	$node->safe_psql(
		$name, q{
		create view orders as
		select (headers ->> 'n')::int, consumer_group, message_id, partition, state = 'dead' from qlog_messages where queue = 'orders';
		select qlog_finish_move();
		call run_parts(10000);
		call job_upkeep();
		insert into effects select payload::text::int, 'followed' from qlog_messages where queue = 'after'});
	return join ', ', grep { $node->safe_psql($name, "select exists ($faults{$_})") eq 't' } sort keys %faults;
}

await_work();
my @dumps;
foreach my $round (1 .. $ENV{QLOG_ROUNDS} // sized(1, 6))
{
	push @dumps, dump_under_load($node, "late_cut_$round", 'dump-before-cut', '-Fc');
	push @dumps, dump_under_load($node, "parallel_$round", 'dump-before-replay', '-Fd', '-j2');
}
dump_under_load($node, 'planted', 'dump-before-cut', '-Fc');

$node->backup('backup');
my $standby = QlogNode->new('standby');
$standby->init_from_backup($node, 'backup', has_streaming => 1);
$standby->append_conf('postgresql.conf', "hot_standby_feedback = on\nmax_standby_streaming_delay = -1");
$standby->start;
$standby->poll_sql('select state from qlog_stat_follower', 'following');
push @dumps, dump_under_load($standby, 'standby_late_cut', 'dump-before-cut', '-Fc');
$standby->restart;
$standby->poll_sql('select state from qlog_stat_follower', 'following');
push @dumps, dump_under_load($standby, 'standby_parallel', 'dump-before-cut', '-Fd', '-j2');

dump_under_load($standby, 'standby_planted', 'dump-before-cut', '-Fc');

# Dumps the standby with a snapshot that is older than an event. The messages are read after it.
sub dump_across
{
	my ($name, $event) = @_;
	my $exporter = session_of($standby, 'postgres');

	$exporter->value('begin isolation level repeatable read');
	my $snapshot = $exporter->value('select pg_export_snapshot()');
	await_work();
	$node->wait_for_catchup($standby);
	$event->();
	is(run_tool($standby, qw(pg_dump -Fc postgres -f), "$dir/$name", "--snapshot=$snapshot")->{errors}, '', "$name: pg_dump succeeds");
	$exporter->close;
	return $name;
}

sub restart_follower
{
	my $follower = q{from pg_stat_activity where backend_type = 'qlog checkpointer'};
	my $pid = $standby->sql("select pid $follower");

	$standby->sql("select pg_terminate_backend($pid)");
	return $standby->poll_sql("select count(*) = 1 $follower and pid <> $pid") || die "the follower does not come back\n";
}

push @dumps, dump_across('follower_restarted', \&restart_follower);
push @dumps, dump_across('promoted', sub { $standby->promote; $standby->sql('call produce(1)') });
$standby->stop;
$load->kill_kill;
unlike($load_output, qr/error/i, 'the load has run without an error');

is(faults_of($_), '', "$_: the queues agree with their twin tables") foreach @dumps;
like(faults_of($_), qr/loose too early/, "$_: the comparison notices a wrong cut") foreach qw(planted standby_planted);

$node->stop;
done_testing();
