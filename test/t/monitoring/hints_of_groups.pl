# The findings of qlog_health about a consumer group with its own pause or limits. Each hint is followed, and changes no other group.

use strict;
use warnings;

use QlogHints;
use Test::More;

my $node = hints_server("qlog.retention_naptime = '50ms'");
my $q = $QlogHints::QUEUE;

# The group whose settings change, as an SQL literal. The group "search" stands by.
my $billing = q{'bill''s'};

sub stage_groups
{
	my ($options) = @_;

	stage($options);
	return as('app', "select queue_subscribe($q, $billing), queue_subscribe($q, 'search'), queue_unsubscribe($q, '')");
}

sub drain { my ($group) = @_; return as('app', "select count(*) from queue_pop($q, 10000, $group, auto_ack => true)") }

sub set_own { my ($option, $value) = @_; return as('manager', "select queue_set($q, '$option', '$value', consumer_group => $billing)") }

sub pause_billing { return as('manager', "select queue_pause($q, 'pop', consumer_group => $billing)") }

sub groups_with
{
	my ($finding) = @_;

	return as('watcher', "select string_agg(coalesce(consumer_group, 'the queue'), ', ' order by consumer_group)
		from qlog_health(idle => '0', behind => '0') where queue = $q and finding = '$finding'");
}

sub paused_groups { return $node->sql("select consumer_group from qlog_stat_consumer_groups where queue = $q and group_paused") }

# Lets billing's next message fail so many times.
sub fail_often
{
	my ($times) = @_;

	return as('app', "select queue_nack(lease_id, retry_after => '0') from queue_pop($q, 1, $billing);" x $times);
}

subtest 'paused' => sub {
	stage_groups();
	push_many(3);
	drain(q{'search'});
	pause_billing();
	is( $node->sql("select severity, finding, consumer_group, detail from qlog_health where queue = $q"),
		"warning|paused|bill's|The consumer group is paused.", 'a paused group is reported');
	is(findings(), 'behind paused', 'and lacks no consumer');
	as('manager', "select queue_pause($q, 'pop')");
	is(groups_with('paused'), "bill's, the queue", 'each pause has a row');
	as('manager', "select queue_resume($q)");
	is(groups_with('paused'), "bill's", "the group's outlasts the resume of the queue");
	follow(hint_of('paused'), 'manager');
	is(drain($billing), 3, 'the hint resumes it');
	ended('paused', 'with the resume');

	stage();
	as('manager', "select queue_pause($q, 'pop', consumer_group => '')");
	follow(hint_of('paused'), 'manager');
	ended('paused', 'for the default group too');
};

subtest 'behind and limit_max_bytes name the pause of a group' => sub {
	stage_groups();
	push_many(3);
	drain(q{'search'});
	pause_billing();
	as('manager', "select queue_set($q, 'max_bytes', '1')");
	like(hint_of('limit_max_bytes'), qr/^Group "bill's" is furthest behind\. The group is paused\./, 'a full queue has this cause');
	as('manager', "select queue_reset($q, 'max_bytes')");
	like(hint_of('behind'), qr/^The group is paused\./, 'and so has the backlog');
	follow(hint_of('behind'), 'manager');
	is(drain($billing), 3, 'the hint resumes the group');

	push_many(2);
	drain(q{'search'});
	pause_billing();
	as('manager', "select queue_pause($q, 'pop')");
	as('manager', $_) foreach steps_of(hint_of('behind'));
	is(drain($billing), 2, 'if the queue is paused too, the hint ends both pauses');
};

subtest 'behind names the limit that holds' => sub {
	foreach my $option (qw(concurrency_limit rate_limit))
	{
		stage_groups('{"rate_period": "1 day", "lease": "1 h"}');
		set_own($option, 1);
		push_many(3);
		drain(q{'search'});
		as('app', "select from queue_pop($q, 3, $billing)");
		is(findings(), 'behind', "a group at its own $option lacks no consumer");

		my $hint = hint_of('behind');

		like($hint, qr/^The group's own option $option holds the messages back/, 'the hint says whose limit it is');
		follow($hint, 'manager');
		is($node->sql("select options ? '$option', group_options from qlog_queues where queue = $q"),
			qq(f|{"bill's": {"$option": 2}}), 'its statement raises only that one');
		is(drain($billing), 1, 'which lets another message go') if $option eq 'concurrency_limit';
	}

	stage_groups('{"concurrency_limit": 1, "lease": "1 h"}');
	set_own('retry_limit', 5);
	as('manager', "select queue_set($q, 'concurrency_limit', '0', consumer_group => 'search')");
	push_many(3);
	is(drain(q{'search'}), 3, 'a group may lift the limit of its queue');
	as('app', "select from queue_pop($q, 3, $billing)");
	like(hint_of('behind'), qr/^The queue option concurrency_limit/, "a group that has other options of its own is held by the queue's");
};

subtest 'only_failures' => sub {
	foreach my $source ('the hint', 'the alert')
	{
		stage_groups();
		push_many(2);
		fail_often(10);
		follow($source eq 'the hint' ? hint_of('only_failures') : alert_of('QlogConsumersFailing', "bill's"), 'manager');
		is(paused_groups() . ' ' . drain($billing) . ' ' . drain(q{'search'}), "bill's 0 2", "$source pauses only the group that fails");
		produces_ok();
	}
};

subtest "keeps_failing follows the group's retry_limit" => sub {
	foreach my $case ([ 25, -1, "bill's" ], [ -1, 25, '' ])
	{
		my ($of_queue, $own, $reported) = @$case;

		stage_groups(qq({"retry_limit": $of_queue}));
		set_own('retry_limit', $own);
		push_many(1);
		fail_often(10);
		is(groups_with('keeps_failing'), $reported, "the queue has $of_queue, and the group $own");
	}
};

subtest 'failed_expired' => sub {
	my $limits = "select string_agg(effective_options ->> 'retry_limit', ' ' order by consumer_group) from qlog_stat_consumer_groups where queue = $q";

	stage_groups();
	set_own('retry_limit', 20);
	as('app', "select queue_push($q, '1', ttl => '2 s'); select queue_fail(lease_id) from queue_pop($q, 1, $billing)");
	$node->poll_sql("select count(*) from qlog_messages where queue = $q and expires_at > now()", 0);
	$node->poll_sql("select (select count(*) from queue_pop($q, 1, $billing)), by_ttl > 0 from qlog_stat_removals where queue = $q", '0|t');
	as('manager', hint_of('failed_expired') =~ /(SELECT .*)/);
	is($node->sql($limits), '1 1', 'the statement reaches the group with its own limit, and the one without');
	as('manager', "select queue_set($q, 'retry_limit', '0', consumer_group => 'search')");
	like(hint_of('failed_expired'), qr/Push with a longer ttl\.$/, 'no statement is advised that would change nothing, or raise a limit');
};

subtest 'unread_removed' => sub {
	stage_groups('{"retention": "1 ms"}');
	pause_billing();
	push_many(1);

	my $hint = hint_of('unread_removed');

	like($hint, qr/Group "bill's" is paused\./, 'the hint names the paused group');
	unlike($hint, qr/unsubscribe/, 'and does not take it for a forgotten one');
	follow($hint, 'manager');
	is(paused_groups(), '', 'its statement resumes it');
};

subtest 'the metrics' => sub {
	my $series = "select string_agg(metric || ' ' || value, ', ' order by metric) from qlog_metrics
		where labels->>'queue' = $q and metric ~ '^qlog_group_(paused|.*_limit|rate_period)' and labels->>'consumer_group' = ";
	my $shape = 'qlog_group_concurrency_limit %s, qlog_group_paused %s, qlog_group_rate_limit %s, qlog_group_rate_period_seconds %s, qlog_group_retry_limit %s';

	stage_groups('{"rate_limit": 7}');
	set_own(@$_) foreach [ retry_limit => -1 ], [ concurrency_limit => 4 ], [ rate_period => '250 ms' ];
	pause_billing();
	is(as('watcher', "$series $billing"), sprintf($shape, 4, 1, 7, 0.25, -1), "a group's own values lie over those of its queue");
	is(as('watcher', "$series 'search'"), sprintf($shape, 0, 0, 7, 1, 12), 'the other group has those of the queue');
	as('manager', "select queue_reset($q, 'retry_limit')");
	is(as('watcher', "$series 'search'"), sprintf($shape, 0, 0, 7, 1, 12), 'an option that is not set has its default');
	stage('{"numbered": true}');
	as('manager', "select queue_reset($q, 'retry_limit')");
	is(as('watcher', "$series ''"), sprintf($shape, 0, 0, 0, 1, 3), 'which differs in a numbered queue');
};

$node->stop;
done_testing();
