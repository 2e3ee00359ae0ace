#!/usr/bin/perl
# A released SQL script changes only together with its checksum. This looks at the scripts as they are installed,
# because the build joins some from parts. The archives of older releases stay out of the tree.

use strict;
use warnings;

use Digest::SHA;
use File::Basename 'basename';
use File::Temp 'tempdir';
use FindBin;
use lib $FindBin::Bin;
use Lint;

my $LIST = 'test/releases/scripts.sha256';
my %sum_of = reverse split ' ', text_of($LIST);
my $make = $ENV{MAKE} // 'make';
my $pgmq = tempdir(CLEANUP => 1);

system('src/pgmq/install.sh', 'install', $pgmq) == 0 or die "cannot join the scripts of pgmq\n";
my @installed = split ' ', qx{$make -s --no-print-directory show-scripts};
die "make does not list the scripts\n" if $? != 0 || !@installed;
my %path_of = map { basename($_) => $_ } @installed, glob "$pgmq/*.sql";

sub is_unchanged
{
	my ($script) = @_;
	my $path = $path_of{$script};

	return defined $path && -e $path && Digest::SHA->new(256)->addfile($path)->hexdigest eq $sum_of{$script};
}

rule('each released script is installed with its recorded checksum', grep { !is_unchanged($_) } sort keys %sum_of);

# A script is open to changes only while the unreleased section of the changelog names the version that it leads to.
# A patch release opens none.
my ($unreleased) = text_of('doc/changelog.md') =~ /^(## \S+\.0 \(unreleased\).*?)^## /ms;
my @released = grep { my ($version) = /--([\d.]+(?:-\d+)?)\.sql$/; ($unreleased // '') !~ /(?<![\d.])\Q$version\E(?:\.0)?(?!\.?\d)/ } sort keys %path_of;

rule("$LIST has each released script", grep { !$sum_of{$_} } @released);

# An archive is megabytes, which each checkout would carry for ever.
my $history = text_of('test/releases/history.txt');
my $newest = ($history =~ /^(\d\S*) +clusters /mg)[-1];
my %belongs_in_tree = map { $_ => 1 } $history =~ /^\Q$newest\E +\w+ +tree +(\S+)/mg;

rule('the tree has only the archives of the newest release', grep { /\.tar\.xz$/ && !$belongs_in_tree{$_} } @tracked);

done_linting();
