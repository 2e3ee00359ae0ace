# QlogNode: a PostgreSQL server with qlog preloaded, for the TAP tests.
#
# It is PostgreSQL::Test::Cluster with three changes. A new cluster keeps fsync on and preloads
# qlog. It can be killed as a power cut would: postmaster and children in one moment, nobody left
# to write anything. And it starts again although the dead postmaster may stay a zombie: in a
# sandbox process 1 may reap late, and PostgreSQL takes a zombie named in a lock file for a server.
#
#   my $node = QlogNode->started('main', conf => ["qlog.segment_size = '1MB'"]);
#   $node->sql("select queue_create('q')");
#   $node->kill9_everything;
#   $node->start;
#
# Times out rather than hangs: every wait ends after $PostgreSQL::Test::Utils::timeout_default.

package QlogNode;

use strict;
use warnings;

use parent -norequire, 'PostgreSQL::Test::Cluster';

use Carp;
use IPC::Run ();
use PostgreSQL::Test::Cluster;
use PostgreSQL::Test::Utils;
use QlogScript;
use Test::More;
use Time::HiRes qw(usleep time);

# Unless this is set, the modules of PostgreSQL 18 install a handler. The end of any child would then interrupt a read, a write or a wait.
$SIG{CHLD} = 'DEFAULT';

# ------------------------------------------------------------------------------------------------
# Making and starting
# ------------------------------------------------------------------------------------------------

# QlogNode->started(NAME, conf => [LINES], init => {OPTIONS}, extension => 0): a running server
# with the extension created in database postgres. init goes to PostgreSQL::Test::Cluster::init.
sub started
{
	my ($class, $name, %params) = @_;
	my $node = $class->new($name);

	$node->init(%{ $params{init} || {} });
	$node->append_conf('postgresql.conf', "$_\n") foreach @{ $params{conf} || [] };
	$node->start;
	$node->sql('create extension qlog')
	  unless defined $params{extension} && !$params{extension};
	return $node;
}

# Queues need UTF8, whatever the locale of the test run.
my @UTF8 = ('--encoding=UTF8', '--locale=C.UTF-8');
my $clusters = 0;

# Most of the CPU time of a start goes into clearing shared memory. The tests of sizes and of the manual need the default amount.
my $default_memory = $0 =~ m{/(?:limits|long|docs)/};

# Call this first in a test that calls job_upkeep itself, or looks at what upkeep would change. Its servers then run no handlers either.
my $has_upkeep = 1;
sub without_upkeep { return $has_upkeep = 0 }

# Stands in for initdb, which takes a second of CPU. The tests of one run share the templates, and the first to finish one wins.
# Each cluster of a test comes from another template, so that it has a system identifier of its own.
sub _copy_template
{
	my ($run, $data_dir) = @_;
	my $template = "$ENV{TEST_INPUTS}/../template" . ++$clusters;

	if (!-d $template)
	{
		$run->('initdb', '-D', "$template.$$", '-A', 'trust', '-N', @UTF8);
		rename "$template.$$", $template;
	}
	return $run->('cp', '-R', '--preserve=mode', "$template/.", "$data_dir/");
}

# As in the base class, and qlog is preloaded, fsync is on, a crash of one backend restarts the
# server as it does in production, and tests run on a disk that is nearly full.
sub init
{
	my ($self, %params) = @_;

	my $may_copy = !$params{extra} && !$self->{_install_path};
	my $run = \&PostgreSQL::Test::Utils::system_or_bail;
	no warnings 'redefine';
	local *PostgreSQL::Test::Utils::system_or_bail = sub { $may_copy && $_[0] eq 'initdb' ? _copy_template($run, $self->data_dir) : $run->(@_) };

	$params{extra} = [ @UTF8, @{ $params{extra} || [] } ];
	$self->SUPER::init(%params);
	$self->append_conf(
		'postgresql.conf', qq{
shared_preload_libraries = 'qlog'
qlog.disk_high_pct = 100
qlog.disk_reserve = 1MB
fsync = on
restart_after_crash = on
max_prepared_transactions = 10
qlog.retention_naptime = '1d'
qlog.history_interval = '1d'
});

	$self->append_conf('postgresql.conf', "qlog.state_memory = 64MB\nqlog.dedup_memory = 8MB\n") unless $default_memory;
	$self->append_conf('postgresql.conf', "qlog.max_handler_workers = 0\n") unless $has_upkeep;

	# QLOG_SLEEP=1 runs any test with partitions that sleep as soon as they can.
	$self->append_conf('postgresql.conf', "qlog.debug_sleep = always\nqlog.checkpoint_timeout = 10ms\n")
	  if $ENV{QLOG_SLEEP};

	# LAYOUT of test/run; not in tests that have called plain_layout()
	my $layout = $ENV{QLOG_LAYOUT} || '';
	$self->append_conf('postgresql.conf', "qlog.shards = 3\n") if $layout eq 'shared';
	$self->append_conf('postgresql.conf', "qlog.directory_layout = hierarchical\n")
	  if $layout eq 'hierarchical';
	return;
}

# Starts and returns a standby, for which every later commit of this server waits.
sub synchronous_standby
{
	my ($self, $name) = @_;
	my $standby = QlogNode->new($name);

	$self->backup('base');
	$standby->init_from_backup($self, 'base', has_streaming => 1);
	$standby->start;
	$self->sql("alter system set synchronous_standby_names = '*'");
	$self->reload;
	$self->poll_sql("select count(*) = 1 from pg_stat_replication where sync_state = 'sync'");
	$self->sql('checkpoint');    # the checkpointer publishes the setting
	return $standby;
}

# This test's servers have a log for each queue, in flat directories, whatever LAYOUT says.
sub plain_layout
{
	delete $ENV{QLOG_LAYOUT};
	return;
}

# This test's servers have as much shared memory as qlog takes by default.
sub default_memory
{
	$default_memory = 1;
	return;
}

# From its next start on, this server has the default wal_level and qlog's default settings. Returns the server.
# What stays: the layout, the patience of qlog.recovery_wait, and qlog.disk_high_pct, because tests run on a disk that is nearly full.
sub reset_settings
{
	my ($self) = @_;
	my $file = $self->data_dir . '/postgresql.conf';
	my $conf = slurp_file($file);

	return $self if $ENV{QLOG_SLEEP};
	$conf =~ s/^qlog\.(?!shards|directory_layout|recovery_wait|disk_high_pct).*\n//mg;
	$conf =~ s/^(?:wal_level = minimal|max_wal_senders = 0)\n//mg;
	truncate $file, 0 or die "$file: $!";
	append_to_file($file, $conf);
	return $self;
}

# As in the base class, and lock files that name a process which is gone or a zombie are removed
# first. QLOG_DEFAULTS=1 overrules the settings of the test.
sub start
{
	my ($self, %params) = @_;

	$self->reset_settings if $ENV{QLOG_DEFAULTS};
	$self->_remove_stale_locks;
	return $self->SUPER::start(%params);
}

# Stopped processes would not see the shutdown.
sub teardown_node
{
	my ($self, @args) = @_;

	$self->thaw;
	return $self->SUPER::teardown_node(@args);
}

# ------------------------------------------------------------------------------------------------
# SQL
# ------------------------------------------------------------------------------------------------

# Runs SQL in database postgres and returns the output; dies when a statement fails.
sub sql
{
	my ($self, $sql, %params) = @_;

	return $self->safe_psql('postgres', $sql, %params);
}

# As in the base class, but plain SQL needs no psql.
sub safe_psql
{
	my ($self, $database, $sql, %params) = @_;
	my ($status, $out, $failed) = %params ? () : QlogScript::run($self, $database, $sql);

	return $self->SUPER::safe_psql($database, $sql, %params) unless defined $status;
	return $out unless $failed;

	my $fields = $failed->{fields} || { S => 'error', M => 'server closed the connection unexpectedly' };
	my %label = (M => $fields->{S}, D => 'DETAIL', H => 'HINT', W => 'CONTEXT');
	my $report = join "\n", map { "$label{$_}:  $fields->{$_}" } grep { defined $fields->{$_} } qw(M D H W);
	croak $status == 2 ? 'connection error' : 'error running SQL', ": '$report'\nwith sql '$sql'";
}

# A psql that is not let in may end before it has read its input, of which IPC::Run dies. A short input is written at once, so none of it has run.
sub psql
{
	my ($self, $database, $sql, @params) = @_;

	for (my $tries = 1;; $tries++)
	{
		my $list = wantarray;
		my @result = eval { $list ? $self->SUPER::psql($database, $sql, @params) : scalar $self->SUPER::psql($database, $sql, @params) };

		return $list ? @result : $result[0] unless $@;
		die $@ if $@ !~ /^ack Broken pipe/ || length $sql > 4096 || $tries == 100;
	}
}

# Runs SQL that must fail and returns the SQLSTATE of the error, or undef when it did not fail.
sub sqlstate
{
	my ($self, $sql) = @_;
	my ($status, undef, $failed) = QlogScript::run($self, 'postgres', $sql);

	return $status == 3 ? $failed->{error} : undef if defined $status;
	my ($rc, $out, $err) =
	  $self->psql('postgres', "\\set VERBOSITY sqlstate\n$sql", on_error_stop => 1);

	return $err =~ /ERROR:\s+([0-9A-Z]{5})/ ? $1 : undef;
}

# Lets queues retry without waiting, three times unless they have a retry_limit of their own. Creates those that are missing.
# The SQL tests have the same procedure, in sql/install.sql.
sub retry_at_once
{
	my ($self, @queues) = @_;
	my $names = 'array[' . join(', ', map { "'$_'" } @queues) . ']';

	$self->sql(qq{
		select queue_create(name) from unnest($names) name where name not in (select queue from qlog_queues);
		select queue_set(name, 'retry_delay', '0') from unnest($names) name;
		select queue_set(queue, 'retry_limit', '3') from qlog_queues where queue = any ($names) and options->'retry_limit' = '12'});
	return $self;
}

# Waits until SQL gives the expected output (default 't').
sub poll_sql
{
	my ($self, $sql, $expected) = @_;
	my $end = time() + $PostgreSQL::Test::Utils::timeout_default;
	my $out;
	my $pause = 0.02;

	until (defined($out = eval { $self->safe_psql('postgres', $sql) }) && $out eq ($expected // 't'))
	{
		croak "gave up waiting for: $sql\n", $out // $@ if time() > $end;
		select undef, undef, undef, $pause;
		$pause *= 2 if $pause < 0.1;
	}
	return 1;
}

# advance_clock(INTERVAL): moves qlog's clocks forward, until the next start. PostgreSQL's now() stays true. Needs a debug build.
sub advance_clock
{
	my ($self, $interval) = @_;

	$self->sql(qq{create function pg_temp.advance(int8) returns void strict language c as 'qlog', 'qlog_debug_advance_clock';
		select pg_temp.advance((extract(epoch from interval '$interval') * 1e6)::int8)});
	return $self;
}

# run_duty(NAME): returns when that duty of qlog_stat_workers has done all that is due by qlog's clock. Needs a debug build.
sub run_duty
{
	my ($self, $name) = @_;
	my $has_run = $self->sql(qq{set statement_timeout = '$PostgreSQL::Test::Utils::timeout_default s';
		create function pg_temp.run(text) returns bool strict language c as 'qlog', 'qlog_debug_run_duty';
		select pg_temp.run('$name')});

	croak "there is no duty $name" if $has_run ne 't';
	return $self;
}

# The holds of the state lock since the previous call or the start of the server: a hash for each calling function, the one with
# most steps first. Needs a debug build.
sub lock_holds
{
	my ($self) = @_;
	my @columns = qw(caller holds slow_holds steps cpu_us faults);
	my $rows = $self->sql($self->meter_function . 'select * from pg_temp.holds() order by steps desc');

	return map { my %row; @row{@columns} = split /\|/; \%row } split /\n/, $rows;
}

# The SQL that declares pg_temp.holds(), for a session that reads the meter itself.
sub meter_function
{
	return q{create function pg_temp.holds(out caller text, out holds int8, out slow_holds int8, out steps int8, out cpu_us int8,
		out faults int8) returns setof record language c as 'qlog', 'qlog_debug_holds';};
}

# As in the base class, but it always asks this server. That of PostgreSQL 19 would connect to the standby, which may accept no connection.
sub wait_for_catchup
{
	my ($self, $standby, @more) = @_;

	return $self->SUPER::wait_for_catchup(ref $standby ? $standby->name : $standby, @more);
}

# Waits until a backend waits in the named wait event.
sub poll_wait_event
{
	my ($self, $event) = @_;

	return $self->poll_sql(
		"select count(*) > 0 from pg_stat_activity where wait_event = '$event'");
}

# Kills one process of the server, and waits until the restart that follows has begun. Until then a query may still reach the old processes.
sub crash_process
{
	my ($self, $pid) = @_;
	my $mark = -s $self->logfile;

	kill 'KILL', $pid;
	return $self->wait_until(sub { $self->log_contains('all server processes terminated; reinitializing', $mark) }, 'the restart after a crash');
}

# settled(BOUND, CODE): repeats a measurement of an idle server, up to five times, until it is at most BOUND. Returns the last one.
# On a busy machine a process may still be finishing earlier work at first; one that never rests shows every time.
sub settled
{
	my ($self, $bound, $code) = @_;
	my $figure;

	foreach (1 .. 5)
	{
		$figure = $code->();
		last if $figure <= $bound;
	}
	return $figure;
}

# wait_until(CODE, WHAT): waits until CODE returns true; dies when the time is over.
sub wait_until
{
	my ($self, $code, $what) = @_;
	my $end = time() + $PostgreSQL::Test::Utils::timeout_default;

	until ($code->())
	{
		croak 'gave up waiting for ' . ($what || 'a condition') if time() > $end;
		usleep(50_000);
	}
	return 1;
}

# ------------------------------------------------------------------------------------------------
# Processes
# ------------------------------------------------------------------------------------------------

# The fields of /proc/PID/stat after the command: state, parent, ... Empty when there is none.
sub _stat
{
	my ($pid) = @_;
	open(my $file, '<', "/proc/$pid/stat") or return;
	my $line = <$file>;
	close $file;
	return unless defined $line && $line =~ /^\d+ \(.*\) (.*)$/s;
	return split ' ', $1;
}

# Whether a process exists and is no zombie.
sub process_alive
{
	my ($pid) = @_;
	my ($state) = _stat($pid);

	return defined $state && $state !~ /^[ZX]/;
}

# The process and its descendants, parents first.
sub process_tree
{
	my ($root) = @_;
	my (%children, @tree);

	foreach my $pid (map { m{(\d+)} } glob '/proc/[0-9]*')
	{
		my ($state, $parent) = _stat($pid);
		push @{ $children{$parent} }, $pid if defined $parent;
	}
	my @todo = ($root);
	while (defined(my $pid = shift @todo))
	{
		push @tree, $pid;
		push @todo, @{ $children{$pid} || [] };
	}
	return @tree;
}

# The pid of the postmaster, from its pid file.
sub postmaster_pid
{
	my ($self) = @_;
	my $file = $self->data_dir . '/postmaster.pid';

	return unless -e $file;
	my ($pid) = slurp_file($file) =~ /^(\d+)/;
	return $pid;
}

# pids_named(PATTERN): processes of this server whose title matches, such as qr/walwriter/. The
# title is what ps shows, "postgres: main: walwriter".
sub pids_named
{
	my ($self, $pattern) = @_;
	my @found;

	foreach my $pid (process_tree($self->postmaster_pid))
	{
		open(my $file, '<', "/proc/$pid/cmdline") or next;
		local $/;
		my $title = <$file>;
		close $file;
		push @found, $pid if defined $title && $title =~ $pattern;
	}
	return @found;
}

# freeze(NAME): stops the processes with that title (SIGSTOP), so that they write nothing more; the
# WAL writer, for example, would otherwise flush what a test wants lost. Each is stopped where it waits for work: elsewhere it could
# hold a lock that everybody needs, and the server would stand. Returns their pids.
sub freeze
{
	my ($self, $name) = @_;
	my @pids;

	$self->wait_until(sub { @pids = $self->pids_named(qr/postgres:.*\Q$name\E/) }, "a process named $name");
	foreach my $pid (@pids)
	{
		$self->wait_until(
			sub {
				kill 'STOP', $pid;
				$self->wait_until(sub { ((_stat($pid))[0] // 'X') =~ /^[TZX]/ }, "$name to stop");
				return 1 if _waits_for_work($pid);
				kill 'CONT', $pid;
				return 0;
			},
			"$name to wait for work");
	}
	push @{ $self->{_frozen} }, @pids;
	return @pids;
}

# The pids of both guards, which start some time after the server.
sub guards
{
	my ($self) = @_;
	my @pids;

	$self->wait_until(sub { (@pids = $self->pids_named(qr/postgres:.*qlog guard/)) == 2 }, 'both guards');
	return @pids;
}

# Waits until a guard is on duty, so that a commit in the WAL does not sync the logs too. Meanwhile it pushes to a queue, which must travel.
sub await_guard
{
	my ($self, $queue) = @_;

	return $self->wait_until(
		sub {
			$self->sql("select queue_push('$queue', '0')");
			return $self->sql(q{select count(*) from qlog_stat_workers where state = 'on guard'});
		},
		'a guard');
}

# Freezes both guards between two terms, so that each joint commit is its own guard. A guard that runs may begin a term at any time.
sub freeze_idle_guards
{
	my ($self) = @_;
	my $idle = q{select count(*) = 0 from qlog_stat_workers where state = 'on guard'};
	my @pids = $self->guards;

	return $self->wait_until(
		sub {
			kill 'CONT', @pids;
			$self->poll_sql($idle);
			$self->freeze('qlog guard');
			return $self->sql($idle) eq 't';
		},
		'idle guards');
}

# Is the stopped process in epoll_wait or epoll_pwait, in which latches are waited for?  Where that cannot be read it is taken for granted.
sub _waits_for_work
{
	my ($pid) = @_;
	my $call = '';

	if (open(my $file, '<', "/proc/$pid/syscall"))
	{
		$call = readline($file) // '';
		close $file;
	}
	return $call !~ /^\S/ || $call =~ /^(?:232|281|22) / ? 1 : 0;
}

# Lets all frozen processes go on.
sub thaw
{
	my ($self) = @_;

	kill 'CONT', grep { process_alive($_) } @{ $self->{_frozen} || [] };
	$self->{_frozen} = [];
	return;
}

# Kills the postmaster and all its descendants in one moment. The postmaster is stopped first, so
# that it starts no new child meanwhile and sees none die. Returns when all are dead, zombies
# counting as dead; start() brings the server back.
sub kill9_everything
{
	my ($self) = @_;
	my $postmaster = $self->postmaster_pid or croak 'the server does not run';

	kill 'STOP', $postmaster;
	$self->wait_until(sub { (_stat($postmaster))[0] =~ /^[TZX]/ }, 'the postmaster to stop');
	my @pids = process_tree($postmaster);
	note 'killing ' . scalar(@pids) . ' processes of ' . $self->name;

	# A child that ran between two of the kills would notice the postmaster's death and log its rollback.
	kill 'STOP', @pids;
	kill 'KILL', reverse @pids;
	$self->wait_until(sub { !grep { process_alive($_) } @pids }, 'the killed to die');
	$self->{_frozen} = [];
	$self->{_pid} = undef;
	$self->_remove_stale_locks;
	return;
}

# Removes postmaster.pid and the socket's lock file when the process they name is dead.
sub _remove_stale_locks
{
	my ($self) = @_;
	my $socket = $self->host . '/.s.PGSQL.' . $self->port;

	foreach my $lock ($self->data_dir . '/postmaster.pid', "$socket.lock")
	{
		next unless -e $lock;
		my ($pid) = slurp_file($lock) =~ /^(\d+)/;
		next if defined $pid && process_alive($pid);
		unlink $lock;
	}
	unlink $socket unless -e "$socket.lock";
	return;
}

# ------------------------------------------------------------------------------------------------
# Files
# ------------------------------------------------------------------------------------------------

# The directory of qlog's data.
sub qlog_dir
{
	my ($self) = @_;

	return $self->data_dir . '/qlog';
}

# The directory of a log, by its id.
sub log_dir
{
	my ($self, $id) = @_;
	my $levels = ($ENV{QLOG_LAYOUT} || '') eq 'hierarchical' ? sprintf('%02d/%04d/', $id / 100_000_000, $id / 10_000 % 10_000) : '';

	return $self->qlog_dir . "/qlog/${levels}q$id";
}

# qlog_dump(ARGS): runs the program that is first in PATH, on the data directory of qlog unless a path is
# given, and returns exit code, output, error output.
sub qlog_dump
{
	my ($self, @args) = @_;
	my ($out, $err);

	push @args, $self->qlog_dir unless grep { m{/} } @args;
	IPC::Run::run([ 'qlog_dump', @args ], '<', \undef, '>', \$out, '2>', \$err);
	return ($? >> 8, $out, $err);
}

# ------------------------------------------------------------------------------------------------
# Stopping, faults, damage
# ------------------------------------------------------------------------------------------------

# Starts a session that runs SQL and stops at the point; returns its handle when it has reached it.
sub stop_at
{
	my ($self, $point, $sql) = @_;
	my ($out, $err) = ('', '');
	my $mark = -s $self->logfile;
	my $handle = IPC::Run::start(
		[ 'psql', '-XAtq', '-d', $self->connstr('postgres'), '-c', "set qlog.debug_stop = '$point'", '-c', $sql ],
		'<', \undef, '>', \$out, '2>', \$err);

	$self->wait_until(sub { $self->log_contains("stopped at \"$point\"", $mark) }, "a session to reach $point");
	return $handle;
}

# From now on files of the whole server fail like this ('' = they do not).
sub fault
{
	my ($self, $fault) = @_;

	$self->sql($fault eq '' ? 'alter system reset qlog.debug_fault' : "alter system set qlog.debug_fault = '$fault'");
	$self->sql('select pg_reload_conf()');
	$self->poll_sql('show qlog.debug_fault', $fault);
	return;
}

# Sets qlog.debug_sleep: when partitions leave shared memory.
sub sleep_mode
{
	my ($self, $mode) = @_;

	$self->sql("alter system set qlog.debug_sleep = $mode; select pg_reload_conf()");
	$self->poll_sql('show qlog.debug_sleep', $mode);
	return;
}

# patch(FILE, POSITION, BYTES): writes over bytes of a file.
sub patch
{
	my ($file, $position, $bytes) = @_;

	open(my $fh, '+<:raw', $file) or die "$file: $!";
	seek $fh, $position, 0;
	print $fh $bytes;
	close $fh;
	return;
}

# The scrub worker looks through everything, from the beginning on.
sub scrub
{
	my ($self) = @_;
	my $passes = $self->sql("select passes from qlog_stat_workers where role = 'scrub'");

	$self->sql("alter system set qlog.scrub_interval = '1s'");
	$self->reload;
	$self->poll_sql("select passes > $passes + 1 from qlog_stat_workers where role = 'scrub'");
	$self->sql('alter system set qlog.scrub_interval = 0');
	$self->reload;
	return;
}

# ------------------------------------------------------------------------------------------------
# How long it takes, as notes
# ------------------------------------------------------------------------------------------------

# Runs SQL and returns its output.
sub timed
{
	my ($self, $what, $sql) = @_;
	my $start = time;
	my $out = $self->sql($sql, timeout => 1800);

	note sprintf('%s: %.2f s', $what, time - $start);
	return $out;
}

# Stops the server, or kills it ('kill'), and waits until it serves again.
sub timed_restart
{
	my ($self, $how) = @_;
	my $start;

	$how eq 'kill' ? $self->kill9_everything : $self->stop;
	$start = time;
	$self->start;
	$self->poll_sql('select count(*) >= 0 from qlog_stat_queues');
	my @ready = slurp_file($self->logfile) =~ /qlog: ready after ([0-9.]+) ms/g;
	note sprintf('start after %s: %.2f s, of which qlog %.0f ms', $how, time - $start, $ready[-1]);
	return;
}

1;
