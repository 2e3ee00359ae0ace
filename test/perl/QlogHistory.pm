# QlogHistory: the archives of releases, which test/run has taken from the tree and the git history.
# See test/releases/README.md.

package QlogHistory;

use strict;
use warnings;

use Digest::SHA;
use PostgreSQL::Test::Utils;
use Test::More;

# Returns the archives of history.txt, as hashes with version, kind and checksum.
sub listed
{
	my @rows = map { [split] } grep { /^\d/ } split /\n/, slurp_file("$ENV{TEST_INPUTS}/test/releases/history.txt");

	return map { +{ version => $_->[0], kind => $_->[1], checksum => $_->[4] } } grep { $_->[1] ne 'source' } @rows;
}

sub last_release
{
	return (listed())[-1]{version};
}

# Returns the released versions from this one on, oldest first, from which the extensions can be updated to today's.
sub versions_from
{
	my ($first) = @_;
	my @versions = map { $_->{version} } grep { $_->{kind} eq 'clusters' } listed();

	shift @versions while @versions && $versions[0] ne $first;
	die "history.txt does not list release $first\n" unless @versions;

	# A patch release has the extensions of the release before it.
	return grep { !/^\d+\.\d+\.\d/ && $_ ne current_version() } @versions;
}

# Returns the version of the working tree.
sub current_version
{
	my ($version) = slurp_file("$ENV{TEST_INPUTS}/qlog.control") =~ /^default_version = '(.*)'/m;

	return $version;
}

# archive(VERSION, KIND): returns the path of an archive whose checksum is right.
# If the archive is missing, this skips the whole test or subtest, so call it before the first assertion.
sub archive
{
	my ($version, $kind) = @_;
	my ($listed) = grep { $_->{version} eq $version && $_->{kind} eq $kind } listed();
	my $stem = "$ENV{TEST_INPUTS}/archives/$version-$kind";
	my $name = qq{the archive "$kind" of release $version};

	die "history.txt does not list $name\n" unless $listed;
	if (!-e "$stem.tar.xz")
	{
		my ($reason) = split /\n/, slurp_file("$stem.missing");
		my $message = "$name needs a clone with the whole git history ($reason)";

		die "$message, and QLOG_NEED_HISTORY forbids skipping it\n" if $ENV{QLOG_NEED_HISTORY};
		plan skip_all => $message;
	}

	my $checksum = Digest::SHA->new(256)->addfile("$stem.tar.xz")->hexdigest;
	die "$name has the checksum $checksum, which is not that of history.txt\n" if $checksum ne $listed->{checksum};
	return "$stem.tar.xz";
}

1;
