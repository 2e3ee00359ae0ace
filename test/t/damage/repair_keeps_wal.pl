# A base backup has lost the last pushes of some keys, and the WAL goes on to answer those messages in every way.
# One repair is enough, with and without archive recovery, and the pushes that were committed with the answers all stay.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogCopy;
use QlogNode;
use Test::More;

QlogNode::plain_layout();

my %ANSWERS = (
	ack => 'queue_ack(lease_id)',
	reject => 'queue_reject(lease_id)',
	nack => q{queue_nack(lease_id, retry_after => '1 h')},
	delete => 'queue_delete(queue, array[message_id])');
my @QUEUES = sort keys %ANSWERS;
my $KEYS = 30;
my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => [ 'qlog.checkpoint_timeout = 1h', 'wal_keep_size = 100MB' ]);

$node->sql("select queue_create('$_')") foreach @QUEUES, 'out';
$node->sql('create table twin (n int)');

# The keys are older than the damage, but no checkpoint of qlog knows their second messages.
foreach my $queue (@QUEUES)
{
	$node->sql("select queue_push('$queue', '0', n::text) from generate_series(1, $KEYS) n");
	$node->sql("select queue_pop('$queue', $KEYS, max_partitions => $KEYS, auto_ack => true)");
}
$node->sql('select qlog_checkpoint()');
foreach my $queue (@QUEUES)
{
	$node->sql(join '', map { "select queue_push('$queue', '$_', '$_');" } 1 .. $KEYS);
}
$node->sql('select queue_push($$out$$, $$0$$)');
$node->backup('base');
foreach my $queue (@QUEUES)
{
	my $job = "begin; insert into twin select 1 from queue_push('out', '1'); select $ANSWERS{$queue} from (select lease_id, message_id, '$queue' as queue from queue_pop('$queue')) job; commit;";

	$node->sql($job x $KEYS);
}

my %logs = split /[|\n]/, $node->sql('select queue, log_id from qlog_queues');

$node->stop;
system_or_bail('cp', '-a', $node->data_dir . '/pg_wal/.', $node->backup_dir . '/base/pg_wal');
foreach my $recovery ('crash', 'archive')
{
	foreach my $queue (@QUEUES)
	{
		my $copy = QlogCopy::of("$recovery-$queue", $node->backup_dir . '/base', "restore_command = 'false'");
		my $file = $copy->log_dir($logs{$queue}) . '/r00000001.qlog';
		my $what = "$recovery recovery, $queue";

		QlogNode::patch($file, length(slurp_file($file) =~ s/\0+\z//r) - 1200, "\0" x 512);
		append_to_file($copy->data_dir . '/recovery.signal', '') if $recovery eq 'archive';
		$copy->start;
		$copy->poll_sql('select not pg_is_in_recovery()');
		like(QlogCopy::error($copy), qr/qlog_repair\(NULL\)/, "$what: the start is refused");
		is($copy->sqlstate('select qlog_repair(NULL, dry_run => false)'), undef, "$what: one repair is enough");
		is($copy->sql(q{select count(*) - 1, (select count(*) from twin) from qlog_messages where queue = 'out'}), '120|120',
			"$what: each row has its message");
		is($copy->sql('select count(*) from qlog_verify()'), 0, "$what: the logs are sound");
		QlogCopy::discard($copy);
	}
}

done_testing();
