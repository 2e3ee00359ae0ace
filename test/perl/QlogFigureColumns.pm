# QlogFigureColumns: the columns that full/monitoring/figures.pl compares with its model, and why it leaves out the others.
#
# test/lint/figures.pl fails for a view or a column that is in none of these lists. The test itself fails for a column
# of %CHECKED that it has never seen with a value.

package QlogFigureColumns;

use strict;
use warnings;

use Exporter 'import';

our @EXPORT = qw(%KEYS %CHECKED %UNCHECKED_COLUMNS %UNCHECKED_VIEWS);

# The columns by which a row of the server finds its row of the model.
our %KEYS = (
	qlog_messages => [qw(queue consumer_group partition position message_id)],
	qlog_queues => [qw(queue)],
	qlog_stat_queues => [qw(queue)],
	qlog_stat_removals => [qw(queue)],
	qlog_stat_consumer_groups => [qw(queue consumer_group)],
	qlog_stat_backlog => [qw(queue consumer_group)],
	qlog_stat_partitions => [qw(queue partition)],
	qlog_stat_history => [qw(queue)],
	qlog_stat_latency => [qw(kind queue le_seconds)],
	qlog_leases => [qw(lease_id)],
	qlog_blocked_partitions => [qw(queue consumer_group partition)],
	qlog_delayed_messages => [qw(queue message_id)],
	qlog_dead_letters => [qw(queue consumer_group partition position)],
	qlog_limits => [qw(queue resource)],
	qlog_files => [qw(file)]);

our %CHECKED = (
	qlog_messages => [qw(state attempt pushed_at visible_at payload dedup_id last_error)],
	qlog_queues => [qw(created_at partitions paused group_options)],
	qlog_stat_queues => [
		qw(depth ready blocked leased delayed dead pushed deduplicated popped acked nacked expired dropped
		  removed_unread oldest_ready_age bytes live_bytes last_push last_pop waiting wakeups)
	],
	qlog_stat_removals => [qw(by_purge by_delete by_cancel by_replacement by_ttl by_retention)],
	qlog_stat_consumer_groups => [
		qw(lag leased ready blocked oldest_unacked_age acked redelivered last_pop last_poll waiters watched_since
		  failures full_partitions group_paused effective_options)
	],
	qlog_stat_backlog => [qw(behind)],
	qlog_stat_partitions => [qw(first_position next_position ready blocked bytes last_push)],
	qlog_stat_history => [qw(at period pushed popped acked nacked expired depth dead live_bytes oldest_age wait_p50 wait_p99)],
	qlog_stat_latency => [qw(count sum_seconds)],
	qlog_leases => [
		qw(queue consumer_group partition messages leased_at leased_until in_transaction pid role holder_application
		  holder_pid renewals)
	],
	qlog_blocked_partitions => [qw(reason blocked_until messages lease_id)],
	qlog_delayed_messages => [qw(partition pushed_at deliver_at payload)],
	qlog_dead_letters => [qw(message_id attempts died_at reason payload)],
	qlog_limits => [qw(used capacity ratio last_removal)],
	qlog_files => [qw(queue bytes live_bytes oldest newest state)]);

my $as_pushed = 'It is no figure, but a part of the message. The regression tests of this view compare it with the push.';
my $definition = 'It is no figure, but a part of the definition, which the regression tests queue_create and grants read.';

our %UNCHECKED_COLUMNS = (
	qlog_messages => {
		(map { $_ => $as_pushed } qw(payload_bytes headers expires_at priority)),
		expired_leases => 'The test lowered_limit checks it through restarts and copies.',
		place => 'The manual gives it no value. The regression test pages checks its order.'
	},
	qlog_queues => {
		(map { $_ => $definition } qw(owner options acl replicated)),
		(map { $_ => 'The test finds the files by it.' } qw(log_id directory)),
		damage => 'It needs a damaged file, as in the tests of t/damage.'
	},
	qlog_stat_consumer_groups => { runnable => 'The test runnable compares it with what pops get.' },
	qlog_stat_partitions =>
	  { map { $_ => 'It needs a commit that does not end, as in the tests of prepared transactions.' } qw(blocked_by_pid blocked_since) },
	qlog_leases => { holder_addr => 'It needs a connection over TCP, as in t/monitoring/401_holders.pl.' },
	qlog_blocked_partitions => { memory_needed => 'It needs a full state memory, as in the tests of full/limits.' },
	qlog_delayed_messages => { map { $_ => $as_pushed } qw(payload_bytes headers expires_at dedup_id) },
	qlog_dead_letters => { map { $_ => $as_pushed } qw(payload_bytes headers) },
	qlog_files => { map { $_ => 'It depends on how far reclaim has come, which the tests of reclaim control.' } qw(records held_by) });

our %UNCHECKED_VIEWS = (
	qlog_metrics => 'The test compares each metric of a queue or a group, and fails for one that it does not know.',
	qlog_health => 'It has findings, not figures. The test only checks that no group is behind without a message.',
	(map { $_ => 'It has the rows of a view that is checked.' } qw(qlog_dead_letter_rows qlog_delayed_message_rows)),
	(
		map { $_ => 'It describes the work of the server, which no history of messages determines.' }
		  qw(qlog_stat_server qlog_stat_log qlog_stat_log_history qlog_stat_memory qlog_stat_workers qlog_stat_traces
		  qlog_stat_follower qlog_stat_replication qlog_stat_progress_reclaim qlog_stat_progress_verify)
	),
	qlog_disk_usage => 'The test disk_usage compares it with du.',
	qlog_devices => 'It describes whole file systems, which other programs share.',
	qlog_damage => 'It needs a damaged file, as in the tests of t/damage.',
	(map { $_ => 'It describes handlers or schedules, which the model does not have.' } qw(qlog_handlers qlog_schedules qlog_last_ticks qlog_runner_ticks)));

1;
