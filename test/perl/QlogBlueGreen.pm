# Runs qlog_move between two servers of QlogOperator.
#
# The program runs from a directory that also has stand-ins for its tools. That of ssh runs the command on this host.
# Those of psql, rsync and pg_ctl call the real tool, and can then run a fault, such as a kill of the program.
package QlogBlueGreen;

use strict;
use warnings;

use File::Basename qw(dirname);
use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogOperator;
use Test::More;

our @settings = ('fsync = off', 'wal_level = logical', 'max_worker_processes = 30', 'max_logical_replication_workers = 10', 'max_replication_slots = 20',
	'max_wal_senders = 20', "wal_retrieve_retry_interval = '100ms'", 'qlog.state_memory = 64MB', 'qlog.dedup_memory = 8MB', 'qlog.disk_reserve = 1MB',
	'max_prepared_transactions = 1', 'qlog.preallocate = 0');

# The options for green's initdb. QLOG_UPGRADE_PG_CONFIG names the pg_config of a newer PostgreSQL, as in long/160_pg_upgrade.
sub newer
{
	return map { (install_path => dirname((run_command([ $_, '--bindir' ]))[0])) } $ENV{QLOG_UPGRADE_PG_CONFIG} // ();
}

# Starts blue and green with further settings.
sub servers
{
	my @further = @_;
	my @servers = map { $_->set(@settings, @further)->start } QlogOperator->initdb('blue'), QlogOperator->initdb('green', newer());
	my ($from, $to) = map { int($_->sql('show server_version_num') / 10000) } @servers;

	cmp_ok($from, '<', $to, "the move is from PostgreSQL $from to $to") if $ENV{QLOG_UPGRADE_PG_CONFIG};
	return @servers;
}

# Later commands run the qlog_move of this directory.
sub use_program_in
{
	my ($self, $bindir) = @_;

	unlink "$self->{tools}/qlog_move";
	$self->_install(qlog_move => slurp_file("$bindir/qlog_move"));
	return $self;
}

sub _install
{
	my ($self, $name, $code) = @_;

	append_to_file("$self->{tools}/$name", $code);
	chmod 0755, "$self->{tools}/$name" or die $!;
	return;
}

sub _install_stand_in
{
	my ($self, $name, $real) = @_;

	return $self->_install($name, <<"END");
#!/bin/bash
[ -n "\$MOVE_AFTER" ] || exec $real "\$@"
[ $name != psql ] || { input=\$(cat); exec <<<"\$input"; }
MOVE_AFTER= $real "\$@" || exit
[[ ! "$name \$* \$input" =~ \$MOVE_AFTER ]] || ! mkdir "\$MOVE_ONCE" 2>/dev/null || MOVE_AFTER= sh -c "\$MOVE_FAULT" >&2
END
}

# A move in a new working directory. Its first command gets the options that describe the servers.
sub between
{
	my ($class, $blue, $green) = @_;
	my $self = bless { nodes => [ $blue, $green ], map { $_ => PostgreSQL::Test::Utils::tempdir } qw(tools directory) }, $class;
	my $bindir = $green->config_data('--bindir');

	$self->use_program_in($bindir);
	$self->_install(ssh => qq{#!/bin/sh\n[ "\$1" != -- ] || shift\n[ "\$1" = blue-host ] || exit 255\nshift\nexec sh -c "\$*"\n});
	$self->_install_stand_in(psql => "$bindir/psql");
	$self->_install_stand_in(rsync => '/usr/bin/rsync');
	foreach ([ blue => $blue ], [ green => $green ])
	{
		my ($colour, $node) = @$_;

		$self->_install_stand_in("${colour}_ctl" => join ' ', $node->config_data('--bindir') . '/pg_ctl', '-s -D', $node->data_dir, '-l', $node->logfile);
		push @{ $self->{options} }, "--$colour=" . $node->connstr, map { "--$colour-$_=$self->{tools}/${colour}_ctl $_" } qw(start stop);
	}
	return $self;
}

# Returns the wait status and the output. The shell command `fault` runs once, after a call of a tool that matches `after`.
sub run
{
	my ($self, $arguments, %option) = @_;
	my $output = "$self->{tools}/output";
	local @ENV{qw(MOVE_AFTER MOVE_FAULT MOVE_ONCE)} = ($option{after} // '', $option{fault} // '', "$self->{tools}/fault" . ++$self->{runs});
	local $ENV{PATH} = "$self->{tools}:$ENV{PATH}";
	local $ENV{PGCTLTIMEOUT} = $PostgreSQL::Test::Utils::timeout_default;
	my $run = IPC::Run::start(
		[ 'sh', '-c', 'cd "$0" && MOVE_PID=$$ exec "$@"', $self->{directory}, "$self->{tools}/qlog_move", @{ delete $self->{options} // [] }, @$arguments ],
		'<', \undef, '>', $output, '2>&1', IPC::Run::timeout(3 * $PostgreSQL::Test::Utils::timeout_default));

	$run->finish;

	# A stand-in that has killed the program still holds its lock for a moment.
	system_or_bail('flock', $self->{directory}, 'true');
	foreach my $node (@{ $self->{nodes} })
	{
		delete $node->{_session};
		$node->_update_pid(-e $node->data_dir . '/postmaster.pid' ? 1 : 0);
	}
	print "# qlog_move @$arguments\n", slurp_file($output);
	return ($run->full_result(0), slurp_file($output));
}

# Later commands depend on earlier ones, so a surprise ends the test.
sub _expect
{
	my ($self, $expected_status, $arguments, $expected, $name, %option) = @_;
	my ($status, $output) = $self->run($arguments, %option);
	local $Test::Builder::Level = $Test::Builder::Level + 2;

	ok($status == $expected_status && $output =~ $expected, $name) or die "status $status: $output", map { "$_\n" } QlogOperator::last_complaints();
	return $output;
}

sub succeeds { return shift->_expect(0, @_); }
sub fails { return shift->_expect(1 << 8, @_); }

# Kills the program in a step, after a call of a tool that matches `after`.
sub is_killed
{
	my ($self, $arguments, $step, $after) = @_;

	return $self->_expect(9, $arguments, qr/^step $step of(?!.*^step)/ms, "killed in step $step, after $after", after => $after, fault => 'kill -9 $MOVE_PID');
}

1;
