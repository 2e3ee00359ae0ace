#!/usr/bin/perl
# A changed format has a new version number. The golden vectors are what the encoders write (test/unit/test_doc_format.c),
# and test/stored/RELEASE.formats has their digests as the last release left them. That release has passed the same check
# against the one before it. Needs no build.
#
#   test/lint/formats.pl --record RELEASE > test/stored/RELEASE.formats

use strict;
use warnings;

use Digest::MD5 'md5_hex';
use FindBin;
use lib $FindBin::Bin;
use Lint;

my $VECTORS = 'test/stored/vectors.txt';
my $HISTORY = 'test/releases/history.txt';
my $FIRST_FREE_ROW_VERSION = 8;    # the first release has used those below
my %KEY_BYTES = (A => 1, B => 9, C => 9, D => 17, E => 9, F => 9, G => 17, H => 9, I => 17);

# The version number within an example. A format that has none goes by the version of the directory.
sub version_of
{
	my ($name, $bytes, $directory) = @_;

	return unpack('x2 v', $bytes) if $name =~ /^effect /;
	return unpack('v', $bytes) if $name =~ /^wal /;
	return unpack('x49 v', $bytes) if $name eq 'record entry';
	return ord substr($bytes, $KEY_BYTES{ substr $bytes, 0, 1 } // 1) if $name =~ /^row /;
	return $bytes =~ /^Q[A-Z]+(\d)/ ? $1 : $directory;
}

# Returns { NAME => [ VERSION, DIGEST ] } for the golden vectors, and for the data directory as a whole.
sub formats_of
{
	my ($vectors, $header) = @_;
	my ($directory) = $header =~ /^#define QC_DIR_VERSION (\d+)/m or die "no QC_DIR_VERSION\n";
	my %hex = $vectors =~ /^```hex ([^\n]+)\n(.*?)^```/msg;
	my %formats;

	foreach my $name (keys %hex)
	{
		my $bytes = pack 'H*', $hex{$name} =~ s/\s//gr;
		$formats{$name} = [ version_of($name, $bytes, $directory), md5_hex($bytes) ];
	}
	$formats{'data directory'} = [ $directory, md5_hex(map { "$_ @{ $formats{$_} }" } sort keys %formats) ];
	return \%formats;
}

sub recorded
{
	my ($file) = @_;

	return { map { /^(\d+) (\w+) (.+)$/ ? ($3 => [ $1, $2 ]) : die "$file: $_\n" } split /\n/, text_of($file) };
}

# The names of the formats that differ, or are gone, without a new version number.
sub unversioned
{
	my ($then, $now) = @_;

	return grep {
		my ($old, $new) = ($then->{$_}, $now->{$_});
		!$new || ($old->[1] ne $new->[1] && ($new->[0] <= $old->[0] || (/^row / && $new->[0] < $FIRST_FREE_ROW_VERSION)))
	} sort keys %$then;
}

if (@ARGV == 2 && $ARGV[0] eq '--record')
{
	my ($commit) = `test/releases/history.sh commit $ARGV[1]` =~ /(\w+)/ or die "$HISTORY has no source of $ARGV[1]\n";
	my $formats = formats_of(map { scalar `git show $commit:$_` } $VECTORS, 'src/core/dir/dir.h');
	print "@{ $formats->{$_} } $_\n" foreach sort keys %$formats;
	exit 0;
}

my ($vectors, $header) = map { text_of($_) } $VECTORS, 'src/core/dir/dir.h';
my $today = formats_of($vectors, $header);
my @releases = text_of($HISTORY) =~ /^(\d\S*) +clusters /mg;
my $tests = join '', map { text_of($_) } grep { m{^test/(?:t|full)/} } @tracked;
my (undef, @superseded) = text_of('doc/changelog.md') =~ /^## (\d+\.\d+\.\d+)/mg;

rule('a format that differs from that of the last release has a new version number, and so has the data directory',
	unversioned(recorded("test/stored/$releases[-1].formats"), $today));

my $longer = formats_of($vectors =~ s/(```hex effect nack\n[^`]*)/${1}00\n/r, $header);
die "one more byte in an effect is not noticed\n" unless join(',', unversioned($today, $longer)) eq 'data directory,effect nack';

rule('a test opens the clusters of each release', grep { index($tests, "QlogArchived->new('$_')") < 0 } @releases);

# The release 1.6.0 is named 1.6. Of the two releases of 1.0, the changelog means the second.
my %name_of = ((map { $_ => s/\.0$//r } @superseded), '1.0.0' => '1.0-173db48');
my %is_stored = map { $_ => 1 } @releases;
rule('each release before the newest has stored clusters', grep { !$is_stored{ $name_of{$_} } } @superseded);

done_linting();
