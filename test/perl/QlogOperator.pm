# QlogOperator: a server with default settings, and the ways in which an operator copies one.
#
#   my $source = QlogOperator->initdb('source');
#   my $copy = $source->base_backup('copy');           a stopped server with a port of its own
#   $copy->follow($source);                            or ->start, or ->restore(SETTINGS)
#   QlogOperator::discard_all_but($source);
#
# What belongs to one server (its port, its archive, its recovery) is in postgresql.auto.conf, which each copy writes anew.

package QlogOperator;

use strict;
use warnings;

use parent 'QlogNode';

use File::Path qw(rmtree);
use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogWire;

# The servers that have not been discarded, and the number of all.
my (@servers, $count);

# With QLOG_HURRY=1, what takes minutes by default happens between any two steps: checkpoints, snapshots, and new and deleted files.
my @hurry = map { "qlog.$_" } qw(checkpoint_timeout=10ms snapshot_interval=1s seal_age=50ms retention_naptime=20ms reclaim_naptime=20ms
  segment_size=1MB);

# Runs a program and returns its output. A failure ends only the case that it belongs to.
sub run
{
	my (@command) = @_;
	my $output;

	print "# Running: @command\n";
	IPC::Run::run(\@command, '<', \undef, '>&', \$output) or die "@command failed: $output\n";
	return $output;
}

# ------------------------------------------------------------------------------------------------
# Servers
# ------------------------------------------------------------------------------------------------

# A server without a data directory. The options are those of PostgreSQL::Test::Cluster::new, such as install_path.
sub named
{
	my ($class, $name, @options) = @_;

	push @servers, QlogOperator->new(++$count . "_$name", @options);
	return $servers[-1];
}

# PostgreSQL::Test::Cluster::init is not used, because it changes wal_level, fsync and more. Small WAL segments make copies cheap,
# and checksums allow pg_rewind. The disk mark is off because tests run on a disk that is nearly full.
sub initdb
{
	my ($class, $name, @options) = @_;
	my $self = $class->named($name, @options);
	my $layout = $ENV{QLOG_LAYOUT} || '';

	run($self->installed_command('initdb'), qw(--no-sync --auth=trust --encoding=UTF8 --locale=C.UTF-8 --wal-segsize=1 --data-checksums), $self->data_dir);
	$self->append_conf('postgresql.conf', $_)
	  foreach "shared_preload_libraries = 'qlog'", 'qlog.disk_high_pct = 100', 'wal_keep_size = 16MB',
	  "listen_addresses = ''", "unix_socket_directories = '" . $self->host . "'",
	  $layout eq 'shared' ? 'qlog.shards = 3' : (), $layout eq 'hierarchical' ? 'qlog.directory_layout = hierarchical' : (),
	  $ENV{QLOG_SLEEP} ? ('qlog.debug_sleep = always', 'qlog.checkpoint_timeout = 10ms') : (),
	  $ENV{QLOG_HURRY} ? @hurry : ();
	return $self->settle;
}

# Makes the files in the data directory this server's own.
sub settle
{
	my ($self) = @_;

	chmod 0700, $self->data_dir;
	unlink map { $self->data_dir . "/$_" } qw(postgresql.auto.conf postmaster.pid standby.signal);
	$self->set('port = ' . $self->port, "qlog.recovery_wait = '${PostgreSQL::Test::Utils::timeout_default}s'");
	return $self;
}

sub set
{
	my ($self, @settings) = @_;

	$self->append_conf('postgresql.auto.conf', join "\n", @settings);
	return $self;
}

sub start
{
	my ($self) = @_;
	local $ENV{PGCTLTIMEOUT} = $PostgreSQL::Test::Utils::timeout_default;

	delete $self->{_session};
	$self->SUPER::start(fail_ok => 1) or die $self->name . " does not start:\n" . substr(slurp_file($self->logfile), -1000) . "\n";
	return $self;
}

sub stop
{
	my ($self, @args) = @_;
	local $ENV{PGCTLTIMEOUT} = $PostgreSQL::Test::Utils::timeout_default;

	$self->SUPER::stop(@args);
	return $self;
}

sub discard
{
	my ($self) = @_;

	$self->thaw;
	$self->stop('immediate', fail_ok => 1);
	rmtree($self->basedir) unless $ENV{PG_TEST_NOCLEAN};
	@servers = grep { $_ != $self } @servers;
	return;
}

sub discard_all_but
{
	my (@kept) = @_;
	my %kept = map { $_->name => 1 } @kept;
	my @others = grep { !$kept{ $_->name } } reverse @servers;

	$_->discard foreach @others;
	return;
}

# The last warning or fatal error in the log of each server.
sub last_complaints
{
	return map { my $name = $_->name; map { "$name: $_" } (slurp_file($_->logfile) =~ /((?:WARNING|FATAL|PANIC): .*)/g)[-1] // () }
	  grep { -e $_->logfile } @servers;
}

# ------------------------------------------------------------------------------------------------
# SQL, in one session for each server
# ------------------------------------------------------------------------------------------------

sub session { return $_[0]{_session} //= QlogWire->to($_[0]); }

sub value
{
	my ($self, $sql) = @_;
	my $result = $self->session->query($sql);

	die $self->name . ": $result->{error} " . ($result->{message} // '') . ", from: $sql\n" if $result->{error};
	return $result->{rows}[0][0];
}

# Waits until a query returns true.
sub await
{
	my ($self, $sql) = @_;

	return $self->wait_until(sub { ($self->value($sql) // '') eq 't' }, $self->name . ": $sql");
}

# ------------------------------------------------------------------------------------------------
# Copies
# ------------------------------------------------------------------------------------------------

# The files as they are now.
sub copy
{
	my ($self, $name) = @_;
	my $copy = $self->named($name);

	run('cp', '-a', $self->data_dir, $copy->data_dir);
	return $copy->settle;
}

sub cold_copy
{
	my ($self, $name) = @_;
	my $copy = $self->stop->copy($name);

	$self->start;
	return $copy;
}

# What an atomic snapshot of the file system has: no process runs while the files are copied.
sub snapshot
{
	my ($self, $name) = @_;

	# A process may fork, or finish a write, until it has taken the signal.
	$self->wait_until(
		sub {
			my @running = grep { ((QlogNode::_stat($_))[0] // 'X') !~ /^[TZX]/ } QlogNode::process_tree($self->postmaster_pid);

			kill 'STOP', @running;
			push @{ $self->{_frozen} }, @running;
			return !@running;
		},
		'all processes to stop');
	my $copy = $self->copy($name);
	$self->thaw;
	return $copy;
}

sub _pg_basebackup { return ('pg_basebackup', '--dbname', $_[0]->connstr, '--checkpoint=fast', '--no-sync'); }

sub base_backup
{
	my ($self, $name, @options) = @_;
	my $copy = $self->named($name);

	run($self->_pg_basebackup, '--pgdata', $copy->data_dir, @options);
	run('pg_verifybackup', '--no-parse-wal', $copy->data_dir);
	return $copy->settle;
}

# A base backup as a tar file. CODE is called after each megabyte, while the pipe holds the backup up.
sub tar_backup
{
	my ($self, $name, $code) = @_;
	my $copy = $self->named($name);
	my $file = $copy->basedir . '/base.tar';

	open(my $pipe, '-|:raw', $self->_pg_basebackup, qw(--format=tar --wal-method=fetch --pgdata=-)) or die "pg_basebackup: $!";
	while (read $pipe, my $bytes, 2**20)
	{
		append_to_file($file, $bytes);
		$code->();
	}
	close $pipe or die "pg_basebackup failed\n";
	mkdir $copy->data_dir;
	run('tar', '-xpf', $file, '-C', $copy->data_dir);
	return $copy->settle;
}

# A backup by the low-level functions, without WAL. CODE is called after each file of qlog, so no two are of the same moment.
sub low_level_backup
{
	my ($self, $name, $code) = @_;
	my $copy = $self->named($name);
	my ($from, $to) = ($self->data_dir, $copy->data_dir);
	my $session = QlogWire->to($self);

	$session->query("select pg_backup_start('twin', fast => true)");
	$code->();
	mkdir $to;

	# Files may change or vanish meanwhile, which is no error.
	my @todo = map { s{.*/}{}r } glob "$from/*";
	while (defined(my $path = shift @todo))
	{
		if ($path =~ /^(?:pg_wal|pg_replslot)$/ || ($path =~ /^qlog/ && -d "$from/$path"))
		{
			mkdir "$to/$path", 0700;
			unshift @todo, map { "$path/" . s{.*/}{}r } glob "$from/$path/*" if $path =~ /^qlog/;
			next;
		}
		eval { run('cp', '-a', "$from/$path", "$to/$path"); 1 } or $@ =~ /No such file/ or die $@;
		$code->() if $path =~ /^qlog/;
	}
	my $result = $session->query('select labelfile from pg_backup_stop(wait_for_archive => false)');
	die "pg_backup_stop: $result->{message}\n" if $result->{error};
	append_to_file("$to/backup_label", $result->{rows}[0][0]);
	return $copy->settle;
}

# Takes the WAL segments of another server, and no timeline history file.
sub take_wal
{
	my ($self, $of) = @_;

	run('cp', '-a', (grep { m{/[0-9A-F]{24}$} } glob $of->data_dir . '/pg_wal/*'), $self->data_dir . '/pg_wal');
	return $self;
}

# Fills this new cluster from a stopped one. Returns the server, or dies with the errors that pg_upgrade has only logged.
sub upgrade_from
{
	my ($self, $old) = @_;
	my @command = ('pg_upgrade', '--no-sync', '--old-bindir', $old->config_data('--bindir'), '--old-datadir', $old->data_dir,
		'--new-datadir', $self->data_dir, '--old-port', $old->port, '--new-port', $self->port, '--socketdir', $self->host);

	return $self if eval { run(@command); 1 };
	die $@, map { slurp_file($_) } glob $self->data_dir . '/pg_upgrade_output.d/*/log/pg_upgrade_server.log';
}

# ------------------------------------------------------------------------------------------------
# Standbys and recovery
# ------------------------------------------------------------------------------------------------

sub follow
{
	my ($self, $primary) = @_;

	$self->set("primary_conninfo = '" . $primary->connstr . "'")->set_standby_mode;
	return $self->start;
}

# Waits until this standby has replayed all that the primary has flushed.
sub catch_up
{
	my ($self, $primary) = @_;

	$self->await("select pg_last_wal_replay_lsn() >= '" . $primary->value('select pg_current_wal_flush_lsn()') . "'");
	return $self;
}

# A primary that stops cleanly sends its last WAL only to standbys that are connected.
sub await_streaming { return $_[0]->await("select status = 'streaming' from pg_stat_wal_receiver"); }

sub promote
{
	my ($self) = @_;

	$self->value('select pg_promote(wait => false)');
	$self->await('select not pg_is_in_recovery()');
	return $self;
}

# A planned switchover to this standby. The old primary stays stopped.
sub take_over
{
	my ($self, $primary) = @_;

	$self->catch_up($primary)->await_streaming;
	$primary->stop;
	return $self->promote;
}

# Starts archive recovery with these settings.
sub recover
{
	my ($self, @settings) = @_;

	$self->set(@settings)->set_recovery_mode;
	return $self->start;
}

# The same, up to the promotion.
sub restore
{
	my ($self, @settings) = @_;

	$self->recover('recovery_target_action = promote', @settings)->await('select not pg_is_in_recovery()');
	return $self;
}

# The settings with which this server archives its WAL.
sub archiving
{
	my ($self) = @_;
	my $archive = $self->archive_dir;

	mkdir $archive;
	return ('archive_mode = on', "archive_command = 'cp %p $archive/new && mv $archive/new $archive/%f'");
}

# The setting that restores from the archives of some servers. pg_receivewal leaves its last segment as a partial file.
sub restoring_from
{
	my (@sources) = @_;

	return "restore_command = '" . join(' || ', map { ("cp $_/%f %p", "cp $_/%f.partial %p") } map { $_->archive_dir } @sources) . "'";
}

# Waits until all WAL so far is in the archive, and returns its end. The restore point sees to it that there is something to switch.
sub archive_all
{
	my ($self) = @_;
	my $end = $self->value("select pg_create_restore_point('archived')");
	my $segment = $self->value("select pg_walfile_name('$end'::pg_lsn - 1), pg_switch_wal()");

	$self->wait_until(sub { -e $self->archive_dir . "/$segment" }, 'the archiver');
	return $end;
}

# Runs CODE while pg_receivewal streams into the directory of the archive, and returns when all WAL is there.
sub with_receivewal
{
	my ($self, $code) = @_;
	my $sender = "from pg_stat_replication where application_name = 'pg_receivewal'";

	local $ENV{PGAPPNAME} = 'pg_receivewal';
	mkdir $self->archive_dir;
	my $receiver = IPC::Run::start([ 'pg_receivewal', '--dbname', $self->connstr, '--directory', $self->archive_dir, '--synchronous', '--no-loop' ]);
	my $done = eval {
		$self->await("select state = 'streaming' $sender");
		$code->();
		$self->await("select flush_lsn >= '" . $self->value('select pg_current_wal_flush_lsn()') . "' $sender");
	};
	my $error = $@;

	$receiver->signal('INT');
	$receiver->finish;
	die $error unless $done;
	return;
}

sub timeline { return hex substr $_[0]->value('select pg_walfile_name(pg_current_wal_lsn())'), 0, 8; }

# The LSN and the time of the commit record of a transaction that began after the LSN $from.
sub commit_record
{
	my ($self, $xid, $from) = @_;
	my $records = run('pg_waldump', '--path', $self->data_dir . '/pg_wal', '--start', $from, '--xid', $xid, '--rmgr=Transaction', '--limit=1',
		'--timeline', $self->timeline);

	return $records =~ /lsn: (\S+), .* COMMIT (\S+ \S+ \w+)/ ? ($1, $2) : die "no commit record in: $records\n";
}

1;
