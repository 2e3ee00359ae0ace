# Jobs keep their priorities through a restore, an export and a switch of replication. No race makes a queue with bands ordered.

use strict;
use warnings;

use QlogExactDump;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', allows_streaming => 1, conf => ['fsync = off']);

sub put
{
	my ($queue, $name, $priority, $more) = @_;

	return qq{select queue_push('$queue', '"$name"', headers => '{"qlog_priority": $priority}'} . ($more // '') . ');';
}

# Has jobs in each state. The job of the key "a" has a deleted one behind it, whose priority is lower than 0.
sub fill
{
	my ($queue, $options) = @_;

	$node->sql(
		"select queue_create('$queue', '$options');"
		  . put($queue, 'dead', 8) . "select queue_reject(lease_id) from queue_pop('$queue');"
		  . put($queue, 'retried', 2) . "select queue_nack(lease_id, retry_after => '0') from queue_pop('$queue');"
		  . put($queue, 'low', -2) . put($queue, 'plain', 0) . put($queue, 'high', 4, q{, dedup_id => 'once'})
		  . put($queue, 'delayed', 7, q{, delay => '1 h'}) . put($queue, 'keyed_delayed', 6, q{, partition => 'c', delay => '1 h'})
		  . put($queue, 'a1', -1, q{, partition => 'a'}) . put($queue, 'deleted', -1, q{, partition => 'a'}) . put($queue, 'a2', -1, q{, partition => 'a'})
		  . put($queue, 'b1', 0, q{, partition => 'b'}) . put($queue, 'b2', 3, q{, partition => 'b'}) . put($queue, 'b3', -3, q{, partition => 'b'})
		  . qq{delete from qlog_messages where queue = '$queue' and payload::text = '"deleted"'});
	return;
}

sub drain
{
	my ($queue, $database) = @_;
	my $sql = sub { $node->safe_psql($database // 'postgres', $_[0]) };

	$sql->("update qlog_messages set visible_at = now() where queue = '$queue' and state = 'delayed'");
	$node->wait_until(sub { $sql->("select count(*) from qlog_messages where queue = '$queue' and position is null") == 0 }, 'the delayed jobs');
	$sql->("select queue_redrive('$queue')");
	return join ' ', split ' ', $sql->(qq{select payload #>> '{}' from queue_pop('$queue', auto_ack => true);\n} x 14);
}

my %wanted = (
	unordered => 'dead delayed keyed_delayed high b1 b2 retried plain a1 a2 low b3',
	ordered => 'retried low plain high delayed dead keyed_delayed b1 b2 a1 a2 b3');

foreach my $kind (sort keys %wanted)
{
	my $ordered = $kind eq 'ordered' ? 'true' : 'false';

	fill($kind, qq({"ordered": $ordered, "replication": "none"}));
	$node->sql("select queue_create('imported_$kind', '{\"ordered\": $ordered}');"
		  . "select count(queue_import('imported_$kind', e, null)) from queue_export('$kind') e");
}
$node->sql('create database copy');
is(run_tool($node, qw(psql -Xq copy), \run_tool($node, 'pg_dump', 'postgres')->{output})->{errors}, '', 'the dump is restored');
$node->sql("select queue_set('$_', 'replication', 'wal')") foreach keys %wanted;
$node->stop('immediate');
$node->start;
foreach my $kind (sort keys %wanted)
{
	$node->safe_psql($_, put($kind, 'twin', 9, q{, dedup_id => 'once'})) foreach qw(postgres copy);
	is(drain($kind, 'copy'), $wanted{$kind}, "$kind: a restore");
	is(drain("imported_$kind"), $wanted{$kind} =~ s/dead //r, "$kind: an export");
	is(drain($kind), $wanted{$kind}, "$kind: a switch of replication");
}

my ($setter, $pusher) = map { QlogWire->to($node) } 1, 2;
$setter->value(put('raced', 'first', 0));
$setter->value(q{begin; select queue_set('raced', 'ordered', 'true')});
$pusher->send_query(put('raced', 'second', 1));
$node->poll_sql(q{select count(*) = 1 from pg_stat_activity where wait_event_type = 'Lock'}) or die 'the push does not wait';
$setter->value('commit');
$pusher->result;
is(drain('raced'), 'first second', 'a push that has waited for a switch to ordered keeps the order');

$setter->value(q{select queue_push('sought', '"skipped"')});
$setter->value(q{begin; select queue_seek('sought', '', to_position => 1)});
$pusher->value(put('sought', 'later', 1));
$setter->value('commit');
is(drain('sought'), 'later', 'a seek to a position spares the first job with a priority, which came before its COMMIT');
$node->stop;

done_testing();
