# An answer by id in another session than the pop reads no message, and finishes exactly the message that it names.

use strict;
use warnings;

use QlogCost;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main');

prepare_costs($node);

# Pushes 200 messages of 6 kB to a new queue, and lists their lease in the table of the same name.
sub lease
{
	my ($q, $db) = @_;

	$node->safe_psql($db // 'postgres', qq{
		select queue_create('$q', '{"lease": "1h"}');
		select count(queue_push('$q', (select json_agg(md5(i || '-' || k)) from generate_series(1, 180) k))) from generate_series(1, 200) i;
		create table $q as select lease_id, message_id, position from queue_pop('$q', 200)});
	return;
}

sub ack { return cost_of($node, "select queue_ack(lease_id, array[message_id], true) from $_[0] where position = $_[1]") }

sub finished
{
	return $node->sql("select position from $_[0] where message_id not in (select message_id from qlog_messages where queue = '$_[0]') order by 1") =~ tr/\n/ /r;
}

lease('first');
lease('second');
ack('second', 1);
my $cost = ack('first', 7);
is($cost->{value}, 1, 'another session acknowledges a message');
cmp_ok($cost->{bytes}, '<', 100_000, 'without reading the lease');
is($node->sql('select queue_ack(f.lease_id, array[s.message_id], false) from first f join second s using (position) where position = 8'),
	0, 'the id at the same position of another queue finishes nothing');

$node->sql('create database other');
$node->safe_psql('other', 'create extension qlog');
lease('first', 'other');
is(ack('first', 9)->{value}, 1, 'a queue of the same name in another database changes nothing');

$node->sql('select queue_release(min(lease_id)) from second');
$node->sql(q{create table again as select lease_id, message_id, position from queue_pop('second', 5)});
is($node->sql('select queue_ack(a.lease_id, array[s.message_id], false) from again a, second s where a.position = 2 and s.position = 100'),
	0, 'nor does a known id that the lease does not hold');

$node->sql(q{select count(queue_push('many', '1')) from generate_series(1, 40000)});
$node->sql(q{select count(*) from generate_series(1, 4) i, queue_pop('many', 10000 + 0 * i)});
$cost = ack('first', 10);
is($cost->{value}, 1, 'an ack counts after later deliveries have replaced its ids');
cmp_ok($cost->{bytes}, '>', 500_000, 'for which it reads the lease');

$node->restart;
is(ack('first', 11)->{value}, 1, 'and so it does after a restart');
is(finished('first'), '7 9 10 11', 'exactly the named messages are finished');
$node->stop;

done_testing();
