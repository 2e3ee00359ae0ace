#!/usr/bin/perl
# The source archive of "make dist" is complete, and its META.json is true. Prints TAP.

use strict;
use warnings;
use JSON::PP;
use Test::More;

my ($archive, $name) = `src/packaging/package.sh dist` =~ m{(build/dist/(.*)\.tar\.gz)} or BAIL_OUT('make dist failed');
my %files = map { s{^\Q$name\E/}{}r => 1 } split /\n/, `tar -tf $archive`;
my $meta = decode_json(scalar `tar -xOf $archive $name/META.json`);

is(join(' ', grep { !$meta->{$_} } qw(name version abstract maintainer license provides meta-spec)), '', 'META.json has the keys that PGXN requires');
like($meta->{version}, qr/^\d+\.\d+\.\d+(-dev)?$/, 'its version is semantic');
is_deeply([ sort keys %{ $meta->{provides} } ], [ sort grep { $_ ne 'pgmq' } map { /(\w+)\.control$/ } keys %files ],
	'it names every extension but pgmq, whose name belongs to another project');
ok($files{$_}, "the archive has $_")
  foreach qw(Makefile LICENSE CHANGELOG.md SECURITY.md), sort map { @$_{qw(file docfile)} } values %{ $meta->{provides} };
is(join(' ', grep { !$files{$_} } `tar -xOf $archive $name/CHANGELOG.md $name/SECURITY.md` =~ /\]\((?!https?:)([^)#]+)/g),
	'', 'the links of the pages at its top lead to files');
is(join(' ', grep { /\.(?:tar|tgz|gz|xz|zip)$/ } sort keys %files), '', 'it holds no other archive');

done_testing();
