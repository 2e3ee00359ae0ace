# A synchronous push to a queue that is not replicated makes that queue's earlier asynchronous pushes durable, whether the log or the
# WAL decides each of them. Nobody else flushes before the kill, so a push that survives shows a sync, and one that is lost shows none.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('main',
	conf => [ "wal_writer_delay = '10s'", 'autovacuum = off', "qlog.checkpoint_timeout = '1h'", "qlog.log_flush_interval = '60s'", 'qlog.max_handler_workers = 0' ]);

$node->sql(q{create table t (n int); select queue_create('replicated', '{"replication": "wal"}'), queue_create('other', '{"replication": "none"}')});

# What a transaction does beside its push.
my %beside = (
	'alone' => '',
	'beside a row' => 'insert into t values (1);',
	'beside a replicated push' => q{select queue_push('replicated', '0');});

# Runs the first transaction asynchronously and the second synchronously, each in a session of its own, and kills the server.
# Returns the payloads of the queue "local".
sub survivors
{
	my ($first, $second) = @_;

	$node->sql(q{select queue_drop(queue) from qlog_queues where queue = 'local'; select queue_create('local', '{"replication": "none"}')});

	# Without a guard on duty, each commit that the WAL decides would sync the log too.
	$node->await_guard('replicated');
	$node->freeze($_) foreach 'walwriter', 'qlog checkpointer';
	$node->sql("set synchronous_commit = off; begin; $first; commit");
	$node->sql("begin; $second; commit");
	$node->kill9_everything;
	$node->start;
	return $node->sql(q{select string_agg(payload::text, ' ' order by payload::text) from qlog_messages where queue = 'local'});
}

sub push_to { return "select queue_push('$_[0]', '$_[1]', 'key')" }

foreach my $first (sort keys %beside)
{
	foreach my $second (sort keys %beside)
	{
		is(survivors($beside{$first} . push_to('local', 1), $beside{$second} . push_to('local', 2)), '1 2', "1 $first, and 2 $second");
	}
}

my $with_row = $beside{'beside a row'};
is(survivors(q{select queue_push('local', '1', delay => '1 hour')}, $with_row . push_to('local', 2)), '1 2', 'a delayed push, to another partition');
is(survivors(join(';', $with_row, map { push_to($_, 1) } qw(other replicated local other)), push_to('local', 2)), '1 2', 'a push among those to other queues');
is(survivors(push_to('local', 1), $with_row . push_to('other', 2)), '', 'a push to another queue does not sync the log');

done_testing();
