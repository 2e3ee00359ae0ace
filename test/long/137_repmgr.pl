# repmgr's commands with three servers, set up as in doc/operations/replication.md. The daemon repmgrd is not run, and the switchover
# is made of single commands, because "repmgr standby switchover" needs ssh.
#
# Needs: postgresql-VERSION-repmgr

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogManaged;
use Test::More;

my @nodes = map { QlogManaged->new($_) } qw(a b c);
my $user = getpwuid($>);

delete $ENV{PGAPPNAME};

sub address { my ($node) = @_; return $node->connstr . " dbname=postgres user=$user" }
sub repmgr { my ($node, @words) = @_; return system_or_bail('repmgr', '-f', $node->basedir . '/repmgr.conf', @words) }

# The port is on the command line, because pg_rewind copies the configuration files.
sub pg_ctl { my ($node, $verb) = @_; return join ' ', 'pg_ctl -w -D', $node->data_dir, '-l', $node->logfile, '-o -p' . $node->port, $verb }

# Promotes a standby and lets the other one follow it.
sub promote
{
	my ($new, $other) = @_;

	repmgr($new, qw(standby promote));
	repmgr($other, qw(standby follow));
	$new->sql('checkpoint');
	return;
}

foreach my $id (1 .. 3)
{
	my $node = $nodes[ $id - 1 ];
	my %conf = (node_id => $id, node_name => $node->name, conninfo => address($node), data_directory => $node->data_dir,
		map { ("service_${_}_command" => pg_ctl($node, $_)) } qw(start stop restart));

	append_to_file($node->basedir . '/repmgr.conf', "$_ = '$conf{$_}'\n") foreach sort keys %conf;
	if ($id == 1)
	{
		$node->init(allows_streaming => 1);
		$node->configure;
		$node->append_conf('postgresql.conf', "max_connections = 30\nlog_statement = none\nsynchronous_standby_names = 'ANY 1 (a, b, c)'");
	}
	else
	{
		repmgr($node, qw(standby clone --fast-checkpoint -d), address($nodes[0]));
	}
	$node->launch(pg_ctl($node, 'start'));
	$node->poll_sql('select true');
	repmgr($node, $id == 1 ? 'primary' : 'standby', 'register');
}

QlogManaged::scenario(
	\@nodes,
	settled => sub { 1 },
	fail_over => sub {
		$_->poll_sql("select count(*) = 0 from pg_stat_wal_receiver where status = 'streaming'") foreach @_;
		my %received = map { $_->name => $_->sql("select pg_last_wal_receive_lsn() - '0/0'") } @_;

		promote(sort { $received{ $b->name } <=> $received{ $a->name } } @_);
	},
	rejoin => sub {
		my ($node, $primary) = @_;

		# repmgr wants a server that was shut down cleanly.
		system_or_bail('postgres --single -D ' . $node->data_dir . ' postgres </dev/null');
		repmgr($node, qw(node rejoin --force-rewind -d), address($primary));
	},
	switch => sub {
		my ($from, $to) = @_;

		repmgr($from, qw(node service --action stop));
		promote($to, grep { $_ != $from && $_ != $to } @nodes);
		repmgr($from, qw(node rejoin -d), address($to));
	});
done_testing();
