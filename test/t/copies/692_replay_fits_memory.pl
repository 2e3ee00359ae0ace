# A replay needs no more state memory than the server that wrote the log. The server frees memory when a joint transaction
# commits, and a replay only where the decision is logged. So the decision must be logged before much of that memory is used again.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLongBackup;
use QlogNode;
use Test::More;

# Does the work during a base backup, and starts that backup, which has to replay all of it.
# The guards log decisions as seldom as they can.
sub backup_during
{
	my ($name, $work) = @_;
	my $node = QlogLongBackup::server($name, "qlog.state_memory = '4MB'", "qlog.log_flush_interval = '10s'");
	my $tool = QlogLongBackup::begin($node);
	my $copy = QlogNode->new("${name}_copy");

	$node->sql("set synchronous_commit = off; $work");
	my $path = QlogLongBackup::copy_files($node, 'backup');
	append_to_file("$path/backup_label", $tool->value('select labelfile from pg_backup_stop(false)'));
	system_or_bail('cp', grep({ m{/[0-9A-F]{24}$} } glob $node->data_dir . '/pg_wal/*'), "$path/pg_wal");
	$node->stop('immediate');

	$copy->init_from_backup($node, 'backup');
	chmod 0700, $copy->qlog_dir or die $!;
	$copy->start;
	return $copy;
}

# Delayed messages never leave memory. All these together would fill it twice.
my $copy = backup_during(
	'drops', q{do $$ begin for round in 1 .. 40 loop
		perform queue_push('brief', '1', deliver_at => now() + interval '1 day') from generate_series(1, 2500); commit;
		perform queue_drop('brief'); commit;
		perform qlog_checkpoint(); end loop; end $$});
is(eval { $copy->sql(q{select string_agg(queue, ' ' order by queue) from qlog_stat_queues}) } // $@,
	'jobs kept keyed', 'a replay frees dropped queues as it goes');
$copy->stop('immediate');

# The messages in flight of all these leases would fill it three times.
$copy = backup_during(
	'acks', q{do $$ declare lease bigint; begin for round in 1 .. 200 loop
		perform queue_push('jobs', '1', 'key' || round % 4) from generate_series(1, 900); commit;
		select min(lease_id) into lease from queue_pop('jobs', 900); commit;
		insert into done values (round);
		perform queue_ack(lease); commit; end loop; end $$});
is(eval { $copy->sql(q{select acked, ready, leased from qlog_stat_queues where queue = 'jobs'}) } // $@,
	'180000|0|0', 'a replay frees the messages that were acknowledged together with rows');
$copy->stop('immediate');
done_testing();
