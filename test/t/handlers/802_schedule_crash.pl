# No crash and no failover doubles a tick or loses one.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('main', init => { allows_streaming => 1 });

$node->sql(q{
	begin;
	select schedule_set('ticks', i::text, '1 second') from generate_series(1, 20) i;
	create table firsts as select name, next_at as first from qlog_schedules;
	commit});

# Waits for further ticks, and for a moment between two at which the messages and missed ticks of each schedule add up.
sub ticks_add_up
{
	my ($server, $what) = @_;
	my $now = $server->sql('select now()');

	return ok($server->poll_sql(qq{
		select count(*) from qlog_schedules join firsts using (name) join (
			select headers->>'schedule' as name, count(*) messages, count(distinct headers->>'tick') ticks, max((headers->>'tick')::timestamptz) latest
			from qlog_messages where queue = 'ticks' group by 1) m using (name)
		where last_at > '$now' and messages = ticks and latest = last_at and messages + missed = extract(epoch from next_at - first)}, 20), $what);
}

ticks_add_up($node, 'the ticks add up');
foreach my $point (qw(ticks-before-commit before-reserve commit-event-before-settle))
{
	my $mark = -s $node->logfile;

	$node->sql("alter system set qlog.debug_stop = '$point'");
	$node->reload;
	$node->wait_until(sub { $node->log_contains("stopped at \"$point\"", $mark) }, "a tick to reach $point");
	$node->kill9_everything;
	$node->append_conf('postgresql.auto.conf', "qlog.debug_stop = ''");
	$node->start;
	ticks_add_up($node, "and after a crash at $point");
}

my $standby = $node->synchronous_standby('standby');
ticks_add_up($node, 'and beside a standby');
is($standby->sql('select count(*) from qlog_schedules'), 20, 'which lists the schedules');
$node->kill9_everything;
$standby->promote;
ticks_add_up($standby, 'and after a failover');
$standby->stop;

done_testing();
