# QlogNetwork: gives a test several hosts on one machine, and cuts the network between them.
#
#   use QlogNetwork qw(a b);
#   QlogNetwork::address('a');
#   system(QlogNetwork::on('a'), COMMAND);
#   QlogNetwork::lose('a', 'b');    packets from a to b vanish, and nobody is told
#   QlogNetwork::cut('a', 'b');     the same in both directions
#   QlogNetwork::strand('a', 'b');  the same, but only for the connections that a has opened so far
#   QlogNetwork::heal();
#
# Each host is a network namespace. The test runs in one more, which routes between them and has no way out. All of them, and the
# mounts that name them, go away with the last process. Unix sockets and files are shared, so the test always reaches every host.
#
# The test needs a line "# Needs root"; without root it is skipped. It starts again as the owner of its directory, with only the
# capabilities for namespaces and routes, so this comes before anything that has side effects.

package QlogNetwork;

use strict;
use warnings;

use Carp;

my (%subnet_of, @rules);

sub address { return "$subnet_of{ $_[0] }.2" }

# The words that run a command on a host, without capabilities.
sub on { return ('nsenter', "--net=/run/netns/$_[0]", qw(setpriv --inh-caps=-all --ambient-caps=-all)) }

sub lose
{
	my ($from, $to) = @_;

	push @rules, [ 'from', address($from), 'to', address($to), 'blackhole' ];
	return _run(qw(ip rule add), @{ $rules[-1] });
}

sub cut
{
	my ($host, @others) = @_;

	foreach my $other (@others)
	{
		lose($host, $other);
		lose($other, $host);
	}
	return;
}

sub strand
{
	my ($from, $to) = @_;

	foreach my $port (map { /:(\d+)\s/ } connections($from, $to))
	{
		push @rules, [ 'from', address($from), 'sport', $port, 'blackhole' ], [ 'to', address($from), 'dport', $port, 'blackhole' ];
		_run(qw(ip rule add), @$_) foreach @rules[ -2, -1 ];
	}
	return;
}

sub heal
{
	_run(qw(ip rule delete), @$_) foreach splice @rules;
	return;
}

# A line for each of a host's TCP connections to another, with those that are being closed but without those that are being opened.
# In scalar context, their number.
sub connections
{
	my ($from, $to) = @_;

	open(my $list, '-|', on($from), qw(ss -Htnop state synchronized exclude time-wait dst), address($to)) or croak "ss: $!";
	my @lines = readline $list;
	close $list or croak 'ss has failed';
	return @lines;
}

sub _run
{
	my @command = @_;

	system(@command) == 0 or croak "failed: @command";
	return;
}

sub _skip
{
	my ($reason) = @_;

	print "1..0 # SKIP $reason\n";
	exit 0;
}

sub _add_host
{
	my ($host) = @_;
	my $subnet = $subnet_of{$host};

	_run(qw(ip netns add), $host);
	_run(qw(ip link add), "to_$host", qw(up type veth peer name eth0 netns), $host);
	_run(qw(ip address add), "$subnet.1/24", 'dev', "to_$host");
	_run('ip', '-n', $host, split ' ') foreach "address add $subnet.2/24 dev eth0", 'link set eth0 up', "route add default via $subnet.1";

	# A closed socket tries for minutes to tell its peer. With one try, a cut of seconds leaves the peer as ignorant as a long one does.
	_run(qw(ip netns exec), $host, 'sh', '-c', 'echo 1 >/proc/sys/net/ipv4/tcp_orphan_retries');
	return;
}

sub _start_again
{
	my ($stage, @wrapper) = @_;

	exec 'env', "QLOG_NETWORK=$stage", @wrapper, $^X, (map { "-I$_" } @INC), $0 or die "exec: $!";
}

sub import
{
	my ($class, @hosts) = @_;
	my ($user, $group) = (stat($ENV{TESTDIR} || '.'))[ 4, 5 ];
	my $stage = $ENV{QLOG_NETWORK} // '';
	my $kept = '+sys_admin,+net_admin';

	%subnet_of = map { $hosts[$_] => "10.0.$_" } 0 .. $#hosts;
	return if $stage eq 'ready';
	_skip('only root can make network namespaces') if $> != 0;
	if ($stage ne 'alone')
	{
		_skip('there are no network namespaces here') if system(qw(unshare --mount --net ip link add type veth)) != 0;
		_start_again('alone', qw(unshare --mount --net));
	}
	_run(qw(mount -t tmpfs tmpfs /run));
	_run(qw(ip link set lo up));
	_run('sh', '-c', 'echo 1 >/proc/sys/net/ipv4/ip_forward');
	_add_host($_) foreach @hosts;
	return _start_again('ready', 'setpriv', "--reuid=$user", "--regid=$group", '--init-groups', "--inh-caps=$kept", "--ambient-caps=$kept");
}

1;
