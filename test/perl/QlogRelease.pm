# QlogRelease: the SQL objects of earlier releases, under today's library. See test/releases/README.md.
#
# A test that uses this module is skipped if the archive of the released scripts is missing.

package QlogRelease;

use strict;
use warnings;

use Exporter 'import';
use PostgreSQL::Test::Utils;
use QlogHistory;

our @EXPORT_OK = qw(old_jobs with_old_jobs without_jobs);

my $archive;
INIT { $archive = QlogHistory::archive(QlogHistory::last_release(), 'scripts') }

# The releases that have their own objects. A patch release has those of its version.
sub names
{
	return grep { !/^\d+\.\d+\.\d/ } map { $_->{version} } grep { $_->{kind} eq 'clusters' } QlogHistory::listed();
}

# The version that a release has, of qlog and of qlog_jobs. The two releases of 1.0 have their commit behind it, and a patch release its number.
sub version
{
	my ($release) = @_;

	return $release =~ s/^\d+\.\d+\K.*//r;
}

# Returns the statements that install an extension as the release did. Today's scripts serve where the archive has none.
sub _installation
{
	my ($node, $extension, $release, $options) = @_;
	my $version = version($release);
	my ($script) = run_command([ 'tar', '-xOf', $archive, "$extension--$release.sql" ]);

	return "create extension $extension version '$version' $options" if $script eq '';

	# Tests share the folder, so the script appears at once, and under a name that no user could install.
	my $path = $node->sql(q{select setting from pg_config where name = 'SHAREDIR'}) . "/extension/$extension--released_$release.sql";

	append_to_file("$path.$$", $script);
	rename "$path.$$", $path or die "cannot create $path: $!\n";
	return "create extension $extension version 'released_$release' $options;
		update pg_extension set extversion = '$version' where extname = '$extension'";
}

# Makes a database with the name of the release, and the objects of its version of qlog.
sub install
{
	my ($node, $release) = @_;

	$node->sql(qq{create database "$release"});
	$node->safe_psql($release, _installation($node, 'qlog', $release, ''));
	return;
}

# old_jobs(NODE, VERSION, [OPTIONS]): returns the statements that install a released qlog_jobs.
sub old_jobs
{
	my ($node, $version, $options) = @_;

	return _installation($node, 'qlog_jobs', $version, $options // '');
}

# Runs statements in a new session, while a column of the extension's row in the catalog has another value.
sub _in_disguise
{
	my ($node, $database, $column, $value, $sql) = @_;
	my ($oid, $true_value) = split /\|/, $node->safe_psql($database, "select oid, $column from pg_extension where extname = 'qlog_jobs'");

	$node->safe_psql($database, "update pg_extension set $column = '$value' where oid = $oid");
	my $output = $node->safe_psql($database, $sql);
	$node->safe_psql($database, "update pg_extension set $column = '$true_value' where oid = $oid");
	return $output;
}

# with_old_jobs(NODE, DATABASE, SQL): lets the functions of an outdated qlog_jobs run, so that it stores rows as it did under its own library.
sub with_old_jobs
{
	my ($node, $database, $sql) = @_;

	return _in_disguise($node, $database, 'extversion', QlogHistory::current_version(), $sql);
}

# without_jobs(NODE, DATABASE, SQL): moves and acknowledges messages as the libraries before 1.7 did, which left the records of their jobs alone.
sub without_jobs
{
	my ($node, $database, $sql) = @_;

	return _in_disguise($node, $database, 'extname', 'hidden', $sql);
}

1;
