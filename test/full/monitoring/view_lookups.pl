# A view that is asked about some queues or leases gives the same rows as one that reads them all: for each role, and on a standby.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

srand($ENV{SEED} // 1);
QlogNode::plain_layout();
my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => ["qlog.history_interval = '1s'"]);

# More queues than a scan looks up singly, and one with more leases in each group than a walk takes at a time.
$node->sql(
	q{create role pusher login; create role watcher login in role pg_monitor;
	create function nothing(json) returns void language sql as 'select';
	select queue_create('q' || i, '{"max_bytes": "1 GB", "retry_delay": "1 h"}'), queue_subscribe('q' || i, ''), queue_subscribe('q' || i, 'g') from generate_series(1, 70) i;
	select queue_push('q' || i % 70 + 1, '1', 'k' || i % 3) from generate_series(1, 420) i;
	select queue_push('q1', '1') from generate_series(1, 300);
	select queue_grant('q' || i, 'pusher', 'push') from generate_series(1, 70, 2) i;
	select handler_set('q' || i, 'nothing', workers => 0) from generate_series(1, 9) i;});
$node->sql(q{select count(*) from generate_series(1, 150) i, unnest('{"", g}'::text[]) g, queue_pop('q1', 1 + i * 0, g, lease => '1 h')});
$node->sql(q{select count(*) from generate_series(2, 70) i, queue_pop('q' || i, lease => '1 h')});
$node->sql(q{select queue_pause('q' || i, 'pop') from generate_series(2, 9) i; select queue_drop('q70')});
$node->poll_sql('select count(*) > 0 from qlog_stat_history');
$node->sql(
	q{create table few as select unnest('{q1, q2, q2, nothing, NULL}'::varchar[]) as name;
	create table many as select 'q' || i * 7 % 100 as name from generate_series(1, 300) i;
	create table held as select lease_id as id from qlog_leases where queue in ('q1', 'q2') union all values (1), (null);
	analyze; grant select on few, many, held to public});
my $now = $node->sql('select now()');
my $standby = $node->synchronous_standby('standby');

# The columns that do not change while the test runs.
my %columns = (
	qlog_queues => 'owner, options, paused',
	qlog_stat_queues => 'ready, leased, pushed, depth',
	qlog_stat_removals => 'by_purge',
	qlog_stat_consumer_groups => 'consumer_group, lag, leased',
	qlog_stat_backlog => 'consumer_group',
	qlog_stat_partitions => 'partition, next_position, ready',
	qlog_blocked_partitions => 'consumer_group, partition, reason',
	qlog_leases => 'lease_id, consumer_group, partition, messages',
	qlog_stat_history => "case when at < '$now' then row(at, pushed) end",
	qlog_stat_latency => 'kind, le_seconds, count',
	qlog_limits => 'resource, capacity',
	qlog_health => 'finding, consumer_group',
	qlog_handlers => 'function, workers',
	qlog_files => 'file, state',
	qlog_disk_usage => "case when kind = 'log' then row(log_id, files) end");

sub name { return "'q" . (1 + int rand 75) . "'"; }

# Each query has KEY for the column that it compares, and ROW for the other ones.
sub queries_by_queue
{
	my ($view) = @_;
	my $list = join ', ', map { name() } 1 .. 9;

	return (
		(map { "select ROW from $view where KEY = $_" } "'q1'", name(), "''", "repeat('q', 999)", "(select 'q2')", '(select null::text)', "'q3'::name",
			"any (array[$list, 'q1', 'q1', null])", "any ('{}')", 'any (array(select name from many))', "'q1' or KEY = 'q2'", "all ('{}')"),
		"select ROW from $view where 'q2' = KEY",
		"select ROW from few join $view on KEY = name",
		"select (name, ROW) from few left join $view on KEY = name",
		"select ROW from $view where KEY in (select name from few)",
		"select name from few where not exists (select from $view where KEY = name)",
		"select (name, (select count(distinct ROW) from $view where KEY = name)) from many",
		"select (name, (select count(distinct ROW) from $view where KEY = any (array[name, 'q1', name]))) from few",
		"select (name, ROW) from few left join $view on KEY = 'q2' and name < 'q2'",
		"select ROW from $view where KEY = 'q1' union all select ROW from $view where KEY = 'q2'");
}

my @by_lease = map { "select ROW from $_" } 'qlog_leases where KEY = (select max(id) from held)', 'qlog_leases where KEY = 1',
  'qlog_leases where KEY = any (array(select id from held union all select id from held))', "qlog_leases where KEY = any ('{1, 2}'::int[])",
  '(select * from held order by id desc nulls last limit 3) h join qlog_leases on KEY = id', "held join qlog_leases on KEY = id and queue = 'q2'";

# Returns the sorted rows, or the SQLSTATE.
sub answer
{
	my ($session, $view, $query, $key) = @_;
	my $result = $session->query($query =~ s/KEY/$key/gr =~ s/ROW/row(queue, $columns{$view})::text/gr);
	my @rows = sort map { $_->[0] // 'NULL' } @{ $result->{rows} };

	# The history gets further samples, and a log further kinds of files.
	return $result->{error} // join "\n", grep { !/,\)\W*$/ || $view !~ /history|disk/ } @rows;
}

# Returns the queries whose answer changes if the planner cannot see the key. Background work may change a figure once.
sub differing
{
	my ($session, $view, $key, $hidden, @queries) = @_;

	return [ grep { my $query = $_; 3 == grep { answer($session, $view, $query, $key) ne answer($session, $view, $query, $hidden) } 1 .. 3 }
		  grep { answer($session, $view, $_, $key) ne answer($session, $view, $_, $hidden) } @queries ];
}

foreach my $case ([ $node, 'postgres' ], [ $node, 'pusher' ], [ $standby, 'watcher' ])
{
	my ($server, $role) = @$case;
	my $session = QlogWire->to($server);

	$session->value("set role $role") unless $role eq 'postgres';
	foreach my $view (sort keys %columns)
	{
		is_deeply(differing($session, $view, 'queue', "queue || ''", queries_by_queue($view)), [], "$view by queue, for $role");
		like(answer($session, $view, "select ROW from $view where KEY = 'q2' or KEY = 'q1'", 'queue'), qr/\(q[12],/, "$view has rows") if $role eq 'postgres';
	}
	is_deeply(differing($session, 'qlog_leases', 'lease_id', 'lease_id + 0', @by_lease), [], "qlog_leases by id, for $role");
	$session->close;
}

sub plan_of { return $node->sql("explain (verbose, costs off) $_[0]"); }

like(plan_of("select * from $_ where queue = 'q1'"), qr/Custom Scan \(qlog view\)/, "$_ looks a queue up") foreach sort keys %columns;
like(plan_of('select * from few join qlog_stat_queues on queue = name'), qr/Nested Loop.*Custom Scan/s, 'a join looks its queues up');
like(plan_of('select * from qlog_leases where lease_id = 1'), qr/Custom Scan/, 'a lease is looked up');
like(plan_of('select * from many join qlog_stat_partitions on queue = name and partition = name'), qr/Hash Join/, 'a large join with many rows for each queue reads the view once');
unlike(plan_of($_), qr/Nested Loop/, "no loop compares the keys: $_")
  foreach "select * from qlog_messages left join qlog_blocked_partitions using (queue, partition) where queue = 'q1' and state = 'retrying'",
  "select * from qlog_stat_partitions p where queue = 'q1' and not exists (select from qlog_blocked_partitions where queue = p.queue and partition = p.partition)",
  "select * from qlog_queues join qlog_stat_partitions using (queue) left join qlog_blocked_partitions using (queue, partition) where queue like 'q1%'";
like(plan_of('select * from (table few limit 2) f join qlog_stat_partitions on queue = name'), qr/Custom Scan/, 'a join on the queue alone looks its keys up');
is($node->sql("select count(*) from qlog_leases where queue = 'q1'"), 300, 'all leases of both groups are listed');
is($node->sql("select ordinality from qlog_stat_queues() with ordinality where queue = 'q2'"), 2, 'WITH ORDINALITY counts all rows');
is($node->sql("select (s).queue from qlog_stat_queues() s where queue = 'q2' and s is distinct from null"), 'q2', 'the whole row can be used');
is( $node->sql(
		q{set plan_cache_mode = force_generic_plan; prepare p (text) as select queue from qlog_stat_queues where queue = $1;
		execute p ('q1'); execute p (null); execute p ('q2')}),
	"q1\nq2",
	'a generic plan asks anew');
is( $node->sql(
		q{begin; do $$ begin perform queue_create('fresh'), queue_rename('q60', 'renamed'); end $$;
		select queue from qlog_queues where queue in ('fresh', 'renamed', 'q60') order by 1; rollback}),
	"fresh\nrenamed",
	'a transaction finds its own queues');
$node->sql('revoke execute on function qlog_stat_removals from public');
is($node->sqlstate("set role pusher; select * from qlog_stat_removals where queue = 'q1'"), '42501', 'a look-up needs EXECUTE');

# The UPDATE waits for the row, and then evaluates its subquery again.
$node->sql("create table depths as select 'q1' as name, 0::bigint as depth");
my ($first, $second) = map { QlogWire->to($node) } 1, 2;
$first->value("begin; update depths set name = 'q2'");
$second->send_query('update depths set depth = (select pushed from qlog_stat_queues where queue = name)');
$node->poll_sql("select count(*) = 1 from pg_stat_activity where wait_event = 'transactionid'");
$first->value('commit');
is($second->result->{error}, undef, 'the waiting UPDATE succeeds');
is($node->sql('table depths'), 'q2|6', 'and it asks for the queue of the changed row');

done_testing();
