# The postmaster dies while commits wait for WALWriteLock, and nobody will ever release it. PostgreSQL does not notice the death in
# such a wait. Every process that has logged queue work must end by itself, or it would keep the next start out.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $joint = q{insert into t values (1); select queue_push('q', '1')};

# Takes the lock in a session that is then stopped for good, and returns the session.
sub block_wal
{
	my ($node) = @_;
	my $holder = QlogWire->to($node);

	$holder->value('begin; select block_wal()');
	kill 'STOP', $holder->pid;
	return $holder;
}

# A server with one row and one message. Its guards are idle, and each process will stop before its barrier.
sub server
{
	my ($name) = @_;
	my $node = QlogNode->started($name, conf => ['autovacuum = off']);

	$node->sql(q{select queue_create('q'); create table t(n int);
		create function block_wal() returns void language c as 'qlog', 'qlog_debug_block_wal'});
	$node->sql("begin; $joint; commit");
	$node->append_conf('postgresql.conf', "qlog.debug_stop = 'guard-before-barrier'");
	$node->restart;
	$node->wait_until(sub { $node->pids_named(qr/postgres:.*qlog guard/) == 2 }, 'both guards');
	return $node;
}

# In one server a guard waits for the flush of its barrier, beside a committing backend.
my $guards = server('guards');
$guards->wait_until(
	sub {
		$guards->sql(q{set qlog.debug_stop = ''; begin; update t set n = 1; select queue_push('other', '1'); commit});
		return $guards->log_contains('stopped at');
	},
	'a guard to reach its barrier');

# In the other, the backend is its own guard and waits for the barrier inside a critical section.
my $own_guard = server('own_guard');
$own_guard->freeze('qlog guard');

my @scenes = ({ node => $guards, waiting => 2 }, { node => $own_guard, waiting => 1 });

foreach my $scene (@scenes)
{
	my $node = $scene->{node};
	my $client = $scene->{client} = QlogWire->to($node);
	my $postmaster = $node->postmaster_pid;
	my $stuck = q{from pg_stat_activity where wait_event_type = 'LWLock' and wait_event = 'WALWrite'
		and backend_type ~ 'client backend|qlog'};

	$client->value("begin; $joint");
	$scene->{holder} = block_wal($node);
	$client->send_query('commit');
	$node->wait_until(sub { $node->log_contains('stopped at') }, 'the barrier');
	append_to_file($node->data_dir . '/pgsql_tmp.qlog_go_on', '');
	$node->poll_sql("select count(*) >= $scene->{waiting} and bool_or(pid = " . $client->pid . ") $stuck");
	$scene->{stuck} = [ split /\n/, $node->sql("select pid $stuck") ];
	$scene->{processes} = [ QlogNode::process_tree($postmaster) ];
	kill 'KILL', $postmaster;
	$node->wait_until(sub { !QlogNode::process_alive($postmaster) }, 'the postmaster to die');
	kill 'KILL', $scene->{holder}->pid;
	$node->{_pid} = undef;
}

foreach my $scene (@scenes)
{
	my $node = $scene->{node};

	ok(eval { $node->wait_until(sub { !grep { QlogNode::process_alive($_) } @{ $scene->{stuck} } }) },
		$node->name . ': the processes behind the lock have ended');

	# PostgreSQL's own WAL writer may be stuck too, and qlog cannot help it.
	kill 'KILL', grep { QlogNode::process_alive($_) } @{ $scene->{processes} };
	$node->wait_until(sub { !grep { QlogNode::process_alive($_) } @{ $scene->{processes} } }, 'the others to die');
	ok($scene->{client}->result->{closed}, 'the client is not told that it has committed');
	$node->append_conf('postgresql.conf', "qlog.debug_stop = ''");
	$node->start;
	is($node->sql(q{select count(*), (select count(*) from queue_peek('q', batch => 10)) from t}),
		'1|1', 'the next start has neither the row nor the message of that commit');
	$node->stop;
}

done_testing();
