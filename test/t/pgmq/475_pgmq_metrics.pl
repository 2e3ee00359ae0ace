# pgmq.metrics must agree with a count over the table.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);
my ($db, $other) = map { QlogWire->to($node) } 1, 2;
my $figures = q{select concat_ws('|', length, visible, oldest, newest) from pgmq._figures('q')};
my $counted = q{select concat_ws('|', count(*), count(*) filter (where vt <= now()), min(enqueued_at), max(enqueued_at)) from pgmq.q_q};
my $go_on = $node->data_dir . '/pgsql_tmp.qlog_go_on';

sub send_many
{
	my ($count, $headers) = @_;

	return "select count(*) from generate_series(1, $count) n, pgmq.send('q', to_jsonb(n), @{[ $headers // 'null::jsonb' ]});";
}

sub agrees
{
	my ($length, $visible, $name) = @_;
	my $wanted = $db->value($counted);

	like($wanted, qr/^$length\|$visible\|/, "$name: the table");
	is($db->value($figures), $wanted, "$name: the call");
	return;
}

# Returns the length that a call finds if $meanwhile runs after its first row.
sub length_despite
{
	my ($meanwhile) = @_;
	my $call = $node->stop_at('figures-after-first-row', q{create table found as select queue_length from pgmq.metrics('q')});

	$db->value($meanwhile);
	append_to_file($go_on, '');
	$call->finish;
	unlink $go_on;
	my $length = $db->value('table found');
	$db->value('drop table found');
	return $length;
}

$db->value(q{create extension pgmq; select pgmq.create('q')});
$db->value(send_many($_)) foreach 3000, 1, 1, 700, 2298;
is(length_despite(send_many(5)), 6000, 'a send during the call does not count');
agrees(6005, 6005, 'batches of several sizes');

$db->value(send_many(1500) . q{insert into pgmq.q_q (enqueued_at, message) values ('2001-01-01 00:00 UTC', '1'), ('2101-01-01 00:00 UTC', '2');} . send_many(1500));
agrees(9007, 9007, 'the oldest and the newest message lie in the middle');
is($db->value(q{select array[oldest, newest] = '{2001-01-01 00:00 UTC, 2101-01-01 00:00 UTC}' from pgmq._figures('q')}), 't', 'and are found');
$db->value(q{select pgmq.delete('q', array[7506, 7507])});
agrees(9005, 9005, 'both are deleted');

$db->value(q{select count(*) from pgmq.read('q', 3600, 10); select pgmq.send('q', '3', 3600)});
$db->value(q{select pgmq.set_vt('q', 5000, 3600)});
agrees(9006, 8994, 'hidden messages');

$db->value(send_many(1500) . q{select queue_push('q', '4', ttl => '1 ms'), queue_push('q', '5', ttl => '1 day');} . send_many(1500));
$node->poll_sql(q{select count(*) = 12007 from pgmq.q_q});
agrees(12007, 11995, 'one time to live is over');

$db->value('begin');
$other->value(send_many(3000));
agrees(15007, 11995, 'later sends are not visible to an open transaction');
$db->value(q{select pgmq.delete('q', 3500);} . send_many(2));
agrees(15008, 11996, 'its own changes count');
$db->value('rollback; begin isolation level repeatable read; select 1');
$other->value(send_many(3000));
agrees(15007, 14995, 'a snapshot does not see later sends');
$db->value('commit');

# A joint commit that has its positions, but not its commit record, when the snapshot is taken.
my $late = $node->stop_at('after-fill', 'select pg_current_xact_id();' . send_many(3000));
$db->value('begin isolation level repeatable read; select 1');
append_to_file($go_on, '');
$late->finish;
unlink $go_on;
agrees(18007, 17995, 'nor one that was committing');
$db->value('commit');

is(length_despite(q{select pgmq.set_vt('q', array[1, 11, 2000, 20000], 3600)}), 21007, 'messages that move during the call count once');
$db->value(send_many(6000, q{jsonb_build_object('x-pgmq-group', n % 2)}));
agrees(27007, 26992, 'groups');

$node->restart;
$db = QlogWire->to($node);
agrees(27007, 26992, 'after a restart');
$db->value(q{select pgmq.purge_queue('q')});
$db->value(send_many(2000));
agrees(2000, 2000, 'after a purge');
$node->stop;
done_testing();
