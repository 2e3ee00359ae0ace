# A message that waits after a conflict is a retry, and one that was put off since is not. A replay and a standby agree.

use strict;
use warnings;

use QlogLine;
use Test::More;

my $node = QlogLine::primary('main', 'archive_mode = off');
my $standby = QlogLine::standby('standby', $node);

# The job "full" always meets the full queue, and "sleeper" only in its first run.
$node->sql(q{
	create extension qlog_jobs;
	create sequence sleeper_runs;
	select queue_create('full', '{"max_bytes": 0}');
	create function run(m qlog_message) returns void language plpgsql as $$
	begin
		if m.payload #>> '{}' = 'full' or nextval('sleeper_runs') % 2 = 1 then
			perform queue_push('full', '1');
		end if;
		perform job_sleep(m.lease_id, m.message_id, 'nap', '1 day');
		perform job_suspend(m.lease_id, m.message_id, 'nap');
	end $$});

sub states
{
	my ($server, $queue) = @_;

	return $server->sql(qq{
		select string_agg(concat_ws(' ', n, job, state, attempt), ', ' order by job)
		from (select payload #>> '{}' as job, state, attempt, count(*) as n from qlog_messages where queue = '$queue' group by 1, 2, 3) as s});
}

# Leaves 20 messages that have met a conflict, a job that has met one and then gone to sleep, and a delayed message.
sub fill
{
	my ($queue) = @_;

	$node->sql(qq{
		select queue_create('$queue', '{"retry_limit": -1}'), handler_set('$queue', 'run');
		select count(queue_push('$queue', '"full"')) from generate_series(1, 20);
		select queue_push('$queue', '"sleeper"'), queue_push('$queue', '"reminder"', delay => '1 day')});
	$node->poll_sql(qq{
		select count(*) filter (where last_error ~ 'is full') = 21 and count(*) filter (where state = 'delayed') = 2
		from qlog_messages where queue = '$queue'});
	return;
}

sub stop_handler
{
	my ($queue) = @_;

	$node->sql("select queue_pause('$queue', 'both')");
	$node->poll_sql("select leased = 0 from qlog_stat_queues where queue = '$queue'");
	return;
}

my $postponed = '1 reminder delayed 0, 1 sleeper delayed 0';
my $waiting = '20 full retrying 0';

fill('busy');
is($node->sql(q{select queue_cancel_delayed('busy')}), 2, 'while the handler works, a cancel takes only the delayed messages');
stop_handler('busy');
is(states($node, 'busy'), $waiting, 'the others are retries that have lost no attempt');
is($node->sql(q{select count(*) from qlog_delayed_messages where queue = 'busy'}), 0, 'the view of delayed messages does not list them');
is($node->sql(q{select distinct s.state, s.error from qlog_messages m, job_status('busy', m.message_id) s where m.queue = 'busy'}),
	'retrying|queue "full" is full', 'their status has the error');

my @queues = qw(replayed checkpointed promoted);
foreach my $queue (map { ("${_}_purge", "${_}_cancel") } @queues)
{
	fill($queue);
	stop_handler($queue);
}

sub removes_rightly
{
	my ($server, $prefix) = @_;

	is(states($server, "${prefix}_purge"), "$waiting, $postponed", "$prefix: the states");
	is($server->sql("select queue_purge('${prefix}_purge')"), 20, "$prefix: a purge counts the retries");
	is(states($server, "${prefix}_purge"), $postponed, "$prefix: and leaves the others");
	is($server->sql("select queue_cancel_delayed('${prefix}_cancel')"), 2, "$prefix: a cancel counts the delayed messages");
	is(states($server, "${prefix}_cancel"), $waiting, "$prefix: and leaves the retries");
	is($server->sql("select distinct last_error from qlog_messages where queue = '${prefix}_cancel'"), 'queue "full" is full', "$prefix: with their error");
	return;
}

QlogLine::same($standby, $node, 'the standby agrees');
$node->kill9_everything;
$node->start;
removes_rightly($node, 'replayed');
$node->restart;
removes_rightly($node, 'checkpointed');

$node->sql(q{update qlog_messages set visible_at = now() + '1 day' where queue = 'busy'});
is(states($node, 'busy'), '20 full delayed 0', 'a message that is rescheduled after its conflicts is delayed');
QlogLine::same($standby, $node, 'the standby agrees again');
$node->stop;
$standby->promote;
removes_rightly($standby, 'promoted');
$standby->stop;

done_testing();
