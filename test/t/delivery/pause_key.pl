# A paused key beside a handler, retention, a crash, a dump and a promotion.

use strict;
use warnings;

use QlogExactDump 'run_tool';
use QlogLine ();
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => [q{qlog.retention_naptime = '10 ms'}]);
my $standby = QlogLine::standby('standby', $node);
my $paused = q{select string_agg(partition || ' ' || payload, ', ' order by partition) from qlog_messages where queue = 'hooks' and state = 'paused'};
my $pop = q{select coalesce(string_agg(partition || ' ' || payload, ', ' order by partition, position), 'nothing')
	from queue_pop('hooks', 100, auto_ack => true, max_partitions => 9)};

# Each job pushes another, so the keys never run empty.
subtest 'keys keep their order through pauses at any moment' => sub {
	$node->sql(q{
		create table done (turn int generated always as identity, key text, n int);
		create table stop ();
		create function note(m qlog_message) returns void language sql as $$
			insert into done (key, n) values (m.partition, m.payload::text::int);
			select pg_sleep(0.001), queue_push('busy', to_json(m.payload::text::int + 50), m.partition)
			where m.partition in ('ann', 'bob') and not exists (table stop) $$;
		select count(queue_push('busy', to_json(n), key)) from unnest('{ann,bob}'::text[]) key, generate_series(1, 50) n;
		select handler_set('busy', 'note')});

	my $of_ann = q{select count(*) from done where key = 'ann'};

	foreach my $round (1 .. 5)
	{
		$node->sql(q{select queue_pause('busy', partition => 'ann')});
		$node->poll_sql(q{select count(*) from qlog_messages where queue = 'busy' and partition = 'ann' and state = 'leased'}, 0);

		my $before = $node->sql($of_ann);

		$node->sql(qq{select queue_push('busy', '0', 'other $round')});
		$node->poll_sql("select count(*) from done where key = 'other $round'", 1);
		is($node->sql($of_ann), $before, "round $round: the handler passes over the paused key");
		$node->sql(q{select queue_resume('busy', partition => 'ann')});
		$node->poll_sql("select ($of_ann) > $before", 't');
	}
	$node->sql('insert into stop default values');
	ok($node->poll_sql(q{select depth from qlog_stat_queues where queue = 'busy'}, 0), 'all jobs are done');
	is($node->sql('select count(*) from (select n - lag(n) over (partition by key order by turn) as step from done) s where step <> 1'),
		0, 'once, and in order');
	$node->sql(q{select handler_drop('busy')});
};

subtest 'retention' => sub {
	$node->sql(q{
		select count(queue_push('hooks', to_json(n), key)) from unnest('{ann,bob,cy}'::text[]) key, generate_series(1, 2) n;
		select queue_pause('hooks', partition => 'ann');
		select queue_release(lease_id, delay => 'infinity') from queue_pop('hooks', partition => 'bob');
		select queue_set('hooks', 'retention', '1 s')});
	ok($node->poll_sql(q{select count(*) from qlog_messages where queue = 'hooks'}, 2), 'it removes the other messages');
	$node->sql(q{
		select queue_reset('hooks', 'retention');
		select count(queue_push('hooks', '3', key)) from unnest('{ann,bob}'::text[]) key});
	is($node->sql("$paused; $pop"), "ann 1, bob 1\nnothing", 'but keeps the pauses');
};

$node->kill9_everything;
$node->start;
is($node->sql("$paused; $pop"), "ann 1, bob 1\nnothing", 'the pauses survive a crash');

subtest 'a dump' => sub {
	my $dump = $node->basedir . '/dump';

	$node->safe_psql('postgres', 'create database copy');
	is(run_tool($node, qw(pg_dump -Fc postgres -f), $dump)->{status}, 0, 'it is taken');
	is(run_tool($node, qw(pg_restore -d copy), $dump)->{status}, 0, 'and restored');
	is($node->safe_psql('copy', "$paused; $pop"), "ann 1, bob 1\nnothing", 'the keys are still paused');
};

QlogLine::same($standby, $node, 'the standby follows');
is($standby->sql($paused), 'ann 1, bob 1', 'and shows the pauses');
$node->stop;
$standby->promote;
is($standby->sql($pop), 'nothing', 'they hold after its promotion');
$standby->sql(q{select queue_resume('hooks', partition => 'ann')});
is($standby->sql($pop), 'ann 1, ann 3', 'until a key is resumed');
$standby->stop;

done_testing();
