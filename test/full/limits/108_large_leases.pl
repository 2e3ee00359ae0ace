# Large leases are copied and answered in several short holds of the state lock, and an answer costs only the messages that it
# names. The limits are counts from the meter of the debug build.

use strict;
use warnings;

use List::Util qw(max sum0);
use QlogNode;
use Test::More;

my $node = QlogNode->started('leases', conf => [ 'fsync = off', 'log_statement = none', 'huge_pages = off' ]);

# A new queue q with 10000 messages. So many leases share them, and the table `held` lists them.
sub fresh
{
	my ($leases) = @_;

	$node->sql(qq{
		set client_min_messages = error;
		select queue_drop(queue) from qlog_queues;
		drop table if exists held;
		select queue_create('q', '{"lease": "1h"}');
		select count(queue_push('q', i::text)) from generate_series(1, 10000) i;
		create table held as select p.lease_id, p.message_id, p.position
			from generate_series(1, $leases) i, queue_pop('q', 10000 / greatest($leases, i)) p});
	$node->lock_holds;
	return;
}

# One column of the holds whose callers match.
sub of { my ($column, $callers, @holds) = @_; return map { $_->{$column} } grep { $_->{caller} =~ $callers } @holds; }
sub counts { return $node->sql("select ready, leased, acked from qlog_stat_queues where queue = 'q'"); }

my $ack = 'select queue_ack(min(lease_id)) from held';

fresh(0);
is($node->sql("select queue_ack(min(lease_id)) from queue_pop('q', 10000)"), 10000, 'a new session pops and acks 10000 messages');
my @holds = $node->lock_holds;
cmp_ok(max(of('faults', qr{pg/(commit|message)/}, @holds)), '<', 60, 'its page faults happen outside the lock');
cmp_ok(max(of('steps', qr{settle}, @holds)), '<', 50_000, 'the ack is settled in parts');

fresh(2);
is($node->sql("begin; select queue_create('other');
	select sum(queue_ack(lease_id, array[message_id])) from (select * from held order by position % 5000) h; commit") =~ s/.*\n//sr,
	10000, 'a transaction creates a queue, and answers two leases of another session in turns');
@holds = $node->lock_holds;
is(sum0(of('holds', qr{qlog_lease_walk}, @holds)), 12, 'each lease is copied once, in six slices');
cmp_ok(max(of('steps', qr{pg/(?:log|xact)/}, @holds)), '<', 50_000, 'the answers are committed in parts');
is(counts(), '0|0|10000', 'and take effect');

fresh(1);
is($node->sql('select queue_ack(lease_id, array[message_id]) from held where position = 7777'), 1, 'an ack of one message');
cmp_ok(max(of('steps', qr{xact_pin}, $node->lock_holds)), '<', 500, 'its COMMIT does not go through the lease');

# The ack has copied a slice when the message at which it would resume leaves the lease.
my $session = $node->stop_at('lease-between-slices', $ack);
$node->sql('select queue_release(min(lease_id), array_agg(message_id)) from held where position between 500 and 2499');
my $go_on = $node->data_dir . '/pgsql_tmp.qlog_go_on';
PostgreSQL::Test::Utils::append_to_file($go_on, '');
$session->finish;
unlink $go_on;
is(counts(), '2000|0|8000', 'a copy of a lease that shrinks begins again');

fresh(1);
$node->sql('select qlog_checkpoint()');    # the pop is not synced
$session = $node->stop_at('between-parts', $ack);
$node->kill9_everything;
$session->finish;
$node->start;
is(counts(), '0|10000|0', 'a crash before the commit record undoes the parts of one ack');

$session = $node->stop_at('commit-event-between-parts', $ack);
is($node->sqlstate("set statement_timeout = '300ms'; select queue_nack(min(lease_id)) from held"), '57014',
	'the lease stays pinned between its parts');
$node->sql('select qlog_checkpoint()');
$node->kill9_everything;
$session->finish;
$node->start;
is(counts(), '0|0|10000', 'a crash after the commit record keeps all parts');
is($node->sql($ack), 10000, 'and the ack is remembered');

# ---- Pops, nacks and releases in slices. ----

sub go_on
{
	PostgreSQL::Test::Utils::append_to_file($go_on, '');
	$_[0]->finish;
	unlink $go_on;
	return;
}

# A new queue q with so many messages in each partition.
sub spread
{
	my ($partitions, $each) = @_;

	$node->sql("select queue_drop('q'); select queue_create('q');
		select count(queue_push('q', '1', p::text)) from generate_series(1, $partitions) p, generate_series(1, $each)");
	return;
}

my $shape = 'select count(*), count(distinct lease_id), count(distinct partition), sum(attempt - 1) from';

spread(5, 1500);
is($node->sql("$shape queue_pop('q', 10000, max_partitions => 2)"), '3000|1|2|0', 'slices share max_partitions');
is($node->sql("$shape queue_pop('q', 10000, max_bytes => 2000)"), '2000|1|2|0', 'and max_bytes');
spread(1100, 1);
is($node->sql("$shape queue_pop('q', 10000)"), '1000|1|1000|0', 'and the limit of runs');

spread(2, 2500);
is($node->sql("select queue_nack(min(lease_id), array_agg(message_id)) from queue_pop('q', 5000) where position in (100, 2000);
	select nacked from qlog_stat_queues where queue = 'q'; select queue_ack(lease_id) from qlog_leases;
	select count(*), string_agg(position::text, ',') filter (where attempt > 1) from queue_pop('q', 5000)"),
	"4800\n4800\n200\n4800|100,100", 'a nack in slices charges only its first message in an ordered partition');
spread(2, 1100);
is($node->sql(q{set synchronous_commit = off; begin; select count(*) from queue_pop('q', 5000); rollback;
	do $$ begin for i in 1 .. 2200 loop
		assert (select queue_ack(lease_id) = 1 and (attempt = 2) = (position = 0) from queue_pop('q', 10)); commit;
	end loop; end $$}), 2200, 'so does a rollback, after which each message comes alone');

fresh(0);
$session = $node->stop_at('pop-between-slices', "select count(*) from queue_pop('q', 10000)");
$node->sql("select queue_seek('q', '', '', 5000)");
go_on($session);
is(counts(), '0|5000|0', 'a pop begins again if a seek takes its first slice');

fresh(0);
$session = $node->stop_at('pop-between-slices', "select count(*) from queue_pop('q', 4000)");
$node->sql("select queue_ack(lease_id) from queue_pop('q'); select qlog_checkpoint()");
go_on($session);
$node->sql("select queue_push('q', '0')");
$node->kill9_everything;
$node->start;
is($node->sql('select queue_ack(lease_id) from qlog_leases'), 4000, 'a replay joins the slices on both sides of a checkpoint');

fresh(1);
$node->sql("alter system set qlog.debug_stop = 'put-back-between-slices'");
$node->restart;
$node->sql("alter system reset qlog.debug_stop; select queue_renew(min(lease_id), '1s') from held");
$node->poll_sql("select leased = 9000 from qlog_stat_queues where queue = 'q'");
is($node->sql('select queue_ack(min(lease_id)), queue_nack(min(lease_id)), queue_renew(min(lease_id)) from held'), '0|0|',
	'a lease that has begun to expire is lost as a whole');
$node->sql("select queue_push('q', '0')");
$node->kill9_everything;
$node->start;
is(counts(), '10001|0|0', 'and a start releases the rest');

# ---- Many answers beside an operation that ends their leases. ----

my $rewind = "select queue_seek('q', '', '', 0)";

foreach my $case ([ $rewind, '10000|0|10000' ], [ "select queue_seek('q', '', to_position => 0)", '10000|0|10000' ],
	[ "select queue_drop('q')", '' ])
{
	my ($sql, $counts) = @$case;

	fresh(1);
	$node->sql("begin; $ack; $sql; commit");
	my $steps = max(of('steps', qr{pg/(?:log|xact)/}, $node->lock_holds));
	cmp_ok($steps, '<', 50_000, "$sql: the ack is settled in parts of $steps steps");
	is(counts(), $counts, 'and both take effect');
}

# PostgreSQL refuses these tables at COMMIT, after all parts are logged.
fresh(1);
is($node->sqlstate("begin; $ack; $rewind;
	create temp table a(i int primary key) on commit delete rows; create temp table b(i int references a); commit"),
	'0A000', 'the COMMIT of an ack and a seek fails');
is(counts(), '0|10000|0', 'and neither takes effect');

foreach my $point (qw(commit-event-between-parts commit-event-after-decision))
{
	fresh(1);
	$session = $node->stop_at($point, "$ack; $rewind");
	$node->sql("select queue_push('q', '0')");
	$node->kill9_everything;
	$session->finish;
	$node->start;
	is(counts(), '10001|0|10000', "a crash at $point keeps the ack and the seek");
	is($node->sql($ack), 10000, 'and the ack is remembered');
}

# ---- A purge does not meet the unsettled parts of another transaction. ----

my $spray = "select count(queue_push('q', '1', i::text)) from generate_series(1, 1100) i";
my $purge = "select queue_purge('q')";

foreach my $case ([ 'commit-event-between-parts', $spray, $purge, 'a purge waits for a large COMMIT' ],
	[ 'commit-event-before-settle', $purge, $spray, 'a large COMMIT waits for a purge' ])
{
	my ($point, $first, $second, $name) = @$case;

	$session = $node->stop_at($point, $first);
	is($node->sqlstate("set lock_timeout = '50ms'; $second"), '55P03', $name);
	like($node->sql("set lock_timeout = '50ms'; $first"), qr/^\d+$/, 'two of the same kind do not wait');
	PostgreSQL::Test::Utils::append_to_file($go_on, '');
	ok($session->finish, 'the first one commits');
	unlink $go_on;
}

# ---- A rollback needs no room in the log that its pop has not set aside. ----

fresh(0);
$node->freeze('qlog checkpointer');
is($node->sql(q{begin; select queue_release(min(lease_id), array_agg(message_id)) from queue_pop('q', 10000) where position % 2 = 0;
	do $$ declare l int8 := (select lease_id from qlog_leases); begin
		set qlog.debug_fault = 'create=EIO, extend=EIO'; loop perform queue_renew(l); end loop; exception when io_error then end $$;
	set qlog.debug_fault = 'create=EIO, extend=EIO'; rollback}), 5000, 'a scattered lease is rolled back while the log is full');
$node->thaw;
cmp_ok(max(of('steps', qr{pg/(?:log|xact)/}, $node->lock_holds)), '<', 40_000, 'its holds are short');
is(counts(), '10000|0|0', 'and all its messages are back');

# ---- A short session does not map a large state. ----

$node->sql("select count(queue_push('later', '1', deliver_at => now() + '1 day')) from generate_series(1, 200000)");
spread(100, 10);
my $batch = "select count(*), count(distinct lease_id), count(distinct partition), queue_ack(min(lease_id)) from queue_pop('q', 50);";
my $mapped = q{select substring(pg_read_file('/proc/self/status') from 'RssShmem:\s*(\d+)');};
$node->lock_holds;
my @lines = split /\n/, $node->sql($batch . $mapped . $batch x 9 . $mapped);
is($lines[0], '50|1|5|50', 'the first pop of a session takes a whole batch');
cmp_ok($lines[-1] - $lines[1], '>', 15_000, 'the state is mapped only after several pops');
cmp_ok(max(of('faults', qr{pg/(commit|message)/}, $node->lock_holds)), '<', 60, 'until then, each hold takes few faults');

$node->stop;

# Sends a signal to a nack of 3000 messages between two of its slices, and returns the number that stay leased.
sub interrupt_nack
{
	my ($how, @conf) = @_;
	my $other = QlogNode->started($how, init => { allows_streaming => 1 }, conf => \@conf);

	$other->sql(q{select pg_create_physical_replication_slot('s')}) if @conf;
	$other->sql(q{select queue_create('q'); select count(queue_push('q', '1', 'p')) from generate_series(1, 3000)});
	my $held = $other->sql(q{select min(lease_id) from queue_pop('q', 3000, lease => '1h')});
	my $nacker = $other->stop_at('put-back-between-slices', "select queue_nack($held)");

	$other->sql("select pg_${how}_backend(pid) from pg_stat_activity where query ~ '^select queue_nack'") eq 't' or die;
	PostgreSQL::Test::Utils::append_to_file($other->data_dir . '/pgsql_tmp.qlog_go_on', '');
	$nacker->finish;
	my $leased = $other->sql('select leased from qlog_stat_queues');
	$other->stop;
	return $leased;
}

is(interrupt_nack('cancel'), 0, 'a cancelled nack is not left half done');

# Without guards, each slice asks for a new credit, which checks for interrupts. No view shows the room that would be lost.
cmp_ok(interrupt_nack('terminate', 'max_worker_processes = 2'), '<', 2000, 'a terminated nack goes on until its room is returned');

done_testing();
