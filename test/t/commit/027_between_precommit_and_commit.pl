# Between PRE_COMMIT, where a transaction with queue work alone takes its credit and pins the messages that it answers, and
# the COMMIT, where that work is logged: here NOTIFY waits for another session's. These messages are nobody else's
# meanwhile; and when the transaction does not get to its COMMIT, nothing has happened.

use strict;
use warnings;

use IPC::Run ();
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'wal_level = replica', 'max_wal_senders = 2', 'qlog.default_replication = none' ]);

$node->sql(q{select queue_create('q', '{"lease": "1 h", "retry_limit": -1}'); create table t(n int)});
$node->retry_at_once('q');
$node->sql("select queue_push('q', i::text) from generate_series(1, 8) i");

sub start
{
	my ($sql, $err) = @_;

	return IPC::Run::start([ 'psql', '-XAtq', '-v', 'ON_ERROR_STOP=1', '-d', $node->connstr('postgres'), '-c', $sql ],
		'<', \undef, '>', \my $out, '2>', $err);
}

sub set_standby
{
	my ($name) = @_;

	$node->sql($name eq '' ? 'alter system reset synchronous_standby_names' : "alter system set synchronous_standby_names = '$name'");
	$node->sql('select pg_reload_conf()');
	$node->poll_sql('show synchronous_standby_names', $name);
	$node->sql('checkpoint') if $name ne '';    # the checkpointer publishes the setting
	return;
}

sub figures { return $node->sql("select ready || ' ready, ' || leased || ' leased, ' || acked || ' acked, ' || pushed || ' pushed' from qlog_stat_queues where queue = 'q'") }

sub there { return $node->sql("select count(*) from queue_peek('q', batch => 100) where payload #>> '{}' = '$_[0]'") }

# A session whose NOTIFY holds up those of others until a standby answers that is not there, and one that waits for it
# with an acknowledgement and a push. The lease, and both.
sub between
{
	my ($what, $err) = @_;
	my ($lease) = split /\|/, $node->sql("select lease_id from queue_pop('q')");

	# A pop alone waits for nothing: this commit makes it durable.
	$node->sql(q{select queue_push('other', '1')});
	set_standby('nobody');
	my $first = start("begin; insert into t values (1); notify k, 'first'; commit", \my $said);
	$node->poll_wait_event('SyncRep');
	my $waits = start("begin; select queue_ack($lease), queue_push('q', '\"$what\"'); notify k, '$what'; commit", $err);
	$node->poll_sql("select count(*) = 1 from pg_stat_activity where wait_event_type = 'Lock' and query like '%$what%' and query not like '%pg_stat_activity%'");
	return ($lease, $first, $waits);
}

# A session whose statement waits for the commit of another one.
sub waiting
{
	my ($sql) = @_;
	my $session = QlogWire->to($node);

	$session->send_query($sql);
	$node->poll_sql("select wait_event = 'virtualxid' from pg_stat_activity where pid = " . $session->pid);
	return $session;
}

my $is_waiting = "from pg_stat_activity where wait_event_type = 'Lock' and query like '%notify%'";
my $err = '';
my ($lease, $first, $waits) = between('goes on', \$err);
is(figures(), '7 ready, 1 leased, 0 acked, 8 pushed', 'between: nothing has happened yet');
is(there('goes on'), '0', 'between: the push is not seen');
my %others = map { $_ => waiting("select queue_$_($lease)") } qw(nack release ack reject);
is($node->sql("select queue_renew($lease) > now()"), 't', 'between: a renewal does not wait');
is($node->sql("select count(*) from queue_pop('q', 10, auto_ack => true)"), '7', 'between: others are delivered, this one is not');
set_standby('');
$_->finish foreach $first, $waits;
is($err, '', 'it commits');
is_deeply($others{$_}->result->{rows}, [ [0] ], "$_ by another session has waited, and finds nothing left") foreach qw(nack release);
is($others{$_}->result->{error}, '40001', "$_ by another session has waited, and fails at COMMIT") foreach qw(ack reject);
is(figures(), '1 ready, 0 leased, 8 acked, 9 pushed', 'once');
is(there('goes on'), '1', 'and its push is there');

foreach my $how (qw(pg_cancel_backend pg_terminate_backend))
{
	$err = '';
	($lease, $first, $waits) = between($how, \$err);
	my ($before) = figures() =~ /(\d+ acked.*)/;
	my $nack = waiting("select queue_nack($lease)");
	is($node->sql("select $how(pid) $is_waiting"), 't', "$how between");
	eval { $waits->finish };
	like($err, qr/canceling statement|terminating connection/, "$how: it fails");
	like(figures(), qr/, $before$/, "$how: nothing has happened");
	is_deeply($nack->result->{rows}, [ [1] ], "$how: a nack that has waited finds the lease as it was");
	is(there($how), '0', "$how: no push");
	set_standby('');
	$first->finish;
}

($lease, $first, $waits) = between('killed', \$err);
$node->append_conf('postgresql.auto.conf', "synchronous_standby_names = ''");
$node->kill9_everything;
eval { $_->finish } foreach $first, $waits;
$node->start;
is(figures(), '0 ready, 1 leased, 8 acked, 9 pushed', 'killed between: nothing has happened');
is(there('killed'), '0', 'killed between: no push');
is($node->sql("select queue_ack($lease)"), '1', 'killed between: the lease is as it was');

# Three sessions answer different messages of one lease, while the first waits for a standby in its COMMIT.
my @ids = split /\n/, $node->sql("select queue_push_batch('parts', array['1', '2', '3'])");
$lease = $node->sql("select distinct lease_id from queue_pop('parts', 3, lease => '1 h')");
set_standby('nobody');
$first = start("begin; insert into t values (1); select queue_ack($lease, '{$ids[0]}'), queue_push('parts', '4'); commit", \$err);
$node->poll_wait_event('SyncRep');
$node->sql("set synchronous_commit = local; select queue_push('parts', '5')");
is($node->sql("select reason from qlog_blocked_partitions where queue = 'parts'"), 'order', 'a push behind that commit is shown to wait for it');
is($node->sql("set synchronous_commit = local; select queue_ack($lease, '{$ids[1]}')"), 1, 'an ack of another message does not wait');
is($node->sql("set synchronous_commit = local; select queue_nack($lease, '{$ids[2]}')"), 1, 'nor does a nack');
is($node->sqlstate("set statement_timeout = 50; select queue_nack($lease)"), '57014', 'a timeout ends the wait for its own message');
set_standby('');
$first->finish;
is($node->sql("select acked, nacked, leased from qlog_stat_queues where queue = 'parts'"), '2|1|0', 'each answer has taken effect');

# A COMMIT after the drop of its queue fails alike before and after the rows of the queue are freed. A commit that is
# under way keeps them.
my $queues = "select objects from qlog_stat_memory where kind = 'queue'";
my $without = $node->sql($queues);
my %refused = (
	"queue_push('gone', '1')" => '42704',
	"queue_push('gone', '1', 'p', dedup_id => pg_backend_pid()::text)" => '42704',
	"queue_push('gone', '1', deliver_at => now() + '1 h')" => '42704',
	"queue_ack(lease_id) from queue_pop('gone')" => '40001',
	"queue_reject(lease_id) from queue_pop('gone')" => '40001');
my (%early, %late);
$node->sql("select queue_push('gone', '1') from generate_series(1, 4)");
foreach my $work (keys %refused)
{
	($_->{$work} = QlogWire->to($node))->value("begin; select $work") foreach \%early, \%late;
}
set_standby('nobody');
$first = start("begin; insert into t values (1); select queue_push('gone', '1'); commit", \$err);
$node->poll_wait_event('SyncRep');
$node->sql("set synchronous_commit = local; select queue_drop('gone')");
is($early{$_}->query('commit')->{error}, $refused{$_}, "right after the drop: $_") foreach sort keys %refused;
is($node->sql($queues), $without + 1, 'the queue has not been freed yet');
set_standby('');
$first->finish;
$node->poll_sql($queues, $without);
is($late{$_}->query('commit')->{error}, $refused{$_}, "long after the drop: $_") foreach sort keys %refused;
$node->stop;

done_testing();
