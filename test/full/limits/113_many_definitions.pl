# A transaction that changes many definitions commits in short holds of the state lock, and still as a whole.
# QLOG_HOLDS (1000) is the number of changes.

use strict;
use warnings;

use IPC::Run ();
use List::Util qw(max);
use QlogNode;
use Test::More;

my $n = $ENV{QLOG_HOLDS} || 1000;
my $node = QlogNode->started('definitions',
	conf => [ 'fsync = off', 'log_statement = none', "max_locks_per_transaction = $n", 'qlog.shards = 2', 'qlog.state_memory = 64MB' ]);

sub each_of { return "select count(*) from (select $_[0] from generate_series(1, " . ($_[1] // $n) . ') i offset 0) s'; }

# Makes the call for each i in one transaction, and checks the holds and then the result of a query.
sub scene
{
	my ($call, $query, $result, $times) = @_;

	$node->lock_holds;
	$node->sql(each_of($call, $times));
	my @holds = grep { $_->{caller} =~ m{pg/(?:log|xact)/} } $node->lock_holds;
	cmp_ok($holds[0]{steps}, '<', 5000, "$call: holds are short") or diag($holds[0]{caller});
	diag("$call: $holds[0]{steps} steps, " . max(map { $_->{cpu_us} } @holds) . ' us') if $ENV{QLOG_HOLDS};
	is($node->sql($query), $result, "$call: takes effect");
	return;
}

my $groups = "select count(*), sum(lag) from qlog_stat_consumer_groups where consumer_group = 'g'";

scene("queue_create('q' || i)", 'select count(*) from qlog_queues', $n);
$node->sql(each_of("queue_push('q' || i, '1')"));
scene("queue_set('q' || i, 'retry_limit', '7')", "select count(*) from qlog_queues where options->>'retry_limit' = '7'", $n);
scene("queue_subscribe('q' || i, 'g')", $groups, "$n|0");
scene("queue_seek('q' || i, 'g', to_position => 0)", $groups, "$n|$n");
scene("queue_purge('q' || i)", $groups, "$n|0");
$node->sql(each_of("queue_push('q1', '1', i::text)"));
scene("queue_seek('q1', 'g', i::text, 1)", $groups, "$n|0");
scene("queue_seek('q1', 'g', to_position => $n - i)", $groups, "$n|$n");
scene("queue_unsubscribe('q1', 'g', force => true), queue_subscribe('q1', 'g'), queue_seek('q1', 'g', to_position => 0)", $groups, "$n|$n");
scene("queue_purge('q1', i::text)", $groups, "$n|0");
scene("queue_purge('q1', '1'), case when i = 1 then queue_push('q1', '1', '1') end", $groups, "$n|1", 20 * $n);
scene("queue_drop('q' || i)", 'select count(*) from qlog_queues', 0);

# Each dropped queue has a dead group that is not freed yet.
$node->sql(each_of("queue_create('q' || i)"));
$node->freeze('qlog checkpointer');
$node->sql(each_of("queue_unsubscribe('q' || i, '', force => true)") . ';' . each_of("queue_drop('q' || i)"));
$node->thaw;
$node->poll_sql("select objects = 0 from qlog_stat_memory where kind = 'queue'");
cmp_ok(max(map { $_->{steps} } grep { $_->{caller} =~ /upkeep_dropped/ } $node->lock_holds), '<', 15_000, 'the sweep is short');

# ---- Calls that depend on each other mean the same in parts as in one entry. ----

my $setup = q{select queue_drop(queue) from qlog_queues; select queue_create(q) from unnest('{a,b,c,d}'::text[]) q;
	select queue_push(q, '1', 'p') from unnest('{a,a,a,b,c,d}'::text[]) q; select queue_pause('d', 'both');};
my $mixed = q{select queue_ack(lease_id) from queue_pop('a');
	select queue_seek('a', '', to_end => true), queue_seek('a', '', 'p', 1), queue_seek('a', '', to_end => true), queue_seek('a', '', 'p', 2);
	select queue_subscribe('b', 'g'), queue_seek('b', 'g', to_position => 0), queue_seek('b', '', to_end => true), queue_unsubscribe('b', '', force => true);
	select queue_rename('a', 'x'), queue_rename('b', 'a'), queue_rename('x', 'b');
	select queue_purge('c'), queue_drop('c'), queue_create('c');
	select queue_push('c', '1', 'p') from generate_series(1, 7); select queue_seek('c', '', 'p', 2);
	select queue_resume('d'), queue_push('d', '2'), queue_push('d', '3'), queue_purge('d');};
my $lags = "select string_agg(concat_ws(':', queue, consumer_group, ready), ' ' order by queue) from qlog_stat_consumer_groups where queue < 'e'";
my $padding = each_of("queue_create('q' || i)", 100);
my ($before, $after) = ('a::3 b::1 c::1 d::0', 'a:g:1 b::1 c::5 d::2');

foreach my $more ('', $padding, each_of("queue_push('wide', '1', i::text)", 200))
{
	$node->sql("$setup begin; $mixed $more; commit");
	is($node->sql($lags), $after, "mixed calls with '$more'");
}

# PostgreSQL refuses these tables at COMMIT, after all parts are logged.
$node->sql($setup);
is($node->sqlstate("begin; $mixed $padding;
	create temp table a(i int primary key) on commit delete rows; create temp table b(i int references a); commit"), '0A000', 'a COMMIT fails');
is($node->sql("$lags; select count(*) from qlog_queues"), "$before\n4", 'and no part takes effect');

foreach my $case ([ 'between-parts', "$before\n4" ], [ 'commit-event-between-parts', "$after\n104" ])
{
	my ($point, $result) = @$case;
	my $session = $node->stop_at($point, "$mixed $padding");

	$node->sql('select qlog_checkpoint()');
	$node->kill9_everything;
	$session->finish;
	$node->start;
	is($node->sql("$lags; select count(*) from qlog_queues"), $result, "a crash at $point leaves all or nothing");
}

# ---- Others cannot work on half of the changes. ----

$node->sql("alter system set qlog.retention_naptime = '100ms'; select pg_reload_conf();" . each_of("queue_push('q1', '1', i::text)", 100));
my $session = $node->stop_at('commit-event-between-parts',
	"select queue_seek('q1', '', to_end => true), queue_subscribe('c', 'g');" . each_of("queue_seek('q1', '', i::text, 0)", 100));
is($node->sql("select count(*) from queue_pop('c')"), 0, 'between two parts, a pop finds nothing');
is($node->sql("select from queue_push('q2', '1'); select payload from queue_pop('q2')"), 1, 'other queues work');
my @waiters = map { IPC::Run::start([ 'psql', '-XAtq', '-o', '/dev/null', '-d', $node->connstr('postgres'), '-c', "$_ -- waits" ]) }
  "select queue_push('q1', '2')", "call queue_wait('c', '1h')";
$node->poll_sql("select count(*) = 2 from pg_stat_activity where query ~ 'waits\$' and wait_event_type = 'Extension'");

# Retention has walked over q1 once it has removed a message of a later queue.
$node->sql('select queue_ack(lease_id) from qlog_leases');
$node->poll_sql("select count(*) = 0 from queue_peek('q2', '', 0)");
PostgreSQL::Test::Utils::append_to_file($node->data_dir . '/pgsql_tmp.qlog_go_on', '');
ok($_->finish, 'the COMMIT, a push and a waiting consumer go on') foreach $session, @waiters;
is($node->sql("select count(*) from queue_pop('q1', 1000)"), 101, 'retention has removed nothing in between');
$node->stop;

done_testing();
