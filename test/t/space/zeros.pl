# The system log is filled with zeros only if statements wait for its syncs. The space without zeros shows as a hole.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $SEEK_HOLE = 4;

QlogNode::plain_layout();

my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => [ 'fsync = off', 'log_statement = none' ]);
my ($file) = glob $node->log_dir(0) . '/*.qlog';

# Runs jobs until the system log has grown, and says whether all of its new space is written.
sub grows_with_zeros
{
	my ($queue) = @_;
	my $size = -s $file;
	my $jobs = qq{do \$\$ declare lease bigint; begin for i in 1 .. 100 loop perform queue_push('$queue', '1'); commit;
		select lease_id into lease from queue_pop('$queue'); commit; perform queue_ack(lease); commit; end loop; end \$\$};

	$node->sql($jobs) until -s $file > $size && -s $file > 512 * 1024;
	$node->stop;
	open(my $in, '<', $file) or die "$file: $!";
	my $hole = sysseek($in, 0, $SEEK_HOLE) // die "$file: $!";
	close $in;
	my $is_written = $hole == -s $file;
	$node->start;
	return $is_written;
}

$node->sql(q{select queue_create('replicated'), queue_create('local', '{"replication": "none"}')});
$node->restart;
ok(!grows_with_zeros('replicated'), 'no zeros are written while only the WAL decides commits');
ok(grows_with_zeros('local'), 'a queue that is not replicated gets them');

# A duplicate waits only if no worker has synced its original yet.
$node->sql(join ';', map { ("select queue_push('replicated', '1', dedup_id => 'x$_', delay => '1 h')") x 2 } 1 .. 50);
ok(grows_with_zeros('replicated'), 'so does a server on which a duplicate has waited for the logs');

$node->append_conf('postgresql.conf', 'max_worker_processes = 3');
$node->restart;
ok(grows_with_zeros('replicated'), 'and one without guards');

done_testing();
