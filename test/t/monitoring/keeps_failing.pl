# A job that never ends is named after an hour if its key or its flow waits, and otherwise after a day.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('main');

$node->sql('create extension qlog_jobs');

# Lets the first job of a queue fail so many times with this answer, and skips its waits but the last.
sub fail
{
	my ($queue, $times, $answer) = @_;

	foreach (1 .. $times)
	{
		$node->sql("update qlog_messages set visible_at = now() where queue = '$queue' and state = 'retrying'");
		$node->sql("select $answer from queue_pop('$queue', wait => '1 min')");
	}
	return;
}

# The finding's detail without the id and the age, if the queue's oldest job were so many hours old.
# The hour is four times the argument behind, so that argument is scaled to the job's real age.
sub finding
{
	my ($queue, $hours) = @_;
	my $detail = $node->sql(qq{
		select detail from (select now() - min(pushed_at) as age from qlog_messages where queue = '$queue') as oldest,
			qlog_health(behind => age / $hours / 4) where queue = '$queue' and finding = 'keeps_failing'});

	return $detail =~ s/^Message [-0-9a-f]{36} was pushed .* ago and //r;
}

sub findings { return [ map { finding($_[0], $_) } 0.2, 2, 25 ] }

my $refuse = q{queue_back_off(lease_id, retry_after => '1 s', only_partition => true)};
my ($any, $key, $flow) = map { "keeps failing$_." } '', ', and later messages of its partition wait for it', ', and its flow waits for it';

$node->sql(q{
	select queue_create('unlimited', '{"retry_limit": -1}');
	select queue_push(q, '1', 'k') from unnest('{alone,blocker,blocker,rare,rare,locked,unlimited,limited,snoozer,paused}'::text[]) q;
	select queue_push('members', '0');
	select flow_push_batch(flow_open('after', '1'), 'members', array['1']);
	select pg_sleep(2)});

fail('alone', 7, $refuse);
is_deeply(findings('alone'), [ '', '', '' ], 'seven refusals are no finding');
fail('alone', 1, $refuse);
is_deeply(findings('alone'), [ '', '', $any ], 'a job that holds up nothing is named after a day');

fail('blocker', 8, $refuse);
is_deeply(findings('blocker'), [ '', $key, $key ], 'one that holds up its key after an hour');

$node->sql(q{select count(queue_push('crowded', to_json(n))) from generate_series(1, 5000) n; select pg_sleep(2)});
$node->sql(q{select count(*) from queue_pop('crowded', 4999, lease => '1 h')});
fail('crowded', 8, $refuse);
is_deeply(findings('crowded'), [ '', '', $any ], 'a job is found behind thousands that run');

fail('rare', 1, $refuse =~ s/1 s/1 h/r);
is_deeply(findings('rare'), [ '', $key, $key ], 'also if its service lets it try only once an hour');

fail('locked', 8, q{queue_fail(lease_id, sqlstate => '53400', reason => 'queue "next" is full')});
is(finding('locked', 25), $any, 'a job whose push never fits is named');

fail($_, 8, 'queue_nack(lease_id)') foreach qw(unlimited limited);
is(finding('unlimited', 25), $any, 'so is one that fails without a retry limit');
is(finding('limited', 25), '', 'but not one that will be a dead letter');

fail($_, 8, $refuse) foreach qw(snoozer paused);
fail('snoozer', 1, q{queue_release(lease_id, delay => '1 h')});
$node->sql(q{select queue_pause('paused', partition => 'k')});
is_deeply([ map { finding($_, 25) } qw(snoozer paused) ], [ '', '' ], 'nor one that sleeps or is paused');

foreach (1 .. 8)
{
	$node->sql(q{update qlog_messages set visible_at = now() where queue = 'members' and state = 'retrying'});
	$node->sql("select $refuse from queue_pop('members') where payload::text = '0' union all select $refuse from queue_pop('members')");
}
is_deeply([ map { finding('members', $_) } 0.2, 2 ], [ '', $flow ], 'a member of a flow is named after an hour, also behind another job');
$node->restart;
is(finding('members', 2), $flow, 'and after a restart');
$node->sql(q{update qlog_messages set state = 'dead' where queue = 'members' and payload::text = '1'});
is(finding('members', 2), '', 'the other job is not');

# Lets the first job of a queue snooze so many times, and skips its sleeps but the last.
sub snooze
{
	my ($queue, $times) = @_;

	return $node->sql(qq{update qlog_messages set visible_at = now() where queue = '$queue' and state = 'delayed';
		select queue_release(lease_id, delay => '1 h') from queue_pop('$queue', wait => '1 min');} x $times);
}

$node->sql(q{
	select queue_push(q, '1', 'k') from unnest('{poller,poller,lone_poller}'::text[]) q;
	select flow_push_batch(flow_open('after', '1'), 'polling_member', array['1']);
	select pg_sleep(1)});
snooze($_, 8) foreach qw(poller lone_poller polling_member);
is(finding('poller', 25), '', 'a job that has come back from seven snoozes is no finding');
snooze($_, 1) foreach qw(poller lone_poller polling_member);
is_deeply([ map { findings($_) } qw(poller polling_member lone_poller) ],
	[ (map { [ '', (s/failing/snoozing/r) x 2 ] } $key, $flow), [ '', '', '' ] ], 'after eight it is named, but only while its key or its flow waits');
$node->sql($node->sql(q{select hint from qlog_health(behind => '0') where queue = 'poller' and finding = 'keeps_failing'}) =~ s/.*(?=UPDATE)//r);
is($node->sql(q{select count(*) from queue_pop('poller')}), 1, 'the hint lets the key go on');

$node->stop;
done_testing();
