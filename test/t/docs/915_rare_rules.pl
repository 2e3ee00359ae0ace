# Rules of the reference and of doc/reference/guarantees.md that no example shows. Each subtest tries one rule on a queue of its own.

use strict;
use warnings;

use QlogNode;
use QlogPage;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => ['fsync = off']);

page_database($node, 'shop');
my ($db, $other) = map { QlogWire->to($node, dbname => 'shop', user => 'app') } 1 .. 2;
$db->value('set client_min_messages = error');
$node->safe_psql('shop', 'create extension qlog_jobs');

sub states { my ($queue) = @_; return $db->value("select string_agg(state, ' ' order by state) from qlog_messages where queue = '$queue'") }
sub await_lock { return $node->poll_sql("select wait_event is not null and state = 'active' from pg_stat_activity where pid = ${\ $db->pid}") }

# Pushes one message, pops it, and returns its lease and an array with its id.
sub leased
{
	my ($queue, $arguments) = @_;
	my $id = $db->value("select queue_push('$queue', '1'" . ($arguments ? ", $arguments)" : ')'));

	return ($db->value("select lease_id from queue_pop('$queue', lease => '1 h')"), "'{$id}'::uuid[]");
}

subtest 'answers and changes in one transaction' => sub {
	my $reschedule = q{select queue_reschedule('%s', %s, now() + '1 h')};

	foreach my $case ([ 'reschedule ack', undef ], [ 'ack reschedule', undef ], [ 'reschedule reject', 'dead' ],
		[ 'reject reschedule', 'delayed' ], [ 'reject delete', undef ])
	{
		my ($calls, $state) = @{$case};
		my ($lease, $ids) = leased($calls);
		my %sql = (
			ack => "select queue_ack($lease)",
			reject => "select queue_reject($lease)",
			delete => "select queue_delete('$calls', $ids)",
			reschedule => sprintf($reschedule, $calls, $ids));

		$db->value(join ';', @sql{ split ' ', $calls });
		is(states($calls), $state, $calls);
	}
};

subtest 'a reschedule in an ordered partition' => sub {
	my $id = $db->value(q{select queue_push('ordered', '1', 'p'), queue_push('ordered', '2', 'p')});
	my $lease = $db->value(q{select lease_id from queue_pop('ordered', 2)});

	$db->value("select queue_reschedule('ordered', '{$id}', now() + '1 h')");
	is($db->value("select queue_ack($lease)"), 0, 'takes the later message from the lease');
};

subtest 'a nack without a reason' => sub {
	my ($lease, $ids) = leased('nacked');

	$db->value("select queue_nack($lease, retry_after => '1 h')");
	is($db->value(q{select last_error from qlog_messages where queue = 'nacked'}), 'given back', 'has a text');
	$db->value("select queue_reschedule('nacked', $ids, now() + '2 h')");
	is(states('nacked'), 'retrying', 'and stays a retry if it is rescheduled');
};

subtest 'a strict ack' => sub {
	my ($lease, $ids) = leased('strict');

	$db->value("begin; set local qlog.job_transaction = on; select queue_ack($lease)");
	is($db->value("select queue_ack($lease, $ids, strict => true)"), 0, "returns 0 for a message that the job's transaction has answered");
	$db->value('commit');

	my $id = $db->value(q{select queue_push('strict', '1'), queue_push('strict', '2')});
	$lease = $db->value(q{select lease_id from queue_pop('strict', 2)});
	$db->value("select queue_delete('strict', '{$id}')");
	is($db->value("select queue_ack($lease, strict => true)"), 1, 'without ids and without rows accepts a part of the lease');
};

subtest 'a COMMIT waits for a locked message' => sub {
	$db->value(q{select queue_push('locked', '1')});
	$other->value(q{begin; select from qlog_messages where queue = 'locked' for update});
	$db->value(q{set lock_timeout = '50 ms'; begin; select queue_purge('locked')});
	is($db->query('commit')->{error}, '55P03', 'after a purge, within lock_timeout');
	$db->value('reset lock_timeout');
	$other->value('rollback');

	my ($lease, $ids) = leased('overtaken');
	$db->value("begin; select queue_ack($lease)");
	$other->value("begin; select queue_delete('overtaken', $ids)");
	$db->send_query('commit');
	await_lock();
	$other->value('commit');
	is($db->result->{error}, '40001', 'after an ack, and fails if the message is gone');
};

subtest 'the first use of a name' => sub {
	$other->value(q{begin; select queue_create('named')});
	$db->value(q{set lock_timeout = '50 ms'});
	is($db->query(q{select queue_push('named', '1')})->{error}, '55P03', 'waits for its creation');
	$db->value('reset lock_timeout');
	$other->value('commit');
};

subtest 'the time to live' => sub {
	my ($lease) = leased('short', q{ttl => '1 h'});

	$db->value("select queue_nack($lease, retry_after => '1 day')");
	is($db->value(q{select visible_at < now() + '2 h' from qlog_messages where queue = 'short'}), 't', 'ends the wait for a retry');
};

subtest 'a redrive with dedup_until = done' => sub {
	$db->value(q{select queue_create('unique', '{"dedup_until": "done"}')});
	my ($lease, $ids) = leased('unique', q{dedup_id => 'k'});
	my $push = q{select queue_push('unique', '2', dedup_id => 'k') = any (%s)};

	$db->value("select queue_reject($lease)");
	is($db->value(sprintf $push, $ids), 'f', 'a dead letter has freed its dedup id');
	$db->value(q{select queue_redrive('unique')});
	is($db->value(sprintf $push, $ids), 't', 'and takes it back from the newer message');
};

subtest 'options and removals' => sub {
	my ($lease) = leased('Options', q{dedup_id => 'k'});
	my $end = "select leased_until from qlog_leases where lease_id = $lease";
	my $before = $db->value($end);
	my $replaced = q{select by_replacement from qlog_stat_removals where queue = 'Options'};

	$db->value(q{select queue_set('Options', 'lease', '1 day')});
	is($db->value("select ($end) - '$before' < '1 min'"), 't', 'a running lease keeps its time');
	$db->value(q{select queue_push('Options', '2', dedup_id => 'k', on_duplicate => 'replace')});
	is($db->value($replaced), 0, 'a replaced message does not count while it is leased');
	$db->value("select queue_nack($lease)");
	$db->value(q{select queue_pop('Options')});
	is($db->value($replaced), 1, 'but once it has come back');
};

subtest 'a postponed message' => sub {
	my ($lease) = leased('sleepy', q{'p'});
	my $rows = q{select count(*) from qlog_blocked_partitions where queue = 'sleepy'};

	$db->value("select queue_release($lease, delay => '1 h')");
	is($db->value($rows), 0, 'alone blocks no partition');
	$db->value(q{select queue_push('sleepy', '2', 'p')});
	is($db->value($rows), 1, 'but does with a message behind it');
};

subtest 'queue_restore' => sub {
	$db->value(q{select queue_push('restored', '1', dedup_id => 'k')});
	$db->value(q{create table saved of qlog_export_row; insert into saved select * from queue_export('restored')});
	$db->value(q{select queue_create('target')});
	$db->value(q{begin; select queue_restore('target', saved, null) from saved});
	is($other->query(q{set local lock_timeout = 1; select queue_push('target', '2', dedup_id => 'k')})->{error}, '55P03', 'lets no other push take the dedup id');
	is($db->query('commit')->{error}, undef, 'and commits');
};

subtest 'a revoked privilege' => sub {
	$node->sql('create role guest login');
	$db->value(q{select queue_create('granted'), queue_grant('granted', 'guest', 'push')});
	my $guest = QlogWire->to($node, dbname => 'shop', user => 'guest');

	$guest->value(q{begin; select queue_push('granted', '1')});
	$db->value(q{select queue_revoke('granted', 'guest', 'push')});
	$guest->value('commit');
	is(states('granted'), 'ready', 'does not stop the COMMIT of an earlier push');
};

subtest 'qlog.require_ack' => sub {
	my $admin = QlogWire->to($node, dbname => 'shop');
	my $lock = 'select from saved for update';

	$admin->value('set qlog.require_ack = on');
	is($admin->query($lock)->{error}, undef, 'takes a row lock for no change');
	$admin->value('set track_counts = off');
	is($admin->query($lock)->{error}, 'QL003', 'unless track_counts is off');
};

subtest 'a refused result' => sub {
	my ($lease, $ids) = leased('results');
	my $ack = "select job_ack($lease, ($ids)[1], to_json(repeat('x', 2000000)), strict => %s)";

	is($db->query(sprintf $ack, 'null')->{error}, 'QL005', 'fails job_ack');
	is($db->value(sprintf $ack, 'false'), 0, 'unless strict is false, which gives 0');
	is(states('results'), 'dead', 'and a dead letter');
};

subtest 'a paused schedule' => sub {
	$db->value(q{select schedule_set('ticks', 'nightly', '@daily', paused => true)});
	$db->value(q{select schedule_set('ticks', 'nightly', '@hourly')});
	is($db->value('select state from qlog_schedules'), 'paused', 'stays paused when it is replaced');
};
$node->stop;

done_testing();
