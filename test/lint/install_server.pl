#!/usr/bin/perl
# make install refuses a server that is older than its headers, before it copies a file. Prints TAP.

use strict;
use warnings;
use File::Temp qw(tempdir);
use Test::More;

delete @ENV{qw(MAKEFLAGS MAKELEVEL MFLAGS)};
my $dir = tempdir(CLEANUP => 1);
my $pg_config = $ENV{PG_CONFIG} || 'pg_config';

sub put
{
	my ($name, $text) = @_;

	open(my $file, '>', "$dir/$name") or die $!;
	print $file $text;
	close $file;
	return chmod 0755, "$dir/$name";
}

sub verdict
{
	my ($server, $headers) = @_;

	put('postgres', "#!/bin/sh\necho 'postgres (PostgreSQL) $server (Debian $server-1)'\n");
	put('pg_config.h', qq{#define PG_VERSION "$headers (Debian $headers-1)"\n#define PG_VERSION_NUM 1\n});
	my $said = `src/packaging/check_server.sh '$dir' '$dir' 2>&1`;
	return $? == 0 ? 'ok' : $said;
}

like(verdict('15.18', '15.20'), qr/server is PostgreSQL 15\.18, but its headers are those of 15\.20/, 'an older server is refused');
isnt(verdict('15.9', '15.10'), 'ok', 'versions compare as numbers');
isnt(verdict('19rc1', '19.1'), 'ok', 'a release candidate is older than a minor release');
is(verdict(@$_), 'ok', "server $_->[0] takes headers $_->[1]") foreach [ '15.20', '15.20' ], [ '15.10', '15.9' ], [ '19rc1', '19rc1' ];

my ($first) = `make -s -n -o all install PG_CONFIG='$pg_config'`;
like($first, qr/check_server\.sh/, 'make install begins with the check');
unlike(scalar `make -s -n -o all install PG_CONFIG='$pg_config' DESTDIR='$dir'`, qr/check_server/, 'but not for another root');

done_testing();
