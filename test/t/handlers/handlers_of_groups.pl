# A handler obeys the pause and the limits of its consumer group, and the handler of another group does not.

use strict;
use warnings;

use QlogHandlerPools qw(prepare);
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);

# Creates a queue whose groups "billing" and "search" have a handler each. Billing gets the given options of its own.
sub create_queue
{
	my ($queue, %own) = @_;

	$node->sql("select queue_create('$queue');
		select handler_set('$queue', 'note', consumer_group => g, workers => 2, batch => 1) from unnest('{billing,search}'::text[]) g;
		select queue_unsubscribe('$queue', '')");
	$node->sql("select queue_set('$queue', '$_', '$own{$_}', consumer_group => 'billing')") foreach sort keys %own;
	return;
}

# The SQL that reads these columns of a queue's handlers, as in "billing's/search's".
sub handlers
{
	my ($queue, $columns) = @_;

	return "select string_agg(concat_ws('|', $columns), '/' order by consumer_group) from qlog_handlers where queue = '$queue'";
}

prepare($node);

create_queue('paused');
$node->sql(q{select queue_pause('paused', 'pop', consumer_group => 'billing'); select queue_push('paused', '1')});
ok($node->poll_sql(handlers('paused', 'state, held, done'), 'held|its consumer group is paused|0/idle|1'), 'only the paused group waits, and says why');
is($node->sql(q{select finding, consumer_group from qlog_health where queue = 'paused'}), 'paused|billing', 'the pause is the only finding');
is($node->sql(q{select sum(value) from qlog_metrics where metric = 'qlog_handler_held'}), 0, 'and the alert of held handlers is silent');
is($node->sqlstate(q{call handler_run('paused', 'billing')}), undef, 'handler_run returns, as it does for a paused queue');
$node->sql(q{select queue_pause('paused', 'pop')});
is($node->sql(handlers('paused', 'held')), 'its queue is paused/its queue is paused', 'a pause of the queue holds both');
$node->sql(q{select queue_resume('paused')});
is($node->sql(handlers('paused', 'held, done')), 'its consumer group is paused|0/1', 'after its end, the group is still paused, and has done nothing');
$node->sql(q{select queue_resume('paused', 'pop', consumer_group => 'billing')});
ok($node->poll_sql(handlers('paused', 'state, done'), 'idle|1/idle|1'), 'the resume of the group wakes its handler');

create_queue('failing', retry_limit => 1);
$node->sql(q{select queue_set('failing', 'retry_limit', '3'), queue_set('failing', 'retry_delay', '0');
	insert into faults default values; select queue_push('failing', '2')});
$node->poll_sql('select count(*) from qlog_dead_letters', 2);
is($node->sql('select consumer_group, attempts from qlog_dead_letters order by 1'), "billing|2\nsearch|4", 'each handler has the retry_limit of its group');
$node->sql('delete from faults');

create_queue('slow', rate_limit => 1, rate_period => '1 day');
$node->sql(q{select queue_push('slow', '3') from generate_series(1, 5)});
ok($node->poll_sql(handlers('slow', 'state, done'), 'idle|1/idle|5'), "a handler stops at its group's rate");
$node->sql(q{call handler_run('slow', 'billing')});
is($node->sql(q{select count(*) from done where payload = '3'}), 6, 'and so does handler_run');
$node->sql(q{select queue_reset('slow', 'rate_limit', consumer_group => 'billing')});
ok($node->poll_sql(handlers('slow', 'done'), '5/5'), 'the end of the limit wakes it');

create_queue('narrow', concurrency_limit => 1);
$node->sql(q{create role gate; select queue_push('narrow', '{"gate": "gate"}') from generate_series(1, 4)});

my $leased = q{select string_agg(leased::text, '/' order by consumer_group) from qlog_stat_consumer_groups where queue = 'narrow'};
ok($node->poll_sql($leased, '1/2'), "a handler with two workers runs one job at its group's concurrency_limit");
is($node->sql(q{select reason from qlog_blocked_partitions where queue = 'narrow'}), 'concurrency', 'which holds back the others');
$node->sql(q{select queue_set('narrow', 'concurrency_limit', '2', consumer_group => 'billing')});
ok($node->poll_sql($leased, '2/2'), 'a higher limit starts the second worker');
$node->sql('drop role gate');
ok($node->poll_sql(handlers('narrow', 'done'), '4/4'), 'and all jobs get done');

$node->stop;
done_testing();
