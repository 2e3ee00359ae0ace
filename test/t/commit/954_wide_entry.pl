# A statement that pushes to many queues writes their files itself, so that the next pop of another queue need not.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

QlogNode::plain_layout();

# No background process writes the ring, unless no guard is on duty.
my $node = QlogNode->started('main', init => { allows_streaming => 1 },
	conf => [ 'fsync = off', "qlog.log_flush_interval = '60s'", "qlog.checkpoint_timeout = '1h'" ]);
my $session = QlogWire->to($node);

$node->sql(q{select queue_create('tenant' || i) from generate_series(1, 1000) i; select queue_create('mail')});
$node->sql(q{select queue_push('mail', '1') from generate_series(1, 9)});
$node->await_guard('mail');

sub fan_out { return $node->sql("select count(queue_push('tenant' || i, '$_[1]')) from generate_series(1, $_[0]) i") }
sub messages { return $node->sql("select count(*) from qlog_messages where queue like 'tenant%' and payload::text = '$_[0]'") }

# The calls that write, in one statement and its commit.
sub writes_of
{
	my ($count, $expected) = @_;
	my $writes = q{select substring(pg_read_file('/proc/self/io', 0, 500) from 'syscw: (\d+)')};
	my $before = $session->value($writes);

	$session->value($count) == $expected or die "wrong result of $count";
	return $session->value($writes) - $before;
}

sub writes_of_pop { return writes_of(q{select count(*) from queue_pop('mail')}, 1) }

writes_of_pop();
foreach my $queues (15, 64, 1000)
{
	fan_out($queues, $queues);
	cmp_ok(writes_of_pop(), '<', $queues < 16 ? 20 : 8, "a pop writes little after a push to $queues queues");
	is(messages($queues), $queues, 'whose messages can be read');
}

$node->sql(q{select count(queue_push('tenant' || i, '4', 'new')) from generate_series(1, 1000) i});
cmp_ok(writes_of_pop(), '<', 20, 'also if each push creates a partition, so that the parts have fewer logs');

# These are left to the next writer, which joins the records of many commits.
foreach my $queues (16, 50, 63)
{
	cmp_ok(writes_of("select count(queue_push('tenant' || i, '3')) from generate_series(1, $queues) i", $queues),
		'<', 8, "a push to $queues queues does not write their files");
}

# The commit is in the WAL, so it does not depend on the owner's writes.
$node->fault('write=EIO');
is(fan_out(160, 1), 160, 'a commit goes on if its own writes fail');
$node->fault('');
is(messages(1), 160, 'and the next writer makes up for them');

fan_out(160, 2);
$node->kill9_everything;
$node->start;
is($node->sql(q{select count(*) from qlog_messages where queue like 'tenant%'}), 15 + 64 + 2 * 1000 + 16 + 50 + 63 + 2 * 160, 'a crash loses nothing');

done_testing();
