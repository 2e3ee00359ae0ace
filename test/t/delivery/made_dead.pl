# An UPDATE makes dead letters beside running jobs, a flow, a crash, a dump and a promotion.

use strict;
use warnings;

use QlogExactDump 'run_tool';
use QlogLine ();
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', init => { allows_streaming => 1 });
my $standby = QlogLine::standby('standby', $node);
my $rows = q{select string_agg(concat_ws(' ', payload, state, attempt, last_error), ', ' order by payload::text) from qlog_messages where queue = 'hooks'};
my $expected = '1 dead 0 HTTP 503, 2 ready 0, 3 dead 0 rejected';

sub make_dead { return $node->sql("update qlog_messages set state = 'dead' where queue = '$_[0]' and " . ($_[1] // 'true')) }

$node->sql('create extension qlog_jobs; create table paid (n int)');

subtest 'a running job commits no rows' => sub {
	$node->sql(q{select queue_push('plain', '1')});

	my $lease = $node->sql(q{select lease_id from queue_pop('plain')});

	make_dead('plain');
	is($node->sqlstate("begin; insert into paid values (1); select queue_ack($lease); commit"), 'QL001', 'of a worker');
	$node->sql(q{
		create function pay(json) returns void language sql as $$ insert into paid values (2); select pg_sleep(3600) $$;
		select queue_push('handled', '2'), handler_set('handled', 'pay')});
	$node->poll_sql(q{select count(*) from pg_stat_activity where wait_event = 'PgSleep'}, 1);
	make_dead('handled');
	ok($node->poll_sql(q{select count(*) from pg_stat_activity where wait_event = 'PgSleep'}, 0), 'a handler is cancelled');
	is($node->sql(q{select count(*) from paid; select string_agg(queue || ' ' || state, ', ' order by queue) from qlog_messages}),
		"0\nhandled dead, plain dead", 'each job is one dead letter');
	$node->sql(q{select handler_drop('handled')});
};

subtest 'a handler gives up with an error instead' => sub {
	$node->sql(q{
		create function give_up(m qlog_message) returns void language sql as $$
			update qlog_messages set state = 'dead' where queue = 'own' and message_id = m.message_id $$;
		select queue_create('own', '{"retry_limit": 0}'), queue_push('own', '1'), handler_set('own', 'give_up')});
	ok($node->poll_sql(q{select reason like '%cannot make a dead letter of its own message%' from qlog_dead_letters where queue = 'own'}), 'it is told so');
	$node->sql(q{select handler_drop('own')});
};

subtest 'a flow goes on without its member' => sub {
	my $flow = $node->sql(q{
		with f as (select flow_open('after', '1', on_failure => 'continue') as id)
		select id from f, flow_push_batch(id, 'members', array['1', '2']) limit 1});

	$node->sql(q{select queue_back_off(lease_id, retry_after => '1 h', only_partition => true) from queue_pop('members')});
	$node->sql(q{select count(*) from queue_pop('members', auto_ack => true)});
	make_dead('members');
	ok($node->poll_sql("select state, done, failed from job_flows where flow_id = '$flow'", 'finished|1|1'), 'and counts it as failed');
};

subtest 'beside the changes of other sessions' => sub {
	my ($first, $second) = map { $node->background_psql('postgres') } 1, 2;
	my $kill = q{update qlog_messages set state = 'dead' where queue = 'busy'};

	# Runs a statement until it waits for the first session, and commits that.
	my $beside = sub {
		$second->query_until(qr/began/, "\\echo began\n$_[0];\n");
		$node->poll_sql(q{select count(*) from pg_stat_activity where wait_event_type = 'Lock'}, 1);
		$first->query_safe('commit');
		$second->query_safe('select');
	};

	foreach my $case ([ q{queue_seek('busy', '', to_end => true)}, 'busy dead' ], [ q{queue_drop('busy')}, '' ])
	{
		$node->sql(q{select queue_drop('busy', true); select queue_push('busy', '1')});
		$first->query_safe("begin; $kill");
		$beside->("set client_min_messages = error; select $case->[0]");
		is($node->sql(q{select queue || ' ' || state from qlog_messages where queue = 'busy'}), $case->[1], "$case->[0] waits, and both commit");
	}
	$node->sql(q{select queue_push('busy', '77')});
	$first->query_safe(q{begin; select queue_rename('busy', 'renamed')});
	$beside->(q{update qlog_messages set state = 'dead' where payload::text = '77'});
	is($node->sql(q{select state from qlog_messages where queue = 'renamed'}), 'dead', 'an UPDATE that waits for a rename makes its letter');
	$_->quit foreach $first, $second;
};

$node->sql(q{select count(queue_push('hooks', to_json(n), 'ann')) from generate_series(1, 3) n});
$node->sql(q{select queue_back_off(lease_id, retry_after => '1 h', reason => 'HTTP 503') from queue_pop('hooks')});
$node->sql('select qlog_checkpoint()');
make_dead('hooks', q{payload::text in ('1', '3')});
is($node->sql($rows), $expected, 'a refused job and a ready one are dead');
is($node->sql(q{select coalesce(sum(by_delete), 0) from qlog_stat_removals where queue = 'hooks'}), 0, 'they do not count as deleted');

my $open = $node->background_psql('postgres');

$open->query_safe(q{begin; update qlog_messages set state = 'dead' where queue = 'hooks'});
$node->kill9_everything;
$open->{run}->kill_kill;
$node->start;
is($node->sql($rows), $expected, 'a crash keeps the committed change, and only that');

subtest 'a dump' => sub {
	my $dump = $node->basedir . '/dump';

	$node->safe_psql('postgres', 'create database copy');
	is(run_tool($node, qw(pg_dump -Fc postgres -f), $dump)->{status}, 0, 'it is taken');
	is(run_tool($node, qw(pg_restore -d copy), $dump)->{status}, 0, 'and restored');
	is($node->safe_psql('copy', $rows), $expected, 'with the letters');
};

QlogLine::same($standby, $node, 'the standby follows');
$node->stop;
$standby->promote;
is($standby->sql($rows), $expected, 'and has the letters');
$standby->sql(q{select queue_redrive('hooks')});
is($standby->sql(q{select string_agg(payload::text, ' ' order by position) from queue_pop('hooks', 9)}), '2 1 3', 'a redrive brings each back once');
$standby->stop;

done_testing();
