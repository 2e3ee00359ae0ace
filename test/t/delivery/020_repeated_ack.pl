# An acknowledgement whose answer got lost in a crash can be repeated after it: its entry is found by replay, or the
# checkpoint has kept it.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main');
$node->sql("select queue_create('q'); create table work (i int)");
$node->sql("select queue_push_batch('q', array['1', '2', '3', '4', '5', '6'])");

sub pop_two
{
	return $node->sql("select lease_id from queue_pop('q', 2) group by 1");
}

# A part of a lease is acknowledged, and the rest stays leased over all restarts.
my ($id) = split /\n/, $node->sql("select queue_push_batch('part', array['1', '2'])");
my $part = $node->sql("select distinct lease_id from queue_pop('part', 2, lease => '1 h')");
my $ack_part = "select queue_ack($part, '{$id}', strict => true)";
$node->sql($ack_part);

# Behind the mark: the kill comes before the next checkpoint, or just after it; both must do.
my $first = pop_two();
is($node->sql("select queue_ack($first)"), 2, 'acknowledged');
$node->kill9_everything;
$node->start;
is($node->sql("select queue_ack($first)"), 2, 'and again after a crash');
is($node->sql($ack_part), 1, 'the ack of a part as well');

# Before the mark: a clean shutdown checkpoints.
my $second = pop_two();
is($node->sql("begin; insert into work values (1); select queue_ack($second); commit"), 2, 'acknowledged with a row');
my ($before, $mark) = ($node->sql('select now()'), -s $node->logfile);
$node->restart;
is($node->sql("select leased_until > timestamptz '$before' + '1 h' from qlog_leases"), 't', 'a restart gives a lease its whole time again');
$node->wait_until(sub { $node->log_contains('qlog: 1 lease from before the start runs for its whole time again', $mark) },
	'the server log to say so');
is($node->sql("select queue_ack($second)"), 2, 'and again after a restart');
is($node->sql("select queue_ack($first)"), 2, 'the older one as well');
is($node->sql($ack_part), 1, 'and the ack of a part');
is($node->sqlstate("begin; insert into work values (2); select queue_ack($second); commit"),
	'QL002', 'but not with other work');
is($node->sql('select count(*) from work'), 1, 'which did not happen');

# What did not commit is not remembered.
my $third = pop_two();
$node->sql("begin; insert into work values (3); select queue_ack($third); rollback");

# The commit of the pop itself is not waited for; the next flush takes it along, or the crash would release the lease.
$node->sql("select queue_push('other', '1')");
$node->kill9_everything;
$node->start;
is($node->sql("select queue_ack($third)"), 2, 'acknowledged after a rollback and a crash');
is($node->sql('select leased || \' \' || acked from qlog_stat_queues where queue = \'q\''), '0 6',
	'each message once');

$node->stop;
done_testing();
