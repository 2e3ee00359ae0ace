# A base backup copies the logs of two queues that are not replicated, at different times. The copy is cut at the first entry that it lacks, with a warning.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogCopy;
use Test::More;

QlogNode::plain_layout();
my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => [ "qlog.checkpoint_timeout = '1h'", 'wal_keep_size = 256MB' ]);

$node->sql(q{select queue_create(q, '{"replication": "none"}'), queue_push(q, '1') from unnest(array['early', 'late']) q;
	select queue_create('jobs'); select qlog_checkpoint()});
my $log = $node->sql(q{select log_id from qlog_queues where queue = 'early'});
my $backup = QlogCopy::begin_backup($node, 'backup', "qlog/qlog/q$log");

# The copy lacks the first push. The later entries record that it was durable.
$node->sql(q{select queue_push('early', '2'); select queue_push('late', '2'); select queue_push('late', '3'); select queue_push('jobs', '1')});
my $copy = QlogCopy::end_backup($backup);

$copy->start;
is(QlogCopy::depths($copy), 'early=1 jobs=1 late=1', 'the copy has the state before the missing entry, and the replicated message');
like(slurp_file($copy->logfile), qr/WARNING:  qlog: this copy of the data directory is cut at entry \d+.*HINT:.*kept in files named \*\.cut\.\d+/s, 'its start warns of the cut');
my $cut_bytes = join '', map { slurp_file($_) } glob $copy->qlog_dir . '/qlog/*/*.cut.*';
isnt($cut_bytes, '', 'and keeps the bytes that it has cut');
is($copy->sql('select count(*) from qlog_verify(deep => true)'), 0, 'nothing that remains is damaged');

done_testing();
