# QlogManaged: a server that a failover manager runs, and the scenario that every manager must pass.
#
# The manager creates, starts and stops the server. This class only lends it a port and a directory.

package QlogManaged;

use strict;
use warnings;

use parent 'QlogNode';

use POSIX ();
use PostgreSQL::Test::Utils;
use QlogLoad;
use QlogWire;
use Test::More;

# The settings of every managed server.
our %settings = (
	'shared_preload_libraries' => 'qlog',
	'max_worker_processes' => 16,
	'wal_log_hints' => 'on',
	'wal_keep_size' => '512MB',
	'shared_buffers' => '16MB',
	'qlog.disk_high_pct' => 100);

my @launched;

END
{
	local $?;
	$_->power_off foreach @launched;
}

# Appends these settings to postgresql.conf.
sub configure
{
	my ($self) = @_;

	$self->append_conf('postgresql.conf', "$_ = '$settings{$_}'") foreach sort keys %settings;
	return;
}

# Starts a daemon on this node's "machine". Its output goes to the node's log.
sub launch
{
	my ($self, @command) = @_;

	push @launched, $self;
	$self->{_daemon} = fork() // die "cannot fork: $!";
	return if $self->{_daemon};
	POSIX::setsid();
	POSIX::dup2(POSIX::open($self->logfile, POSIX::O_WRONLY | POSIX::O_CREAT | POSIX::O_APPEND, 0644), $_) foreach 1, 2;
	exec @command or POSIX::_exit(127);
}

# Kills the daemon and the server together, so that neither can react.
sub power_off
{
	my ($self) = @_;
	my $daemon = delete $self->{_daemon};
	my @pids = $daemon ? QlogNode::process_tree($daemon) : ();

	kill 'STOP', @pids;
	$self->kill9_everything if $self->postmaster_pid && QlogNode::process_alive($self->postmaster_pid);
	kill 'KILL', @pids;
	waitpid($daemon, 0) if $daemon;
	return;
}

# Returns the one value of a query, or '' if the server does not answer.
sub ask
{
	my ($self, $sql) = @_;

	return eval { QlogWire->to($self)->value($sql) } // '';
}

# Waits until all these nodes but one stream from that one, and the manager agrees. Returns the primary.
sub _settle
{
	my ($manager, @nodes) = @_;
	my $leads = "select count(*) = $#nodes and bool_or(sync_state in ('sync', 'quorum')) and not pg_is_in_recovery()
		from pg_stat_replication where state = 'streaming' and replay_lsn is not null";
	my $primary;

	$nodes[0]->wait_until(
		sub {
			sleep 1;
			($primary) = grep { $_->ask($leads) eq 't' } @nodes;
			return $primary && $manager->{settled}->(@nodes);
		},
		'a primary with all its standbys');
	return $primary;
}

# Under load, twice: kill the primary, wait for the failover, let the old primary rejoin, and switch over. The first switchover goes
# back to the rejoined server, so that its queues are put to use. The second goes to the third server.
#
# The manager's callbacks are settled(NODES), rejoin(NODE, PRIMARY), switch(FROM, TO), and fail_over(SURVIVORS) if it needs asking.
sub scenario
{
	my ($nodes, %manager) = @_;
	my $primary = _settle(\%manager, @$nodes);

	$primary->sql('create extension qlog');
	my $load = QlogLoad->start($primary, @$nodes);
	$load->advance;
	foreach my $round (1, 2)
	{
		my $victim = $primary;
		my @survivors = grep { $_ != $victim } @$nodes;

		$victim->power_off;
		$manager{fail_over}->(@survivors) if $manager{fail_over};
		$primary = _settle(\%manager, @survivors);
		note $primary->name . ' has taken over from ' . $victim->name;
		$load->advance;

		$manager{rejoin}->($victim, $primary);
		is(_settle(\%manager, @$nodes)->name, $primary->name, "round $round: the old primary has rejoined as a standby");
		$load->advance;
		$load->compare("round $round, after the rejoin");

		my ($target) = $round == 1 ? $victim : grep { $_ != $primary } @survivors;
		$manager{switch}->($primary, $target);
		$primary = _settle(\%manager, @$nodes);
		is($primary->name, $target->name, "round $round: the switchover has reached its target");
		$load->advance;
		$load->compare("round $round, after the switchover");
	}
	$load->finish($primary);
	is($primary->sql('select * from qlog_verify(deep => true)'), '', 'the logs are sound');
	is($_->sql("select * from qlog_check_setup() where status = 'error'"), '', 'the setup of ' . $_->name . ' has no error') foreach @$nodes;
	return;
}

1;
