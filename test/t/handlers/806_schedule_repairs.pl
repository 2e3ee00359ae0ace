# Stored schedules that today's server would not make: with a misread text, a zone that is gone, or a tick that a wrong clock has planned.
# The test writes their rows, because it can change neither the clock nor tzdata.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);

$node->sql('alter table qlog_stored_schedules disable trigger guard');

# Makes the schedule "s" of a queue, and then changes its row. Another schedule makes the server look at the rows.
sub store
{
	my ($queue, $text, $changes) = @_;

	return $node->sql("
		begin;
		select schedule_set('$queue', 's', '$text', catch_up => '1 h');
		update qlog_stored_schedules set $changes where queue = '$queue';
		update qlog_stored_schedules set due_at = next_at where queue = '$queue';
		select schedule_set('waker', 's', '1 second');
		commit");
}

sub findings { return $node->sql("select finding, detail from qlog_health where queue = '$_[0]' and finding like 'schedule%'") }
sub of { return "from qlog_schedules where queue = '$_[0]'" }
sub said { return ($node->psql('postgres', $_[0]))[2] }

note 'Texts that 1.5 has accepted';
store('text', '9 hours', q{schedule = 'Mon 09:00', next_at = date_trunc('second', now())});
store('zone', '0 9 * * *', q{time_zone = 'Etc/GMT+02:00', next_at = date_trunc('second', now())});
$node->poll_sql(q{select count(last_at) from qlog_schedules where queue in ('text', 'zone')}, 2);
is($node->sql('select state, next_at - last_at ' . of('text')), 'active|09:00:00', 'a misread text goes on ticking as before');
is($node->sql("select state, (next_at at time zone 'UTC')::time " . of('zone')), 'active|11:00:00', 'and so does a misread zone');
like(findings('text'), qr/^schedule_invalid\|Schedule "s" .*"0 9 \* \* MON"\.$/, 'the text is a finding, with the cron expression');
like(findings('zone'), qr/^schedule_invalid\|.*west of Greenwich\.$/, 'and so is the zone');

my $warning = qr/WARNING:  schedule "s" of queue "\w+" may not tick as intended/;
my $next = $node->sql('select next_at ' . of('text'));
like(said(q{select schedule_set('text', 's', 'Mon 09:00', '1')}), $warning, 'setting the text again only warns');
is($node->sql('select next_at, payload ' . of('text')), "$next|1", 'and works');
like(said(q{select schedule_set('zone', 's', '0 10 * * *', time_zone => 'Etc/GMT+02:00')}), $warning, 'so does setting the zone again');
is($node->sqlstate("select schedule_set($_)"), '22023', "schedule_set($_) is refused")
  foreach q{'text', 's', 'Mon 10:00'}, q{'text', 'other', 'Mon 09:00'}, q{'none', 's', 'Mon 09:00'},
  q{'text', 's', 'Mon 09:00', time_zone => 'Etc/GMT+02:00'};
is($node->sql(q{select count(*) from qlog_queues where queue = 'none'}), 0, 'a refusal creates no queue');
is(said(q{select schedule_set('text', 's', paused => true), schedule_set('text', 's', paused => false)}), '', 'it can be paused and resumed');

my $dump = $node->basedir . '/dump.sql';
system_or_bail('pg_dump', '-f', $dump, '-d', $node->connstr('postgres'));
$node->sql('create database restored');
$node->safe_psql('restored', "set client_min_messages = error;\n\\i $dump");
is($node->safe_psql('restored', q{select from qlog_finish_move(); select schedule, time_zone, state from qlog_schedules where queue <> 'waker' order by queue}) =~ s/^\n//r,
	"Mon 09:00|UTC|active\n0 10 * * *|Etc/GMT+02:00|active", 'a dump with both restores');
$node->sql(q{set client_min_messages = error; select schedule_set('text', 's', '0 9 * * MON'), schedule_set('zone', 's', '0 9 * * *', time_zone => '+02:00')});
is(findings('text') . findings('zone'), '', 'a correction ends the findings');

note 'A zone that has left tzdata';
store('soon', '1 day', q{time_zone = 'Asia/Gone'});
like(findings('soon'), qr/^schedule_invalid\|.*will fail: time zone "Asia\/Gone" is unknown/, 'is a finding before the next tick');
foreach my $queue (qw(corrected paused))
{
	store($queue, '1 hour', q{time_zone = 'Asia/Gone', next_at = now() - interval '150 min'});
	$node->poll_sql('select state ' . of($queue), 'held');
}
$node->sql(q{select schedule_set('corrected', 's', '1 hour', time_zone => 'Asia/Kolkata', catch_up => '1 h'), schedule_set('paused', 's', paused => true)});
is($node->sql('select state, missed, next_at > now() ' . of('corrected')), 'active|3|t', 'it can be corrected, and its ticks count as missed');
is($node->sql('select state, missed ' . of('paused')), 'paused|3', 'it can be paused');
like(said(q{select schedule_set('paused', 's', paused => false)}), qr/ERROR:  time zone "Asia\/Gone" is unknown/, 'resuming it names the zone');

note 'A clock that was ahead';
my $ahead = q{last_at = date_trunc('second', now()) + interval '%1$s', next_at = date_trunc('second', now()) + interval '%1$s 1 s'};
foreach my $call (q{'1 second', catch_up => '1 h'}, 'paused => false')
{
	store('far', '1 second', sprintf($ahead, '1 day'));
	like(findings('far'), qr/^schedule_ahead\|Schedule "s" does not tick until 20/, 'is a finding');
	$node->sql("select schedule_set('far', 's', $call)");
	ok($node->poll_sql('select last_at <= now() ' . of('far')), "schedule_set with $call restarts the schedule");
	is(findings('far'), '', 'and ends the finding');
}

store('near', '1 second', sprintf($ahead, '4 min'));
is(findings('near'), '', 'a small step is no finding');
$node->sql(q{select schedule_set('near', 's', paused => true), schedule_set('near', 's', paused => false), schedule_set('near', 's', '2 seconds', catch_up => '1 h')});
is($node->sql('select next_at - last_at ' . of('near')), '00:00:02', 'and no restart repeats the ticks that were pushed');

store('yearly', '@yearly', q{last_at = next_at, next_at = (select max(t) from schedule_next('@yearly', count => 2) t)});
$next = $node->sql('select next_at ' . of('yearly'));
$node->sql(q{select schedule_set('yearly', 's', paused => true), schedule_set('yearly', 's', paused => false)});
is($node->sql('select next_at ' . of('yearly')), $next, 'a tick that was pushed early does not come again');
is(findings('yearly'), '', 'and that is no finding');
$node->stop;

done_testing();
