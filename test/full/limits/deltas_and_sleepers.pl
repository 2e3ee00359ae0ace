# Deltas beside sleeping partitions (doc/internals/protocol.md, K6): through kills, on a standby, and when the memory or the store is full.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

srand($ENV{QLOG_SEED} // 1);

my $KEYS = 20_000;    # about 8,000 fit into 4 MB
my $asleep = q{select objects from qlog_stat_memory where kind = 'sleeping_partition'};
my $ready = q{select ready from qlog_stat_queues where queue = 'q'};

# Each key gets the numbers from 1 on, and the table "sent" counts them. A number that comes out of turn goes into "wrong".
my $SCHEMA = q{
	create table sent (key text primary key, pushed int, done int default 0);
	create table wrong (key text, got int, had int);
	create function give(keys text[]) returns bigint language sql as $$
		with s as (insert into sent select distinct k, 1 from unnest(keys) k on conflict (key) do update set pushed = sent.pushed + 1 returning *)
		select count(queue_push('q', pushed::text, key)) from s $$;
	create function take(n int) returns int language plpgsql as $$ declare m record; had int; got int = 0; begin
		for m in select * from queue_pop('q', n, auto_ack => true) loop
			update sent set done = done + 1 where key = m.partition returning done - 1 into had;
			if had + 1 is distinct from m.payload::text::int then insert into wrong values (m.partition, m.payload::text::int, had); end if;
			got = got + 1;
		end loop; return got; end $$;
	create procedure fill(keys int) language plpgsql as $$ begin for low in 1 .. keys by 1000 loop
		perform give(array(select 'key' || generate_series(low, low + 999))); commit; end loop; end $$;
	create procedure work(keys int, rounds int, step int, takes int) language plpgsql as $$ begin for i in 1 .. rounds loop
		perform give(array(select 'key' || ceil(random() * keys) from generate_series(1, step))); commit;
		perform take(takes) where takes > 0; commit;
		perform qlog_checkpoint(); end loop; end $$;
	select queue_create('q', '{"lease": "1 s"}')};

sub server
{
	my ($name, @conf) = @_;
	my $node = QlogNode->started($name, init => { allows_streaming => 1 },
		conf => [ 'log_statement = none', 'log_min_messages = debug1', 'wal_keep_size = 256MB', 'qlog.disk_reserve = 4MB', @conf ]);

	$node->sql($SCHEMA);
	return $node;
}

# Delivers all messages, and compares them with the table.
sub check
{
	my ($node, $name) = @_;

	$node->wait_until(sub { 1 while $node->sql('select take(500)') > 0; $node->sql(q{select depth from qlog_stat_queues where queue = 'q'}) == 0 },
		'an empty queue');
	is($node->sql('select (select count(*) from wrong), count(*) from sent where pushed <> done'), '0|0', "$name: each message once, and in order");
	ok(!$node->log_contains(qr/damaged|could not fold/), '... and no damage or failed fold');
	return;
}

# The number of deltas in the store of a stopped server.
sub deltas { return ($_[0]->qlog_dump('--summary'))[1] =~ /^checkpoint .* deltas=(\d+)/m ? $1 : 0 }

sub folds { return scalar(() = slurp_file($_[0]->logfile) =~ /has folded \d+ deltas/g) }

sub passes { return $_[0]->sql(q{select passes from qlog_stat_workers where role = 'checkpointer'}) }

# ---- kills under load, while most keys sleep ----

my $node = server('kills', 'qlog.state_memory = 4MB');
my ($standby, $with_deltas);

$node->sql("call fill($KEYS)");
$node->sql(q{select queue_push('failed', '1'); select queue_nack(lease_id, reason => 'a fine reason') from queue_pop('failed')});
foreach my $round (1 .. 6)
{
	my $session = QlogWire->to($node);
	my $goal = passes($node) + 10 + int rand 50;

	$session->query("select setseed($round / 10.0)");
	$session->send_query("call work($KEYS, 100000, 100, 100)");
	$node->wait_until(sub { passes($node) > $goal || !$session->busy }, 'enough checkpoints');
	ok($session->busy, "round $round: no call has failed");
	if ($round == 3)
	{
		$node->backup('base');
		$standby = QlogNode->new('standby');
		$standby->init_from_backup($node, 'base', has_streaming => 1);
		$standby->start;
	}
	$_->kill9_everything foreach $node, $round == 5 ? $standby : ();
	$session->abandon;
	$with_deltas += deltas($node) > 0;
	$_->start foreach $node, $round == 5 ? $standby : ();
	cmp_ok($node->sql($asleep), '>', $KEYS / 2, '... and most keys begin asleep');
}
cmp_ok($with_deltas, '>=', 3, 'most kills have left deltas');
$node->wait_for_catchup($standby);
$standby->promote;
foreach my $server ($node, $standby)
{
	check($server, $server->name);
	is($server->sql(q{select last_error from qlog_messages where queue = 'failed'}), 'a fine reason', '... and the reason is there');
}
$standby->stop;

# ---- a process needs the memory of partitions whose rows are in deltas ----

# Leaves about 3,000 partitions unfolded, which is too few to cause a fold.
sub leave_deltas
{
	$node->restart;
	$node->sql("select setseed(0.5); call work($KEYS, 15, 200, 0)");
	return;
}
my $large = q{select give(array(select 'key' || generate_series(1, 3500)))};

leave_deltas();
is($node->sql($large), 3500, 'a large transaction waits for a fold');

leave_deltas();
my $backup = QlogWire->to($node);
$backup->query(q{select pg_backup_start('b', true)});
my $frozen = slurp_file($node->qlog_dir . '/store/data.mdb');
is($node->sql($large), 3500, '... also during a base backup');
ok(slurp_file($node->qlog_dir . '/store/data.mdb') eq $frozen, '... whose store does not change');
$backup->query('select pg_backup_stop(false)');

# The checkpointer's own workers never wait for memory, but ask for a checkpoint.
$node->sql(q{select count(queue_push('later', '1', 'key' || i, delay => '1 day')) from generate_series(1, 4000) i});
leave_deltas();
$node->advance_clock('1 day');
ok($node->poll_sql(q{select ready from qlog_stat_queues where queue = 'later'}, 4000), 'delayed messages get the memory for their partitions');
$node->restart;
$node->sql(q{select queue_drop('later')});
check($node, 'after these');

# Delayed messages take the rest of the memory, so no fold can end the shortage.
foreach my $queue (1 .. 8)
{
	1 until $node->sqlstate("select count(queue_push('d$queue', '1', delay => '1 day')) from generate_series(1, 1000)");
}
my $idle = sub { my $before = passes($node) + folds($node); sleep 2; passes($node) + folds($node) - $before };
cmp_ok($node->settled(0, $idle), '<=', 0, 'an idle server with full memory neither folds nor takes checkpoints');
$node->stop;

# ---- a fold of several slices ----

my $many = 2 * $KEYS;
$node = server('slices');
$node->sql("call fill($many); select qlog_checkpoint()");
$node->append_conf('postgresql.conf', "qlog.debug_stop = 'fold-after-slice'");
$node->reload;
my $session = QlogWire->to($node);
$session->send_query("select setseed(0.5)");
$session->result;
$session->send_query("call work($many, 100000, 3000, 3000)");
$node->wait_until(sub { $node->log_contains('stopped at "fold-after-slice"') }, 'a fold');
$node->kill9_everything;
$session->abandon;
cmp_ok(deltas($node), '>', 0, 'deltas of the size of the store cause a fold, and a kill ends it halfway');
$node->append_conf('postgresql.conf', "qlog.debug_stop = ''");
$node->start;
is($node->sql(q{select depth = (select sum(pushed - done) from sent) from qlog_stat_queues}), 't', '... which loses nothing');
$node->stop;

# The keys get name rows, and then more of them have deltas than the next start has room for.
$node->start;
$node->sleep_mode('always');
$node->poll_sql("select 1 where qlog_checkpoint() < 0; select ($asleep) >= $many - 3000");    # The kill may have left a lease.
$node->sleep_mode('if_short');
$node->sql("call work($many, 12, 2000, 0)");
$node->kill9_everything;
cmp_ok(deltas($node), '>=', 10, 'the deltas have over 15,000 partitions');
$node->append_conf('postgresql.conf', 'qlog.state_memory = 4MB');
$node->append_conf('postgresql.conf', 'qlog.max_state_memory = 4MB');
$node->start;
check($node, 'a start with less memory');
$node->stop;

# ---- the store reaches its limit ----

$node = server('limit', 'qlog.state_memory = 4MB', 'qlog.checkpoint_max_size = 8MB');
$node->sql('call fill(5000); call work(5000, 10, 100, 0)');
my ($next, $error) = (5001);
until ($error = $node->sqlstate("select give(array(select 'key' || generate_series($next, $next + 999)))")) { $next += 1000 }
is($error, '53100', 'a full store refuses pushes');
$node->kill9_everything;
$node->start;
is($node->sql($ready), $node->sql('select sum(pushed) from sent'), '... but not a start');
$node->append_conf('postgresql.conf', 'qlog.checkpoint_max_size = 1GB');
$node->reload;
$node->poll_sql('select qlog_checkpoint() > 0');
check($node, 'with a higher limit');
$node->stop;
done_testing();
