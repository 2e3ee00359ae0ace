# queue_cancel_delayed removes any number of scattered messages from a full state memory, and a rollback still keeps them all.

use strict;
use warnings;

use QlogBadDay;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => [ "qlog.state_memory = '4MB'", 'fsync = off' ]);
my $session = QlogWire->to($node);
my $postponed = 600;

sub delayed { return $node->sql("select count(distinct message_id) from qlog_messages where queue = 'q' and state = 'delayed' and $_[0]") }

# The other group has postponed only half of these, and keeps the rest.
$node->sql(qq{select queue_create('q'), queue_subscribe('q', 'other');
	select count(queue_push('q', '1', 'key ' || n)) from generate_series(1, $postponed) n});
$node->sql(qq{select count(queue_release(lease_id, delay => '1 day')) from generate_series(1, $_->[1]) n, queue_pop('q', 1, '$_->[0]', partition => 'key ' || n)})
  foreach [ '', $postponed ], [ 'other', $postponed / 2 ];
my $first = $node->sql(q{select queue_push('q', '1', 'a', 'id', delay => '1 day')});

# No two messages of a partition are adjacent, so each would need a lock of its own.
$node->sql('create sequence turn');
is($node->sqlstate(QlogBadDay::batches(50_000, q{queue_push('q', '1', chr(97 + nextval('turn')::int % 2), delay => '1 day')})), '53200', 'the queue has its share');
$node->sqlstate(QlogBadDay::batches(50_000, "queue_push('hog $_', '1', delay => '1 day')")) foreach 1 .. 6;
my ($in_a, $in_b) = map { delayed("partition = '$_'") } 'a', 'b';
cmp_ok($in_a, '>', 3000, 'a partition has thousands of delayed messages');
is($node->sqlstate(q{delete from qlog_messages where queue = 'q' and partition = 'a'}), '53200', 'a delete of them does not fit');

is($session->value(q{begin; select queue_cancel_delayed('q', 'a')}), $in_a, 'a cancel counts them all');
is($session->value(q{select count(*) from qlog_messages where queue = 'q' and partition = 'a'}), 0, 'its transaction sees none');
is($session->value(q{select queue_cancel_delayed('q', 'a')}), 0, 'and has none left to cancel');
$session->value('rollback');
is(delayed("partition = 'a'"), $in_a, 'a rollback keeps them all');

is($node->sql(q{select queue_cancel_delayed('q', 'a')}), $in_a, 'a cancel of the partition commits');
$node->kill9_everything;
$node->start;
is(delayed("partition = 'a'") . ' ' . delayed("partition = 'b'"), "0 $in_b", 'it survives a crash, and has left the other partition alone');
isnt($node->sql(q{select queue_push('q', '1', 'a', 'id')}), $first, 'the dedup id is free');

$node->sqlstate(QlogBadDay::batches(50_000, "queue_push('hog $_', '1', delay => '1 day')")) foreach 1 .. 12;
is($node->sql(q{select queue_cancel_delayed('q')}), $in_b + $postponed, 'a cancel of the whole queue counts the postponed messages too');
is(delayed('true'), 0, 'and leaves none');
is($node->sql(q{select consumer_group, count(*) from qlog_messages where queue = 'q' and partition like 'key %' group by 1}), 'other|' . $postponed / 2,
	'a group keeps the messages that it has not postponed');
$node->stop;
done_testing();
