# Changes drive job_upkeep: its work depends neither on the open flows and queues nor on an old snapshot, and no timeout stops it.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

QlogNode::without_upkeep();

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'autovacuum = off', 'max_locks_per_transaction = 256' ]);
$node->sql(q{
	create extension qlog_jobs; create role app login;
	select queue_create(q, '{"lease": "1 h", "retry_limit": 0}'), queue_grant(q, 'app', 'all') from unnest('{parts, slow, after}'::text[]) q;
	create function flows(n int, queue text, on_failure text default null, members int default 1) returns bigint language sql as $$
		select count(*) from (select flow_open('after', on_failure => on_failure) f from generate_series(1, n) offset 0) o,
			flow_push_batch(f, queue, array_fill('1'::text, array[members])) $$;
	create function work(n int, keep interval default null) returns numeric language sql as $$
		select sum(acked) from (select job_ack_batch('parts', lease_id, array_agg(message_id), keep => keep) acked
			from queue_pop('parts', n) group by lease_id) a $$});
$node->sql('vacuum analyze');
my ($db, $admin, $other) = (QlogWire->to($node, user => 'app'), QlogWire->to($node), QlogWire->to($node));

sub follow_ups { return $db->value("select count(*) from queue_pop('after', 10000, auto_ack => true)") }
sub after_upkeep { $db->value('call job_upkeep()'); return follow_ups() }

# Returns the pages of qlog_jobs that statements have visited.
sub pages
{
	my $visited = q{select sum(pg_stat_get_blocks_fetched(oid)) from pg_class where relnamespace = '_qlog_jobs'::regnamespace};
	my @counts;

	foreach my $statements ([], \@_)
	{
		$db->value($_) foreach @$statements, 'select pg_stat_force_next_flush()';
		push @counts, $db->value($visited);
	}
	return $counts[1] - $counts[0];
}

# Each of these calls of upkeep begins its round of the queues anew, and so visits a hundred.
sub upkeep_pages
{
	$admin->value("select setval('_qlog_jobs.queues_mark', 0)");
	return pages('call job_upkeep()');
}

sub costs
{
	my %pages = (open => pages("select flows(1, 'parts')"));
	my $id = $db->value("select message_id from qlog_messages where queue = 'parts'");

	$pages{status} = pages("select job_status('parts', '$id')");
	$pages{ack} = pages('select work(1)');
	$pages{finish} = upkeep_pages();
	$pages{idle} = upkeep_pages();
	follow_ups() == 1 or die 'the flow has not finished';
	return \%pages;
}

# The session keeps the plans that it makes for empty tables, and so meets the worst that the planner can do.
costs();
my $more_queues = q{select count(flow_cancel(flow_open('q' || n))) from generate_series(%d, %d) n};
$admin->value($_) foreach "select flows(20, 'slow')", sprintf $more_queues, 1, 200;
$db->value('call job_upkeep()');
my $few = costs();
$admin->value($_) foreach "select flows(3000, 'slow')", sprintf $more_queues, 201, 600;
$db->value('call job_upkeep()');
my $many = costs();

# One more level in each index at most doubles the pages. A look at all queues would triple them.
cmp_ok($many->{$_}, '<', 2 * $few->{$_} + 10, "beside 3,000 flows and 600 queues, '$_' visits $many->{$_} pages, and else $few->{$_}") foreach sort keys %$few;

# Now the sweep is too slow to help, so each of these needs its note.
$db->value($_) foreach "select flows(100, 'parts')", "select queue_pause('after', 'push')", 'select work(100)';
is(after_upkeep() + after_upkeep(), 0, 'a paused queue gets no follow-up');
cmp_ok(upkeep_pages(), '<', 2 * $many->{idle}, 'its flows are not tried one by one');
$db->value("select queue_resume('after')");
is(after_upkeep(), 100, 'after the pause, one call pushes them all');

my $flow = $db->value("select f, flow_push(f, 'parts', '1', dedup_id => 'key') from flow_open('after') f");
$db->value($_) foreach "select flow_push('$flow', 'parts', '2', dedup_id => 'key', on_duplicate => 'replace')", 'call job_upkeep()', 'select work(1)';
is(after_upkeep(), 1, 'a replaced member does not delay its flow');

$db->value($_) foreach "select flows(150, 'parts', 'continue'), flows(5, 'parts', 'stop'), flows(7, 'parts')", 'call job_upkeep()',
  "select queue_reject(lease_id) from (select distinct lease_id from queue_pop('parts', 200)) p";
is(after_upkeep(), 155, 'one call notices all dead members');
is($db->value('select flows from job_held_flows'), 7, 'also those that hold their flows');
$db->value("select count(flow_continue(flow_id)) from job_flows where held_since is not null");
is(after_upkeep(), 7, 'and flow_continue frees these at once');

$db->value($_) foreach "select flows(1, 'parts', 'continue')", 'call job_upkeep()', "select from queue_pop('parts', lease => '1 ms')";
$node->poll_sql("select dead = 163 from qlog_stat_queues where queue = 'parts'");
is(after_upkeep(), 1, 'so it does if a lease runs out');

$other->value('begin isolation level repeatable read; select 1');
$db->value($_) foreach "select flows(1, 'parts')", 'call job_upkeep()';
$other->value('select job_ack(' . $db->value(q{select format('%s, %L', lease_id, message_id) from queue_pop('parts')}) . '); commit');
is(after_upkeep(), 1, 'an ack counts at once although its snapshot lacks the member');

$db->value($_) foreach "select flows(2, 'parts')", 'call job_upkeep()';
$other->value('begin; select work(1)');
$db->value('select work(1)');
is(after_upkeep() + after_upkeep(), 1, 'an open transaction holds back no later note');
$other->value('commit');
is(after_upkeep(), 1, 'and its own is found after its COMMIT');

$db->value($_) foreach "select flow_push(flow_set(flow_open('after'), now() + '1 s'), 'slow', '1')", 'call job_upkeep()',
  'select pg_sleep_until(max(deadline)) from job_flows';
is(after_upkeep(), 1, 'a deadline is noticed by the next call');

$db->value($_) foreach "select flows(1, 'parts', 'continue', 300)", 'call job_upkeep()', "select queue_purge('parts')";
my $calls = 1;
$calls++ until after_upkeep() || $calls > 400;
cmp_ok($calls, '<=', 305, 'the sweep finds purged members within one round');

# An old snapshot keeps the rows that upkeep deletes.
$other->value('begin isolation level repeatable read; select count(*) from job_outcomes');
$db->value($_) foreach "select flows(1, 'parts', members => 5000)", "select count(work(2, '1 s')) from generate_series(1, 500)", "select work(5000, '1 s')",
  "select count(flow_cancel(flow_open('after', keep => '1 s'))) from generate_series(1, 1000)", 'select pg_sleep(1)';
is(after_upkeep(), 1, 'beside an old snapshot, a flow finishes');
is($admin->value('select (select count(*) from _qlog_jobs.outcomes where expires_at < now()) + (select count(*) from _qlog_jobs.flows where expires_at < now())'),
	0, 'and one call deletes all that has expired');
$db->value('call job_upkeep()');
cmp_ok(upkeep_pages(), '<', $many->{idle} + 60, 'later calls do not step over the dead rows');
$other->value('commit');

$db->value("select queue_push('parts', '1')");
$other->value("begin; select work(1, '1 s'), pg_sleep(1.1)");
$db->value('call job_upkeep()');
$other->value('commit');
$admin->value("select setval('_qlog_jobs.look_back_mark', 0)");
$db->value('call job_upkeep()') foreach 1, 2;
is($admin->value('select count(*) from _qlog_jobs.outcomes where expires_at < now()'), 0, 'an outcome that commits behind the mark is found by the look back');

# A trigger stands in for the timeout, and cancels the call at chosen flows.
$admin->value(q{
	create sequence finishes; grant all on finishes to app;
	create function time_out() returns trigger language plpgsql as $$ begin
		if old.payload::text = '"too slow"' or nextval('public.finishes') % 4 = 0 then raise query_canceled; end if;
		return new; end $$;
	create trigger time_out before update of state on _qlog_jobs.flows for each row execute function time_out()});
$db->value($_) foreach q{select flow_open('after', '"too slow"')}, "select count(flow_open('after')) from generate_series(1, 10)";
my %errors;
$errors{ $db->query('call job_upkeep()')->{error} // 'none' }++ foreach 1 .. 30;
ok($errors{57014}, 'calls are cut short');
is(follow_ups(), 10, 'neither a short timeout nor one slow flow stops the others');
$admin->value('drop trigger time_out on _qlog_jobs.flows');
is(after_upkeep() + after_upkeep(), 1, 'and the slow one is not forgotten');
$node->stop;

done_testing();
