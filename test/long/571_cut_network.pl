# Cuts the network between a primary, its synchronous standby, and the host of the workers and producers, so that packets vanish silently.
# Each acknowledged push has its row exactly once, nothing is acknowledged that the standby lacks, the workers go on without a restart,
# and both servers end alike. The workers and the servers' TCP have their default settings.
#
# QLOG_SEED sets the jobs and the order of the cuts, QLOG_ROUNDS how often each comes, and QLOG_CASES selects them by a regular expression.
# Needs: iproute2 python3-psycopg
# Needs from npm: pg@8
# Needs root

use strict;
use warnings;

use QlogNetwork qw(a b clients);

use IPC::Run ();
use List::Util qw(shuffle);
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $seed = $ENV{QLOG_SEED} // int rand 1e6;
my $inputs = $ENV{TEST_INPUTS};
my @kinds = qw(node threads asyncio);
my @queues = ('shared', map { ($_, "${_}_batch") } @kinds);
my (@workers, @producers);

END { local $?; $_->kill_kill(grace => 1) foreach @workers, @producers; }

my $home = PostgreSQL::Test::Utils::tempdir;
my ($primary, $standby) = my @servers = map { QlogNode->new($_) } qw(a b);
my ($last_id, $last_held_id) = (0, 0);

# ------------------------------------------------------------------------------------------------
# Servers
# ------------------------------------------------------------------------------------------------

sub conninfo { return 'host=' . QlogNetwork::address($_[0]->name) . ' port=' . $_[0]->port }

sub start_on_host
{
	my ($node) = @_;
	my $run = \&PostgreSQL::Test::Utils::system_log;
	no warnings 'redefine';    ## no critic (ProhibitNoWarnings)
	local *PostgreSQL::Test::Utils::system_log = sub { $run->(QlogNetwork::on($node->name), @_) };

	return $node->start;
}

sub wait_for_standby { return $primary->poll_sql("select count(*) = 1 from pg_stat_replication where sync_state = 'sync' and state = 'streaming'") }

sub require_standby
{
	my ($names) = @_;

	$primary->sql("alter system set synchronous_standby_names = '$names'; select pg_reload_conf()");
	wait_for_standby() if $names;
	return $primary->sql('checkpoint');    # the checkpointer publishes the setting
}

sub join_standby
{
	$standby->append_conf('postgresql.conf', 'port = ' . $standby->port . "\nprimary_conninfo = '" . conninfo($primary) . "'");
	$standby->set_standby_mode;
	start_on_host($standby);
	return require_standby('*');
}

sub promote_standby
{
	($primary, $standby) = ($standby, $primary);
	$primary->promote;
	return require_standby('');
}

# The old primary has run all the time. It is stopped before anybody can reach it again.
sub rewind_old_primary
{
	$standby->kill9_everything;
	QlogNetwork::heal();
	command_ok([ QlogNetwork::on($standby->name), 'pg_rewind', '-D', $standby->data_dir, '--source-server', conninfo($primary) ], 'the old primary is rewound');
	return join_standby();
}

# ------------------------------------------------------------------------------------------------
# Clients
# ------------------------------------------------------------------------------------------------

sub start_client
{
	my ($name, @command) = @_;

	return IPC::Run::start([ QlogNetwork::on('clients'), @command ], '<', '/dev/null', '>>', $servers[0]->logfile =~ s/a\.log$/$name.log/r, '2>&1');
}

sub start_worker
{
	my ($kind) = @_;
	my @program = $kind eq 'node' ? ('node', "$home/worker.mjs") : ('python3', "$home/worker.py");
	local $ENV{PGAPPNAME} = $kind;

	return start_client($kind, @program, $kind, "$home/ended", map { QlogNetwork::address($_->name) . ':' . $_->port } @servers);
}

# A producer connects as the manual says.
sub start_producer
{
	my ($mode) = @_;
	my ($options) = slurp_file("$inputs/doc/operations/replication.md") =~ /^host=a,b (.*)$/m or die 'the page lacks the connection string';

	$last_id += 100_000;
	return start_client('producers', 'python3', "$home/producer.py", $mode, $seed, $last_id, "$home/$mode", join(',', @queues),
		map { conninfo($_) . " $options" } @servers);
}

# The jobs whose pushes were acknowledged, as a table in SQL.
sub acknowledged
{
	my @journals = @_ ? @_ : qw(twin bare);

	return "json_populate_recordset(null::job, '[" . join(',', map { slurp_file("$home/$_") =~ /^(.*)\n/mg } @journals) . "]')";
}

sub pushes { return scalar(() = slurp_file("$home/$_[0]") =~ /\n/g) }

# Waits until both producers have pushed, and each worker has committed jobs of its own queue.
sub wait_for_work
{
	my %goal = map { $_ => pushes($_) + 20 + int rand 20 } qw(bare twin);
	my $turn = $primary->sql('select coalesce(max(turn), 0) from done');

	$primary->wait_until(sub { pushes('twin') >= $goal{twin} && pushes('bare') >= $goal{bare} }, 'the producers');
	return $primary->poll_sql("select string_agg(distinct worker, ' ') from done where turn > $turn", join ' ', sort @kinds);
}

sub push_held
{
	my ($pause, @names) = @_;
	my $rows = join ',', map { sprintf "(%d, '%s_fragile', 'row', $pause)", --$last_held_id, $_ } @names;

	return $primary->sql("with new as (insert into job (id, queue, kind, pause) values $rows returning *) select queue_push(queue, to_json(new)) from new");
}

# Brings each worker into the middle of three jobs. One waits in its INSERT and one in its COMMIT, until the returned session lets go of its lock.
# The third pauses after its INSERT. The server has nothing to send to that one, so it never learns that the connection is gone.
sub hold_jobs
{
	my $gate = QlogWire->to($primary);

	$gate->query('select pg_advisory_lock(0)');
	push_held(0, map { ($_, $_) } @kinds);
	$primary->poll_sql("select count(*) from pg_locks where locktype = 'advisory' and not granted", 2 * @kinds);
	push_held(3000, @kinds);

	# On a slow machine, a pause may be over before it is seen.
	$primary->poll_sql("select count(*) + (select count(*) from done where id < $last_held_id + ${\ scalar @kinds}) >= ${\ scalar @kinds}
						from pg_stat_activity where state = 'idle in transaction' and state_change < now() - interval '300 ms'");
	return $gate;
}

sub wait_until_clients_give_up
{
	my @open;

	eval { $primary->wait_until(sub { !(@open = QlogNetwork::connections('clients', $primary->name)) }) }
	  or die "the clients have not given up these connections:\n", @open, $@;
	return;
}

# ------------------------------------------------------------------------------------------------
# Checks
# ------------------------------------------------------------------------------------------------

# On a standby that is cut off, so that nothing moves.
sub standby_has_all_ok
{
	my ($event) = @_;
	my $waiting = "select (payload->>'id')::int from qlog_messages where queue <> 'probe'";

	$standby->poll_sql('select count(*) = 0 from pg_stat_wal_receiver where status = $$streaming$$');
	is($standby->sql('select id from ' . acknowledged() . " where kind <> 'plain' except select id from done except $waiting"),
		'', "$event: the standby has each acknowledged job, or its row");
	return is($standby->sql("select id from done intersect $waiting"), '', "$event: and no row without its ack");
}

sub twin_ok
{
	my ($event) = @_;
	my $jobs = '(select * from ' . acknowledged() . ' union all select * from job where id < 0) jobs';
	my %ended = map { $_ => 1 } split ' ', slurp_file("$home/ended");
	my $ids = "select string_agg(id::text, ' ' order by id) from";

	is($primary->sql("$ids job where id > 0"), $primary->sql("$ids " . acknowledged('twin')), "$event: the twin table has the acknowledged pushes");
	is( $primary->sql("select id, queue, kind, count(turn) from $jobs full join done using (id) group by 1, 2, 3
					   having count(turn) is distinct from (kind not in ('plain', 'reject'))::int"),
		'', "$event: each job has its row exactly once");
	is($primary->sql("$ids (select (payload->>'id')::int from qlog_dead_letters) dead (id)"), $primary->sql("$ids $jobs where kind = 'reject'"),
		"$event: each rejected job is one dead letter");
	is(join(' ', grep { !$ended{$_} } split ' ', $primary->sql("$ids $jobs where kind <> 'reject'")), '', "$event: all others have run to their end");
	return is( $primary->sql("select * from (select id, queue, key, lag(id) over (partition by queue, key order by turn) as earlier
											 from $jobs join done using (id) where key is not null) turns where earlier > id"),
		'', "$event: the rows of each key are in order");
}

sub servers_agree_ok
{
	my ($event) = @_;
	my $state = q{select queue, partition, position, message_id, state, attempt, payload, dedup_id, last_error from qlog_messages order by 1, 2, 3, 4;
		select * from queue_definitions(); select * from job order by id; select * from done order by turn; select * from qlog_verify(deep => true)};

	# A standby that shows this row also shows the queue work before it.
	$primary->sql("begin; create table marker (); select queue_push('probe', '0', delay => '1 d'); drop table marker; commit");
	$primary->wait_for_catchup($standby);
	is($standby->sql($state), $primary->sql($state), "$event: the standby equals the primary");
	return is($primary->sql('select count(*) from qlog_verify(deep => true)'), 0, "$event: the files are sound");
}

# ------------------------------------------------------------------------------------------------
# The cuts
# ------------------------------------------------------------------------------------------------

# The held jobs go on behind the cut. Some commit unheard, and the others leave a transaction with a lock that their retries need.
sub cut_clients
{
	my ($cut, $is_long) = @_;
	my $gate = hold_jobs();

	$cut->();
	$gate->query('select pg_advisory_unlock(0)');
	$is_long ? wait_until_clients_give_up() : $primary->poll_sql("select count(*) = 0 from qlog_leases where queue <> 'probe'");
	return QlogNetwork::heal();
}

# Sends each kind of commit that must wait for the standby, once that is cut off. Returns the sessions by name.
sub cut_standby
{
	my ($event) = @_;
	my @leases = map { $primary->sql("select queue_push('probe', '0'); select lease_id from queue_pop('probe')") =~ /(\d+)$/ } 1 .. 3;
	my $push = "select queue_push('probe', '0', dedup_id => '$last_id', delay => '1 d')";
	my %statements = (
		'a push' => $push,
		'the same push' => $push,
		'an ack' => "select queue_ack($leases[0])",
		'a reject' => "select queue_reject($leases[1])",
		'a nack' => "select queue_nack($leases[2], retry_after => '1 d')");
	my %sessions = map { $_ => QlogWire->to($primary) } keys %statements;
	my $both_wait = "select count(*) = 2 from pg_stat_activity where application_name ~ '^producer' and state = 'active' and query_start < now() - interval '1 s'";

	QlogNetwork::cut($primary->name, $standby->name);
	$sessions{$_}->send_query($statements{$_}) foreach sort keys %sessions;
	$primary->poll_sql($both_wait);
	my $pushes = pushes('twin') + pushes('bare');

	# That commits the producers' pushes on the primary alone, so their repetitions find duplicates.
	$primary->sql("select pg_terminate_backend(pid, 60000) from pg_stat_activity where application_name ~ '^producer'");
	$primary->poll_sql($both_wait);
	$primary->poll_sql('select count(*) = 0 from pg_stat_replication');
	standby_has_all_ok($event);
	is(pushes('twin') + pushes('bare'), $pushes, "$event: no push of a producer is acknowledged, even if it is repeated");
	ok($sessions{$_}->busy, "$event: $_ waits") foreach sort keys %sessions;
	return \%sessions;
}

my %cuts = (
	'the clients, until their leases end' => sub { cut_clients(sub { QlogNetwork::cut('clients', $primary->name) }, 0) },
	'the clients, until they give up' => sub { cut_clients(sub { QlogNetwork::cut('clients', $primary->name) }, 1) },
	'the replies to the clients' => sub { cut_clients(sub { QlogNetwork::lose($primary->name, 'clients') }, 1) },
	'the standby' => sub {
		my ($event) = @_;
		my $sessions = cut_standby($event);

		QlogNetwork::heal();
		is($sessions->{$_}->result->{error}, undef, "$event: $_ then succeeds") foreach sort keys %$sessions;
		wait_for_standby();
	},
	'the primary' => sub {
		my ($event) = @_;
		my $gate = hold_jobs();

		QlogNetwork::cut($primary->name, 'clients', $standby->name);
		$gate->query('select pg_advisory_unlock(0)');
		standby_has_all_ok($event);
		promote_standby();
		wait_for_work();
		rewind_old_primary();
	},

	# For a while there are two primaries, and the clients' commits wait on the old one.
	'the standby, and then the primary' => sub {
		my ($event) = @_;
		my $sessions = cut_standby($event);

		promote_standby();
		QlogNetwork::cut($standby->name, 'clients');
		wait_for_work();
		ok($sessions->{$_}->busy, "$event: $_ still waits on the old primary") foreach sort keys %$sessions;
		rewind_old_primary();
		$primary->sql("select queue_ack(lease_id) from qlog_leases where queue = 'probe'");
	});

# ------------------------------------------------------------------------------------------------
# The run
# ------------------------------------------------------------------------------------------------

$primary->init(allows_streaming => 1);
$primary->append_conf('pg_hba.conf', "host all,replication all 10.0.0.0/16 trust");
$primary->append_conf('postgresql.conf', join "\n", "listen_addresses = '*'", 'max_connections = 300', 'shared_buffers = 16MB', 'log_statement = none',
	'wal_keep_size = 256MB', 'wal_sender_timeout = 10s', 'wal_receiver_timeout = 10s');
start_on_host($primary);

# A job locks its id, as a real one locks the rows that it changes. The jobs of hold_jobs have negative ids, and wait for the lock 0.
$primary->sql(q{
	create extension qlog;
	create table job (id int primary key, queue text, key text, kind text, pause int);
	create table done (id int, turn serial, worker text default current_setting('application_name'));
	create function lock_id() returns trigger language plpgsql as 'begin perform pg_advisory_xact_lock(new.id); return new; end';
	create function hold() returns trigger language plpgsql as
		'begin perform pg_advisory_xact_lock_shared(0) from job where id = new.id and pause = 0; return new; end';
	create trigger lock_id before insert on done for each row execute function lock_id();
	create trigger in_insert after insert on done for each row when (new.id < 0 and new.id % 2 = 0) execute function hold();
	create constraint trigger in_commit after insert on done initially deferred for each row when (new.id % 2 = -1) execute function hold();
	select queue_create('probe', '{"lease": "1 h"}')});
$primary->sql(qq{select queue_create('$_', '{"lease": "2 s", "retry_limit": -1, "retry_delay": "10 ms", "retry_delay_max": "50 ms", "dedup_window": "1 h"}')})
  foreach @queues, map { "${_}_fragile" } @kinds;
$primary->backup('base');
$standby->init_from_backup($primary, 'base');
join_standby();

system_or_bail('sh', '-ec', "cd '$home'; mkdir node_modules; cp -r '$inputs/doc/clients/node' node_modules/qlog-pg; cp '$inputs'/test/clients/twin/* .; touch twin bare");
local @ENV{qw(PGUSER PGDATABASE PYTHONPATH PYTHONDONTWRITEBYTECODE)} = ($primary->sql('select current_user'), 'postgres', "$inputs/doc/clients/python", 1);

diag "seed $seed";
srand $seed;
@workers = map { start_worker($_) } @kinds;
foreach my $cut (shuffle map { grep { /${\ ($ENV{QLOG_CASES} || '.')}/ } sort keys %cuts } 1 .. $ENV{QLOG_ROUNDS} // 1)
{
	my $event = "a cut of $cut";

	note $event;
	@producers = map { start_producer($_) } qw(twin bare);
	wait_for_work();
	$cuts{$cut}->($event);
	wait_for_work();
	$_->signal('TERM') foreach @producers;
	ok($_->finish, "$event: a producer ends with all its pushes acknowledged") foreach splice @producers;
	$primary->poll_sql("select queue, payload, state from qlog_messages where queue <> 'probe' and state <> 'dead'", '');
	$primary->poll_sql("select application_name, query from pg_stat_activity where state ~ '^idle in transaction'", '');
	twin_ok($event);
	servers_agree_ok($event);
}
diag pushes('twin') + pushes('bare'), ' acknowledged pushes, ', $primary->sql('select count(*) from done'), ' rows';

$_->signal('TERM') foreach @workers;
ok($_->finish, 'a worker has run all the time, and stops cleanly') foreach splice @workers;
$_->stop foreach $primary, $standby;

done_testing();
