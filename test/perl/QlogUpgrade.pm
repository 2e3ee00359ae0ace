# Running pg_upgrade between two test servers.

package QlogUpgrade;

use strict;
use warnings;

use Cwd qw(getcwd);
use Exporter 'import';
use File::Spec;
use PostgreSQL::Test::Utils;
use QlogNode;

our @EXPORT = qw(upgrade new_cluster leftovers_in);

# Runs pg_upgrade with relative paths, as an operator may. Returns '' or the errors of the new server.
sub upgrade
{
	my ($old, $new, @options) = @_;
	my $start = getcwd;

	chdir $new->basedir or die "chdir: $!";
	my $worked = run_log([ 'pg_upgrade', '--no-sync', @options, '-b', $old->config_data('--bindir'), '-d', File::Spec->abs2rel($old->data_dir),
		'-D', 'pgdata', '-s', $new->host, '-p', $old->port, '-P', $new->port ]);
	chdir $start or die "chdir: $!";
	return $worked ? '' : join '', 'failed: ', map { slurp_file($_) } glob $new->data_dir . '/pg_upgrade_output.d/*/log/pg_upgrade_server.log';
}

sub new_cluster
{
	my ($name, @conf) = @_;
	my $node = QlogNode->new($name);

	$node->init;
	$node->append_conf('postgresql.conf', join "\n", @conf) if @conf;
	return $node;
}

sub leftovers_in { return join ' ', map { glob "$_/*.staged $_/*/qlog.staged $_/qlog.handover* $_/qlog.upgraded*" } @_ }

1;
