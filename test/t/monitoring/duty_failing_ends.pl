# The error of a file that could not be indexed leaves the checkpointer's row once the file is gone.

use strict;
use warnings;

use QlogNode;
use Test::More;

QlogNode::plain_layout();

my $node = QlogNode->started(
	'main',
	conf => [
		'qlog.segment_size = 1MB', 'qlog.compression_level = 0',
		'qlog.retention_naptime = 100ms', 'qlog.reclaim_naptime = 100ms',
		'qlog.checkpoint_timeout = 100ms', 'qlog.snapshot_interval = 1s'
	]);
my $failing = q{select count(*) from qlog_health where finding = 'duty_failing' and detail like '%could not index%'};

$node->sql(q{select queue_push('mail', to_json(repeat('x', 200000)))}) foreach 1 .. 12;
my $log = $node->log_dir($node->sql('select log_id from qlog_queues'));
$node->sql('select qlog_checkpoint(snapshot => true)');
$node->stop;

# The damage seems to have come before the file was indexed.
QlogNode::patch("$log/r00000001.qlog", 100_000, 'y' x 100);
unlink "$log/r00000001.qidx";
$node->start;
$node->poll_sql($failing, 1);

$node->sql(q{select queue_push('other', to_json(repeat('x', 400000)))}) foreach 1 .. 4;
$node->wait_until(sub { -e $node->log_dir($node->sql(q{select log_id from qlog_queues where queue = 'other'})) . '/r00000001.qidx' },
	'another file is indexed');
is($node->sql($failing), 1, 'the success with another file does not end the finding');

$node->sql(q{select count(*) from queue_pop('mail', 100, auto_ack => true);
	select count(*) from qlog_repair('mail', dry_run => false); select queue_purge_dead('mail')});
$node->poll_sql($failing, 0);
pass('the repair ends it');
$node->stop;

done_testing();
