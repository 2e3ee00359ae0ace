# Takes jobs through their failures without the waits between them. A $db is a QlogWire, or has its method "value".

package QlogFailures;

use strict;
use warnings;

use Exporter 'import';

our @EXPORT = qw(set_disk_mark skip_waits use_up_conflicts);

# With a mark of 1%, qlog refuses all pushes for lack of disk space, and with 100% none. Returns when that applies. The test needs a disk.
sub set_disk_mark
{
	my ($node, $db, $percent) = @_;
	my $is_refused = sub { !eval { $db->value(q{select queue_push('probe', '1')}) } && ($@ =~ /53100/ || die $@) };

	$node->append_conf('postgresql.conf', "qlog.disk_high_pct = $percent\nqlog.disk_low_pct = " . ($percent - 1));
	$node->reload;
	$node->wait_until(sub { $percent == 100 xor $is_refused->() }, 'the mark to apply');
	return $db->value(q{select queue_drop(queue) from qlog_queues where queue = 'probe'});
}

sub skip_waits
{
	my ($db) = @_;

	return $db->value(q{update qlog_messages set visible_at = now() where state in ('retrying', 'delayed') and visible_at > now()});
}

# The only job of the queue meets 16 conflicts, so that any further one would cost it an attempt. No worker may get the job meanwhile.
sub use_up_conflicts
{
	my ($db, $queue) = @_;

	foreach (1 .. 16)
	{
		$db->value("select queue_fail(lease_id, sqlstate => '40001') from queue_pop('$queue', wait => '1 min')") or die "$queue has no job";
		skip_waits($db);
	}
	return;
}

1;
