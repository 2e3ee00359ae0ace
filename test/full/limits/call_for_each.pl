# A call for each of many messages costs no more because they are many: late answers, cancels, duplicates and empty pops.

use strict;
use warnings;

use QlogCost;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main');
my $serial = 0;
my $q;

prepare_costs($node);

# A new queue with n messages. The table of the same name lists them.
sub fresh
{
	my ($n, $options, $arguments) = @_;

	$q = 'q' . ++$serial;
	$node->sql("select queue_create('$q', '$options')");
	$node->sql("create table $q as select i, queue_push('$q', to_json(i) $arguments) as message_id from generate_series(1, $n) i");
	return;
}

sub shuffled { return "(select * from $_[0] order by md5(i::text) limit $_[1]) shuffled" }
sub depth { return $node->sql("select depth from qlog_stat_queues where queue = '$q'") }

# ---- late answers ----

# Lets a lease of n messages expire, and returns the cost of an answer for each.
sub answer_late
{
	my ($n, $function, $arguments) = @_;

	fresh($n, '{}', $arguments);
	$node->sql("create table ${q}_held as select payload::text::int as i, lease_id, message_id from queue_pop('$q', $n, lease => '0.1 s')");
	$node->poll_sql("select leased from qlog_stat_queues where queue = '$q'", 0);
	return cost_of($node, "select sum($function(lease_id, array[message_id])) from " . shuffled("${q}_held", $n));
}

my ($small, $large) = map { answer_late($_, 'queue_ack', '') } 300, 3000;
is($large->{value} . ' ' . depth(), '3000 0', 'a late ack for each message finishes them all');
cmp_ok($large->{steps}, '<', 15 * $small->{steps}, 'in steps that grow with their number');
cmp_ok($large->{bytes}, '<', 1_000_000, 'and it reads no record again and again');

($small, $large) = map { answer_late($_, 'queue_nack', '') } 300, 3000;
cmp_ok($large->{steps}, '<', 15 * $small->{steps}, 'so do the steps of late nacks');
is($node->sql("begin; select sum(queue_ack(lease_id, array[message_id])) from ${q}_held where i % 7 = 0; rollback"), 0, 'none of which is forgotten');

fresh(1500, '{}', q{, 'key'});
$node->sql("create table ordered as select payload::text::int as i, lease_id, message_id from queue_pop('$q', 1500, lease => '0.1 s')");
$node->poll_sql("select leased from qlog_stat_queues where queue = '$q'", 0);
$node->sql("select queue_nack(lease_id, array[message_id]) from ordered where i = $_") foreach 1400, 300, 1200;
is($node->sql("begin; select queue_ack(lease_id, array[message_id]) from ordered where i = $_->[0]; rollback"),
	$_->[1], "after late nacks in a key, a late ack of message $_->[0] counts $_->[1]")
  foreach [ 301, 0 ], [ 1199, 0 ], [ 299, 1 ];

# ---- cancels and duplicates ----

fresh(12000, '{}', '');
my $cost = cost_of($node, "select count(*) filter (where queue_cancel('$q', message_id)) from " . shuffled($q, 1000));
is($cost->{value} . ' ' . depth(), '1000 11000', 'cancels in random order remove their messages');
cmp_ok($cost->{bytes}, '<', 2_000_000, 'without reading a record for each');
cmp_ok($cost->{calls}, '<', 3000, 'or the index of ids');
is($node->sql("select count(*) from qlog_messages join " . shuffled($q, 1000) . " using (message_id) where queue = '$q'"), 0, 'and no others');

fresh(6000, '{"dedup_window": "1 ms"}', ', dedup_id => i::text');
$cost = cost_of($node, "select count(*) filter (where queue_push('$q', '0', dedup_id => i::text) = message_id) from " . shuffled($q, 1000));
is($cost->{value} . ' ' . depth(), '1000 6000', 'duplicates beyond the window return their twins');
cmp_ok($cost->{bytes}, '<', 5_000_000, 'without reading a record for each');

# ---- empty pops under an old snapshot ----

my ($worker, $other) = map { QlogWire->to($node) } 1, 2;

sub take { return $worker->value("select coalesce(string_agg(payload::text, ' '), 'none') from queue_pop('$q', 10)") }

# Returns the steps of a pop, which must be empty.
sub steps_of_pop
{
	my $before = $worker->value('select own_steps()');

	take() eq 'none' or die 'a pop has taken an unseen message';
	return $worker->value('select own_steps()') - $before;
}

fresh(3, '{"lease": "1h"}', q{, 'old ' || i});
my @leases = map { $other->value("select lease_id from queue_pop('$q', partition => 'old $_')") } 1 .. 3;
$other->value("select queue_push('$q', '4', 'delayed', delay => '2 s')");
$worker->value('begin isolation level repeatable read; select 1');
$other->value("select count(queue_push('$q', '0', 'new ' || i % 2500)) from generate_series(1, 10000) i");

my $taken;
$node->wait_until(sub { ($taken = take()) ne 'none' }, 'the delayed message');
is($taken, 4, 'between empty pops, an old snapshot gets the message that falls due');

my $walk = steps_of_pop();
cmp_ok($walk, '>', 2500, 'the next empty pop visits all keys');
cmp_ok(steps_of_pop(), '<', 100, 'and the one after it does not');
$other->value("select queue_push('$q', '0', key) from unnest('{new 1,newer}'::text[]) key");
cmp_ok(steps_of_pop(), '<', 100, 'nor does one after further pushes');

$other->value("select queue_release($leases[0])");
is(take(), 1, 'a released message is found again');

steps_of_pop();
$other->value("select queue_push('$q', '5', 'old 2')");
$other->value("select queue_release($leases[1])");
is(take(), 2, 'so is one whose key has a newer message too');
$worker->value('commit');
isnt(take(), 'none', 'and a new snapshot sees the rest');
$_->close foreach $worker, $other;
$node->stop;

done_testing();
