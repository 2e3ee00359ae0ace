# Reclaim renames a file and then empties it, even while the scrub worker reads it. The scrub must pass over that file without complaint.

use strict;
use warnings;

use QlogNode;
use Test::More;

QlogNode::plain_layout();
my $node = QlogNode->started('main', conf => [ map { "qlog.$_" } 'segment_size = 1MB', 'compression_level = 0', 'scrub_interval = 0', 'scrub_rate = 64kB', 'reclaim_naptime = 1h' ]);
$node->sql("select queue_create('q')");
$node->sql("select queue_push('q', repeat('x', 10000)::bytea)") foreach 1 .. 150;
$node->sql("select count(queue_ack(lease_id)) from (select distinct lease_id from queue_pop('q', 150)) leases");
my @closed = glob $node->log_dir($node->sql('select log_id from qlog_queues')) . '/r*.qlog';
my ($file) = sort { -s $b <=> -s $a } @closed[ 0 .. $#closed - 1 ];

$node->sql("alter system set qlog.scrub_interval = '1s'");
$node->reload;
$node->wait_until(sub {
	my $pid = $node->sql("select pid from qlog_stat_workers where role = 'scrub' and state = 'scrub'");

	return $pid && grep { (readlink($_) // '') eq $file } glob "/proc/$pid/fd/*";
}, 'the scrub to open the file');

# The test takes reclaim's steps itself, because the scrub would hear of a real deletion in all but a short moment.
rename $file, "$file.dead" or die "$file: $!";
truncate "$file.dead", 0 or die "$file: $!";
my $passes = $node->sql("select passes from qlog_stat_workers where role = 'scrub'");
$node->sql("alter system set qlog.scrub_rate = '1GB'");
$node->reload;
$node->poll_sql("select passes > $passes from qlog_stat_workers where role = 'scrub'");
ok(!$node->log_contains('could not scrub'), 'a file that is deleted under the scrub is no error');
$node->stop;

done_testing();
