# What release 1.4 has stored opens whole: stopped cleanly or killed, on a primary and on a standby, in every layout.
use strict;
use warnings;

use QlogArchived;
use Test::More;

QlogArchived::require_platform();
my $release = QlogArchived->new('1.4');

$release->clusters_open_whole;

# Retention soon removes the partition of a failed transaction, but one that the release has stored keeps its partition_idle.
my $node = $release->node('flat-clean', "qlog.retention_naptime = '10ms'");
my $partitions = "select count(*) from qlog_stat_partitions where queue = 'joint' and partition =";

$node->start;
$node->sql("begin; select queue_push('joint', '1', 'failed'); rollback");
$node->poll_sql("$partitions 'failed'", 0);
is($node->sql("$partitions '2'"), 1, 'a stored partition without messages stays');
$node->stop;

done_testing();
