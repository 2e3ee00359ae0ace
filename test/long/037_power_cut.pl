# Cuts the power of a server's disk while clients push, acknowledge (also on shared leases), delete and reschedule. No acknowledged commit is lost, and rows
# and messages agree. With fsync = off, the same check must find losses. QLOG_ROUNDS is the number of cuts.
#
# A cut loses the kernel's cache. It does not reorder or tear the writes that the device has got; the simulator does that.
#
# Needs: e2fsprogs mount
# Needs root

use strict;
use warnings;

use QlogPowerDisk '2G';

use List::Util qw(sum0);
use POSIX ();
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;
use Time::HiRes qw(CLOCK_MONOTONIC clock_gettime);

my $CLIENTS = 6;
my $rounds = $ENV{QLOG_ROUNDS} // 20;
my $seed = ($ENV{QLOG_SEED} // 1) eq 'draw' ? int rand 1e6 : $ENV{QLOG_SEED} // 1;

diag "seed $seed";
srand $seed;

my $node = QlogNode->new('main');
my $pgdata = QlogPowerDisk::directory() . '/pgdata';

mkdir $pgdata, 0700 or die "$pgdata: $!";
symlink $pgdata, $node->data_dir or die "symlink: $!";
$node->init(allows_streaming => 1);

# Small files and eager workers put checkpoints, new files and removals near each cut.
sub configure
{
	$node->append_conf('postgresql.conf', join "\n", @_);
	system_or_bail('sync', '--file-system', $pgdata);
	return;
}
configure('log_statement = none', 'restart_after_crash = off', 'qlog.segment_size = 1MB', 'qlog.wal_payload_limit = 4kB',
	'qlog.checkpoint_timeout = 300ms', 'qlog.retention_naptime = 200ms', 'qlog.reclaim_naptime = 200ms');
$node->start;

# Each message of a twin queue has a row in the table. The transactions on the plain queues change no table.
$node->sql(q{
	create extension qlog;
	select queue_create(kind || ' ' || replication, jsonb_build_object('replication', replication, 'retry_limit', -1, 'retry_delay', '0', 'lease', '2 s'))
		from unnest(array['twin', 'plain']) kind, unnest(array['wal', 'none']) replication;
	select queue_create(kind || ' wide ' || i, '{"replication": "none"}') from unnest(array['twin', 'plain']) kind, generate_series(1, 16) i;
	create table twin(n bigint primary key, queue text, due bigint);
	create table offered(queue text, lease bigint, id uuid, n bigint);
	create index on offered(lease);
	create function padding(n bigint, size int) returns text language sql
		return (select string_agg(md5(n || ' ' || i), '') from generate_series(1, size) i)});

# ------------------------------------------------------------------------------------------------
# Clients
# ------------------------------------------------------------------------------------------------

# A client's state. Messages are numbered. A due time is in seconds since 1970, and lies after the year 2096.
my ($session, $next_number, @pushed);

# Returns the rows, or dies with the SQLSTATE.
sub query
{
	my ($sql) = @_;
	my $result = $session->query($sql);

	die "$result->{error}\n" if $result->{error};
	return @{ $result->{rows} };
}

# Each kind of work returns its events: "N=DUE" if message N is pushed (due 0) or rescheduled, and "N=end".
sub push_one
{
	my ($queue, $twin) = @_;
	my $n = $next_number++;
	my ($size, $partition) = (rand() < 0.05 ? 500 : 2, rand() < 0.3 ? "'p$n'" : 'null');
	my ($row) = query("select queue_push('$queue', jsonb_build_array($n, padding($n, $size)), $partition)");

	query("insert into twin values ($n, '$queue', 0)") if $twin;
	push @pushed, [ $queue, $n, $row->[0] ];
	return "$n=0";
}

# Only the first work of a transaction may commit its pop apart from the ack.
sub consume
{
	my ($queue, $twin, $first) = @_;
	my @rows = query("select lease_id, message_id, payload->>0 from queue_pop('$queue', 2)") or return;
	my $ids = join ',', map { $_->[1] } @rows;

	query('commit; begin') if $first && rand() < 0.5;
	query("select queue_ack($rows[0][0], '{$ids}'::uuid[], strict => true)");
	query('delete from twin where n in (' . join(',', map { $_->[2] } @rows) . ')') if $twin;
	return map { "$_->[2]=end" } @rows;
}

# Acknowledges one message of the newest lease that is on offer to all clients, as the connections of a runner do.
sub consume_shared
{
	my ($queue, $twin, $first) = @_;
	my $newest = "select lease_id from qlog_leases join offered on lease = lease_id where offered.queue = '$queue' order by leased_at desc limit 1";
	my ($job) = query("select lease, id, n from offered where lease = ($newest) offset " . int(rand 12) . ' limit 1');

	if ($job && query("select from qlog_messages where queue = '$queue' and message_id = '$job->[1]' and state = 'leased'"))
	{
		query("select queue_ack($job->[0], '{$job->[1]}'::uuid[], strict => true)");
		query("delete from twin where n = $job->[2]") if $twin;
		return "$job->[2]=end=shared";
	}
	query("insert into offered select '$queue', lease_id, message_id, (payload->>0)::bigint from queue_pop('$queue', 12); commit; begin")
	  if $first && rand() < 0.1;
	return;
}

# One of the last messages that this client has pushed to the queue. Consumers may have it, too.
sub recent
{
	my ($queue) = @_;
	my @own = grep { $_->[0] eq $queue } @pushed[ (@pushed > 30 ? @pushed - 30 : 0) .. $#pushed ];

	return @own ? @{ $own[ rand @own ] }[ 1, 2 ] : ();
}

sub delete_one
{
	my ($queue, $twin) = @_;
	my ($n, $id) = recent($queue) or return;

	query("select queue_delete('$queue', '{$id}'::uuid[])") or return;
	query("delete from twin where n = $n") if $twin;
	return "$n=end";
}

sub reschedule_one
{
	my ($queue, $twin) = @_;
	my ($n, $id) = recent($queue) or return;
	my $due = 4_000_000_000 + int rand 1e9;

	query("select queue_reschedule('$queue', '{$id}'::uuid[], to_timestamp($due))") or return;
	query("update twin set due = $due where n = $n") if $twin;
	return "$n=$due";
}

my @WORK = ((\&push_one) x 6, \&consume, (\&consume_shared) x 4, \&delete_one, \&reschedule_one);

# Terminates the session at about the time of its COMMIT, and goes on in a new one.
sub kill_in_commit
{
	my $victim = $session;

	$session = QlogWire->to($node);
	$victim->send_query('commit');
	query('select pg_terminate_backend(' . $victim->pid . ', 60000)');
	$victim->abandon;
	return;
}

# Runs one transaction on one queue or two. A few also push to so many queues that they write their own entry.
# Returns its outcome ("sync", "async", "rollback", "killed" or a SQLSTATE) and the events that COMMIT was sent for.
sub transaction
{
	my $twin = rand() < 0.5;
	my @queues = map { ($twin ? 'twin' : 'plain') . " $_" } rand() < 0.3 ? qw(wal none) : rand() < 0.5 ? 'wal' : 'none';
	my $outcome = rand() < 0.05 ? 'rollback' : rand() < 0.02 ? 'killed' : rand() < 0.15 ? 'async' : 'sync';
	my @sent;

	return ($outcome, @sent) if eval {
		query('begin');
		my @events = map { $WORK[ rand @WORK ]->($queues[$_], $twin, $_ == 0) } 0 .. $#queues;
		push @events, map { push_one(($twin ? 'twin' : 'plain') . " wide $_", $twin) } 1 .. 16 if rand() < 0.03;
		@sent = @events if $outcome ne 'rollback';
		$outcome eq 'killed' ? kill_in_commit() : query({ sync => 'commit', async => 'set local synchronous_commit = off; commit', rollback => 'rollback' }->{$outcome});
		1;
	};
	chomp($outcome = $@);
	return ($outcome =~ s/\s/_/gr, @sent);
}

# A lost race rolls a transaction back for sure. After any other error its fate is unknown.
sub lost_race { return $_[0] =~ /^(?:40001|40P01|QL001|QL002)$/ }

sub journal { return $node->basedir . "/client$_[0]" }

# Forks a client that works until its connection fails. Its journal gets a line for each transaction: time, outcome, events.
sub start_client
{
	my ($round, $client, $checkpoints) = @_;

	open(my $journal, '>', journal($client)) or die "journal: $!";
	$session = QlogWire->to($node);
	my $pid = fork // die "fork: $!";
	return $pid if $pid != 0;

	srand(($seed * 1000 + $round) * $CLIENTS + $client);
	$next_number = ($round * $CLIENTS + $client) * 1_000_000;
	for (;;)
	{
		my ($outcome, @events) = transaction();

		syswrite($journal, join(' ', clock_gettime(CLOCK_MONOTONIC), $outcome, @events) . "\n");
		last if $outcome !~ /^(?:a?sync|rollback|killed)$/ && !(lost_race($outcome) && eval { query('rollback'); 1 });
		eval { query('checkpoint') } if $checkpoints && rand() < 0.001;
	}
	POSIX::_exit(0);
}

# ------------------------------------------------------------------------------------------------
# Cutting and judging
# ------------------------------------------------------------------------------------------------

# Cuts the power and brings the server back. Returns the time just before the cut. The disk goes first, under the hands of running processes.
sub cut_power
{
	my $postmaster = $node->postmaster_pid;

	kill 'STOP', $postmaster;
	my $time = clock_gettime(CLOCK_MONOTONIC);
	QlogPowerDisk::cut();
	my @pids = QlogNode::process_tree($postmaster);
	kill 'KILL', @pids;
	$node->wait_until(sub { !grep { QlogNode::process_alive($_) } @pids }, 'the killed to die');
	$node->{_pid} = undef;
	QlogPowerDisk::restore();
	$node->start;
	$node->poll_sql('select count(*) > 0 from qlog_stat_queues');
	return $time;
}

my %messages;    # what the last cut has left: number => due
my %total;

# Reads the journals. Returns the states that each message may be in (its due times, and "end"), and the errors from before the cut.
sub allowed_states
{
	my ($cut) = @_;
	my %allowed = map { $_ => { $messages{$_} => 1 } } keys %messages;
	my (%ends, @errors);

	# Only one client pushes and reschedules a message, so its journal has their order. An end is final.
	foreach my $line (map { split /\n/, slurp_file(journal($_)) } 1 .. $CLIENTS)
	{
		my ($time, $outcome, @events) = split ' ', $line;
		my $sure = $outcome eq 'sync' && $time < $cut;

		next if lost_race($outcome);
		push @errors, $outcome if $outcome !~ /^(?:a?sync|rollback|killed)$/ && $time < $cut;
		$total{commits}++ if $sure && @events;
		foreach my $event (@events)
		{
			my ($n, $state, $shared) = split /=/, $event;

			$total{ $state eq 'end' ? 'ends' : $state ? 'reschedules' : 'pushes' }++ if $sure;
			$total{'shared acks'}++ if $sure && $shared;
			if ($state eq 'end') { $ends{$n} ||= $sure }
			elsif ($sure) { $allowed{$n} = { $state => 1 } }
			else { ($allowed{$n} //= { end => 1 })->{$state} = 1 }
		}
	}
	$allowed{$_} = { $ends{$_} ? () : %{ $allowed{$_} }, end => 1 } foreach keys %ends;
	return (\%allowed, @errors);
}

my $MESSAGES = q{(select (payload->>0)::bigint n, queue, case when visible_at > '2090-01-01' then extract(epoch from visible_at)::bigint else 0 end due
	from qlog_messages) m};

# Cuts the power under load. Returns the messages that are not as the clients were told.
sub round
{
	my ($round, $checkpoints) = @_;
	my $bytes = 5_000 + rand 100_000;
	my @clients = map { start_client($round, $_, $checkpoints) } 1 .. $CLIENTS;

	$node->wait_until(sub { sum0(map { -s journal($_) || 0 } 1 .. $CLIENTS) > $bytes }, 'enough work');
	my $cut = cut_power();
	waitpid($_, 0) foreach @clients;

	my ($allowed, @errors) = allowed_states($cut);
	my @rows = map { [ split /\|/ ] } split /\n/, $node->sql("select n, due from $MESSAGES");

	is("@errors", '', "cut $round: until then, clients have only lost races");
	%messages = map { @$_ } @rows;
	is(scalar @rows, scalar keys %messages, "cut $round: no message is there twice");
	$allowed->{$_} //= { end => 1 } foreach keys %messages;
	return map { "$_ is " . ($messages{$_} // 'end') . ', not ' . join(' or ', sort keys %{ $allowed->{$_} }) }
	  grep { !$allowed->{$_}{ $messages{$_} // 'end' } } sort keys %$allowed;
}

foreach my $round (1 .. $rounds)
{
	my $twins = "select * from $MESSAGES where queue like 'twin %'";

	# The second half of the cuts meets the default settings.
	if ($round == 1 + int($rounds / 2))
	{
		$node->reset_settings;
		configure();
		$node->restart;
	}
	is(join("\n", round($round, 1)), '', "cut $round: every acknowledged commit is there, and nothing that was rolled back");
	is($node->sql("(table twin except all $twins) union all ($twins except all table twin)"), '', "cut $round: rows and messages agree");
	is($node->sql(q{select count(*) from qlog_messages where payload->>1 <> padding((payload->>0)::bigint, length(payload->>1) / 32)}),
		0, "cut $round: the payloads are whole");
}
is($node->sql('select * from qlog_verify()'), '', 'the logs have no damage');
cmp_ok($total{$_}, '>', 0, "there were acknowledged $_") foreach qw(pushes ends reschedules), 'shared acks';
diag "$rounds cuts after ", join ', ', map { "$total{$_} $_" } sort keys %total;

# From here on, no background process syncs what a client has left behind.
configure('qlog.checkpoint_timeout = 1h', 'qlog.log_flush_interval = 1min', 'qlog.retention_naptime = 1d', 'qlog.reclaim_naptime = 1d');
$node->restart;

# A message that has failed once takes the machine down with each retry (doc/internals/protocol.md, A2).
foreach my $replication (qw(wal none))
{
	$node->sql(qq{
		select queue_create('poison', '{"replication": "$replication", "retry_limit": 2, "retry_delay": "0", "lease": "1 h"}'), queue_push('poison', '[0]');
		select queue_nack(lease_id) from queue_pop('poison')});
	foreach my $attempt (2, 3)
	{
		is($node->sql(q{select attempt from queue_pop('poison')}), $attempt, "replication $replication: attempt $attempt");
		cut_power();
		$node->sql(q{select queue_renew(lease_id, '1 ms') from qlog_leases where queue = 'poison'});
		$node->poll_sql(q{select count(*) = 0 from qlog_leases where queue = 'poison'});
	}
	$node->poll_sql(q{select dead + ready > 0 from qlog_stat_queues where queue = 'poison'});
	is($node->sql(q{select attempts from qlog_dead_letters}), 3, "replication $replication: it is a dead letter");
	$node->sql(q{select queue_drop('poison')});
}

# The control. The server starts from synced files and takes no checkpoint, so that it can still start after the cut.
$node->stop;
configure('fsync = off');
$node->start;
$node->poll_sql('select count(*) > 0 from qlog_stat_queues');
configure();
my @wrong = round($rounds + 1, 0);
cmp_ok(scalar @wrong, '>', 0, 'with fsync = off, acknowledged commits are lost');
diag 'fsync = off: ' . @wrong . ' messages are not as acknowledged';
$node->stop('immediate');

done_testing();
