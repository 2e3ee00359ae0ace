# QlogRelease: the SQL objects of earlier releases, under today's library. See test/releases/README.md.

package QlogRelease;

use strict;
use warnings;

use PostgreSQL::Test::Utils;

my $folder = "$ENV{TEST_INPUTS}/test/releases";

# The version of the extension that each release has.
my %version = (f6931f8 => '1.0', '173db48' => '1.0', '34026f0' => '1.1', e67b6dd => '1.2', '245d819' => '1.3', '61390fb' => '1.4',
	'69f41ac' => '1.5', d78e415 => '1.6');

# The releases whose surface is stored.
sub names
{
	my @names = sort map { m{([^/]+)\.surface$} } glob "$folder/*.surface";

	return @names;
}

# The version that a release has, of qlog and of qlog_jobs.
sub version
{
	my ($release) = @_;

	return $version{$release} // die "QlogRelease does not know the version of $release";
}

# Makes a database with the name of the release, and the objects of its version.
sub install
{
	my ($node, $release) = @_;
	my $version = version($release);

	$node->sql(qq{create database "$release"});
	if (!-e "$folder/$release.sql")
	{
		$node->safe_psql($release, "create extension qlog version '$version'");
		return;
	}

	# Another script has taken this one's name. Tests share the folder, hence the process id.
	my $script = $node->sql(q{select setting from pg_config where name = 'SHAREDIR'}) . "/extension/qlog--${release}_$$.sql";

	append_to_file($script, slurp_file("$folder/$release.sql"));
	$node->safe_psql($release,
		"create extension qlog version '${release}_$$'; update pg_extension set extversion = '$version' where extname = 'qlog'");
	unlink $script;
	return;
}

1;
