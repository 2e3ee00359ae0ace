# A purge and a seek to the end take only what was there at their call, also if the server is killed during their COMMIT.
# A new group gets what came after its call. The other calls that take effect at COMMIT leave later messages alone.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);
my ($admin, $db);

sub connect_both { return ($admin, $db) = map { QlogWire->to($node) } 1, 2 }
sub push_to { my ($queue, $key, @jobs) = @_; return $db->value(join ';', map { "select queue_push('$queue', '$_', '$key')" } @jobs) }
sub lease_of { return $db->value("select lease_id from queue_pop('$_[0]', partition => '$_[1]', lease => '1 h')") // die 'no job' }
sub jobs { return $db->value("select coalesce(string_agg(payload::text, ' ' order by payload::text::int), '') from qlog_messages where queue = '$_[0]'") }
sub lag { return $db->value("select sum(lag) from qlog_stat_consumer_groups where queue = '$_[0]'") }
sub purged { return $db->value("select by_purge from qlog_stat_removals where queue = '$_[0]'") }

# Pops and acknowledges all that is due.
sub drain
{
	return $db->value("select coalesce(string_agg(payload::text, ' ' order by payload::text::int), '')
		from queue_pop('$_[0]', 1000, max_partitions => 1000, auto_ack => true)");
}

connect_both();
foreach my $case ([ whole => '' ], [ key => q{, 'a'} ])
{
	my ($queue, $key) = @$case;

	$db->value("select queue_create('$queue', '{\"partition_concurrency\": 10}')");
	push_to($queue, 'a', 1 .. 6);
	my @leases = map { lease_of($queue, 'a') } 1 .. 4;
	$db->value("select queue_release($leases[1], null, '1 h'), queue_nack($leases[2], null, '1 h'), queue_release($leases[3], null, '1 h')");
	$db->value("select queue_push('$queue', '7', 'a', delay => '1 h')");

	is($admin->value("begin; select queue_purge('$queue'$key)"), 3, "$queue: the call counts the ready and retrying jobs");
	$db->value('select queue_nack(' . lease_of($queue, 'a') . q{, null, '1 h')});
	$db->value("select queue_release($leases[0])");
	$db->value("update qlog_messages set visible_at = now() where queue = '$queue' and payload::text in ('2', '7')");
	push_to($queue, 'a', 8);
	push_to($queue, 'new', 9);
	$admin->value('commit');
	is(jobs($queue), '1 2 4 7 8 9', "$queue: what was leased, snoozed, delayed or not yet pushed stays");
	is(lag($queue) . ' ' . purged($queue), '6 3', "$queue: the figures agree");
	is(drain($queue), '1 2 7 8 9', "$queue: those that are due are delivered");
}

push_to('undone', 'a', 1);
$admin->value(q{begin; select queue_purge('undone')});
push_to('undone', 'a', 2);
$admin->value(q{savepoint s; select queue_purge('undone'), queue_seek('undone', '', to_end => true); rollback to s});
push_to('undone', 'a', 3);
$admin->value('commit');
is(drain('undone'), '2 3', 'calls that a savepoint has undone take nothing');

push_to('twice', 'a', 1);
$admin->value(q{begin; select queue_purge('twice')});
push_to('twice', 'a', 2);
$admin->value(q{select queue_purge('twice')});
push_to('twice', 'a', 3);
$admin->value('commit');
is(drain('twice'), '3', 'each of two purges has its own call');

$db->value(q{select queue_create('twin', '{"dedup_until": "done"}')});
$admin->value(q{begin; select queue_purge('twin')});
$db->value(q{select queue_push('twin', '1', dedup_id => 'x')});
$admin->value(q{select queue_push('twin', '2', dedup_id => 'x'); commit});
is(jobs('twin'), '1', 'a later job keeps its dedup id against the purging transaction');

foreach my $case ([ all => '' ], [ one => q{, 'a'} ])
{
	my ($queue, $key) = @$case;
	my $seek = "select queue_seek('$queue', ''$key, to_end => true)";

	push_to($queue, 'a', 1, 2);
	lease_of($queue, 'a');
	$admin->value("begin; select queue_push('$queue', '3', 'a'); $seek; select queue_push('$queue', '4', 'a'); commit");
	is(drain($queue), '4', "$queue: a seek skips its transaction's earlier push, and not the later one");

	$admin->value("begin; $seek");
	push_to($queue, 'a', 5);
	my $early = drain($queue);
	push_to($queue, 'a', 6);
	$admin->value('commit');
	is(join(' ', grep { length } $early, drain($queue)), '5 6', "$queue: the later pushes of others are delivered once");

	$admin->value("begin; $seek");
	push_to($queue, 'a', 7);
	$db->send_query("select payload from queue_pop('$queue', wait => '3 min', auto_ack => true)");
	$admin->value('rollback');
	is($db->result->{rows}[0][0], 7, "$queue: a consumer goes on when the seek is rolled back");
}

sub got
{
	return $db->value("select coalesce(string_agg(payload::text, ' ' order by payload::text::int), '')
		from queue_pop('$_[0]', 1000, 'new', max_partitions => 1000, auto_ack => true)");
}

sub await_removal { return $node->poll_sql("select sum(next_position - first_position) = 0 from qlog_stat_partitions where queue = '$_[0]'") }

$node->sql(q{alter system set qlog.retention_naptime = '10 ms'; select pg_reload_conf()});
push_to('joined', 'a', 1);
$admin->value(q{begin; select queue_push('joined', '2', 'own'); select queue_subscribe('joined', 'new'); select queue_push('joined', '3', 'own')});
push_to('joined', 'a', 4);
push_to('joined', 'b', 5);
is(drain('joined'), '1 4 5', 'the other groups go on beside an uncommitted subscription');

# Retention has passed all queues once it has twice emptied another one.
foreach (1, 2)
{
	push_to('witness', 'a', 0), drain('witness');
	await_removal('witness') or die 'no retention';
}
$admin->value('commit');
push_to('joined', 'a', 6);
is($db->value(q{select lag from qlog_stat_consumer_groups where queue = 'joined' and consumer_group = 'new'}), 4, 'the lag of the new group is exact');
is(got('joined'), '3 4 5 6', 'it gets what was pushed after its call, even if the others have finished that');

$admin->value(q{begin; select queue_subscribe('joined', 'undone')});
push_to('joined', 'a', 7);
$admin->value('rollback');
drain('joined'), got('joined');
ok(await_removal('joined'), 'one that is rolled back keeps nothing');
$node->sql('alter system reset qlog.retention_naptime; select pg_reload_conf()');

# More partitions are exempt than one hold of the state lock takes. The first round is not killed.
my $round = 0;
foreach my $point (undef, 'commit-event-before-settle', 'commit-event-between-sweeps')
{
	my $queue = 'killed' . $round++;
	my $many = sub { $db->value("select count(queue_push('$queue', i::text::json, (i % 300)::text)) from generate_series($_[0], $_[1]) i") };

	$db->value("select queue_create('$queue', '{\"retry_limit\": 5}')");
	$many->(1, 300);
	push_to("${queue}_sought", 'a', 1);
	my @leases = map { lease_of($queue, $_) } 298, 299;
	$admin->value("begin; select queue_purge('$queue'), queue_seek('${queue}_sought', '', to_end => true), queue_subscribe('$queue', 'new')");
	$many->(301, 599);
	push_to("${queue}_sought", 'a', 2);
	$db->value("select queue_nack($leases[0], null, '0')");

	my $mark = -s $node->logfile;
	$admin->send_query((defined $point ? "set qlog.debug_stop = '$point'; " : '') . 'commit');
	if (defined $point)
	{
		$node->wait_until(sub { $node->log_contains("stopped at \"$point\"", $mark) }, $point);
	}
	else
	{
		$admin->result;
	}
	push_to($queue, 0, 600);
	push_to("${queue}_sought", 'b', 3);
	$db->value("select queue_release($leases[1])");
	if (defined $point)
	{
		$db->value('select qlog_checkpoint()');
		push_to($queue, 'last', 601);
		$node->kill9_everything;
		$node->start;
		connect_both();
	}
	else
	{
		push_to($queue, 'last', 601);
	}

	my $what = defined $point ? "after a kill at $point" : 'with many partitions';
	is(lag($queue) . ' ' . purged($queue), 303 + 301 . ' 298', "$what, the figures are right");
	is(drain($queue), join(' ', 298, 299, 301 .. 601), "$what, the purge has left what came later");
	is(drain("${queue}_sought"), '2 3', "$what, so has the seek");
	is(got($queue), join(' ', 301 .. 601), "$what, the new group has it too");
}

sub kill_job { push_to($_[0], 'a', $_[1]); return $db->value('select queue_reject(' . lease_of($_[0], 'a') . ')') }
sub letters { return $db->value("select string_agg(payload::text, ' ') from qlog_dead_letters where queue = '$_[0]'") }

foreach my $call ('queue_redrive', 'queue_purge_dead')
{
	kill_job($call, 1);
	$admin->value("begin; select $call('$call')");
	kill_job($call, 2);
	$admin->value('commit');
	is(letters($call), 2, "$call leaves a later dead letter");
}

my %removals = (
	cancelled => q{select queue_cancel_delayed('cancelled')},
	cancelled_key => q{select queue_cancel_delayed('cancelled_key', 'a')},
	deleted => q{delete from qlog_messages where queue = 'deleted'});
foreach my $queue (sort keys %removals)
{
	$db->value("select queue_push('$queue', '1', 'a', delay => '1 h')");
	$admin->value("begin; $removals{$queue}");
	$db->value("select queue_push('$queue', '2', 'a', delay => '1 h')");
	$admin->value('commit');
	is(jobs($queue), 2, "$queue: a later delayed job stays");
}

push_to('dropped', 'a', 1);
drain('dropped');
$admin->value(q{begin; select queue_unsubscribe('dropped', '')});
push_to('dropped', 'a', 2);
is($admin->query('commit')->{error}, '55000', 'the drop of a group fails for a later job');
is(jobs('dropped'), 2, 'which stays');

done_testing();
