# pg_auto_failover with a monitor, a primary and two secondaries, set up as in doc/operations/replication.md.
#
# Needs: pg-auto-failover-cli postgresql-VERSION-auto-failover

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogManaged;
use Test::More;

my ($monitor, @nodes) = map { QlogManaged->new($_) } qw(monitor a b c);
my ($pg_ctl) = grep { -x } map { "$_/pg_ctl" } split /:/, $ENV{PATH};
my $uri = 'postgres://autoctl_node@127.0.0.1:' . $monitor->port . '/pg_auto_failover';

$ENV{PG_REGRESS_SOCK_DIR} = $monitor->host;
$ENV{LC_ALL} = 'C.UTF-8';
delete @ENV{qw(PGDATABASE PGAPPNAME)};

# Returns a command of pg_autoctl for a node. Each life of a node gets a new directory for pid files, as after a reboot.
sub autoctl
{
	my ($node, @words) = @_;

	return ('env', 'XDG_RUNTIME_DIR=' . PostgreSQL::Test::Utils::tempdir_short(), 'pg_autoctl', @words, '--pgdata', $node->data_dir);
}

sub create
{
	my ($node, @words) = @_;

	system_or_bail(autoctl($node, 'create', @words), '--pgctl', $pg_ctl, '--pgport', $node->port,
		qw(--hostname 127.0.0.1 --listen 127.0.0.1 --auth trust --no-ssl));
	return;
}

sub run_node { my ($node) = @_; return $node->launch(autoctl($node, 'run')) }

create($monitor, 'monitor');
$monitor->append_conf('postgresql.conf', q{
pgautofailover.health_check_period = 1000
pgautofailover.node_considered_unhealthy_timeout = 10000
pgautofailover.primary_demote_timeout = 10000});
run_node($monitor);
$monitor->poll_sql('select true');

# The secondaries get the settings with their base backups.
foreach my $node (@nodes)
{
	create($node, 'postgres', '--name', $node->name, '--monitor', $uri);
	$node->configure if $node == $nodes[0];
	run_node($node);
	$node->poll_sql('show shared_preload_libraries', 'qlog');
}

QlogManaged::scenario(
	\@nodes,
	settled => sub {
		@_ == $monitor->safe_psql('pg_auto_failover', q{select count(*) from pgautofailover.node
			where reportedstate = goalstate and goalstate in ('primary', 'secondary') and health = 1});
	},
	rejoin => \&run_node,
	switch => sub { system_or_bail(qw(pg_autoctl perform promotion --monitor), $uri, '--name', $_[1]->name) });

# pg_autoctl may run pg_rewind before the server has stopped, and then falls back on a base backup. Either way is right.
note $_ foreach map { slurp_file($_->logfile) =~ /pg_rewind: Done|no rewind required|trying pg_basebackup/g } @nodes;
done_testing();
