# In a pop of several queues, retries that only conflict again come after the messages of the later queues.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);
my $db = QlogWire->to($node);
my $pop = q{queue_pop('{bills, mails}'::text[], wait => '1 min')};

# Lets bills fail with an SQLSTATE, each after 50 ms, and sends the mails. Returns the first letters of the queues of the pops.
sub work
{
	my ($sqlstate, $until) = @_;
	my $order = '';

	while ($order !~ $until && length $order < 200)
	{
		my ($queue, $lease) = @{ $db->query("select queue, lease_id from $pop")->{rows}[0] };

		$order .= substr $queue, 0, 1;
		$db->value($queue eq 'mails' ? "select queue_ack($lease)" : "select queue_fail($lease, sqlstate => '$sqlstate') from pg_sleep(0.05)");
	}
	return $order;
}

$db->value(q{select queue_create('bills', '{"retry_limit": 100}'), queue_create('mails')});
$node->retry_at_once('bills');
$db->value(q{select count(queue_push('bills', '1')), count(queue_push('mails', '1')) from generate_series(1, 5)});
is(work('22012', qr/.{12}/), 'b' x 12, 'ordinary retries keep the priority of their queue');

# With so many bills, one is always due.
$db->value(q{select count(queue_push('bills', '1')) from generate_series(1, 40)});
is(work('55P03', qr/(m.*){5}/) =~ tr/m//, 5, 'the mails are sent while the bills meet a lock');
is(work('55P03', qr/.{3}/), 'bbb', 'without mails, the bills are tried');

# The bills must resume although the mails never run out.
$node->wait_until(
	sub {
		$db->value(q{select queue_push('mails', '1')});
		return work('55P03', qr/./) eq 'b';
	},
	'a bill to get its turn');
is($db->value(q{select depth from qlog_stat_queues where queue = 'mails'}), 1, 'and in time a bill goes before a mail again');
$node->stop;

done_testing();
