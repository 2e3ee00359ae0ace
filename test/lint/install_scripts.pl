#!/usr/bin/perl
# make install removes the scripts that earlier releases have installed and that this one lacks, because PostgreSQL would
# still use them. This runs that step on a directory with such scripts and with today's. Prints TAP.

use strict;
use warnings;

use File::Basename 'basename';
use File::Path 'make_path';
use File::Temp 'tempdir';
use Test::More;

delete @ENV{qw(MAKEFLAGS MAKELEVEL MFLAGS)};
my $root = tempdir(CLEANUP => 1);
my $pg_config = $ENV{PG_CONFIG} || 'pg_config';
my $make = "make -s --no-print-directory PG_CONFIG='$pg_config' DESTDIR='$root'";
my $folder = $root . qx{'$pg_config' --sharedir} =~ s/\n//r . '/extension';

my @stale = ((map { "qlog--1.$_.sql" } 2 .. 11), map { ("qlog_jobs--1.$_.sql", "qlog_jobs--1.3--1.$_.sql") } 4 .. 11);
my @kept = ('pgmq--1.5.sql', map { basename($_) } split ' ', qx{$make show-scripts});

make_path($folder);
foreach my $script (@stale, @kept)
{
	open(my $file, '>', "$folder/$script") or die "cannot create $script: $!\n";
	close $file;
}

like(scalar qx{$make -n -o all install}, qr/^rm -f .*qlog_jobs--1\.6\.sql/m, 'make install has the step');
is(system("$make remove-stale-scripts"), 0, 'it succeeds');
is_deeply([ sort map { basename($_) } glob "$folder/*" ], [ sort @kept ], "it leaves only today's and other scripts");

done_testing();
