# A wall clock that a test can set, for the servers that it starts with start_shifted.
package QlogClock;

use strict;
use warnings;

use Exporter 'import';
use PostgreSQL::Test::Utils;

our @EXPORT_OK = qw(set_clock start_shifted);

sub _offset_file { return "$PostgreSQL::Test::Utils::tmp_check/offset" }

# From now on the clock is off by so many seconds.
sub set_clock
{
	my ($seconds) = @_;
	my $offset = _offset_file();

	open(my $fh, '>', "$offset.new") or die $!;
	print $fh $seconds;
	close $fh;
	rename "$offset.new", $offset or die $!;
	return;
}

# Builds a library that adds the seconds in the file to the wall clock, and returns its path.
sub _build_library
{
	my $tmp = $PostgreSQL::Test::Utils::tmp_check;
	my $offset = _offset_file();

	open(my $fh, '>', "$tmp/shift.c") or die $!;
	print $fh <<"END";
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>
#include <sys/time.h>

int
gettimeofday(struct timeval *restrict tv, void *restrict zone)
{
	static int (*real)(struct timeval *, void *);
	FILE *file = fopen("$offset", "r");
	long offset = 0;
	int rc;

	if (real == NULL)
		real = (int (*)(struct timeval *, void *)) dlsym(RTLD_NEXT, "gettimeofday");
	if (file != NULL)
	{
		if (fscanf(file, "%ld", &offset) != 1)
			offset = 0;
		fclose(file);
	}
	rc = real(tv, zone);
	tv->tv_sec += offset;
	return rc;
}
END
	close $fh;
	system_or_bail($ENV{CC} || 'cc', '-shared', '-fPIC', '-O1', '-o', "$tmp/shift.so", "$tmp/shift.c", '-ldl');
	set_clock(0);
	return "$tmp/shift.so";
}

my $library;

# Starts a server with that clock, which is right at first.
sub start_shifted
{
	my ($node) = @_;

	$library //= _build_library();
	local $ENV{LD_PRELOAD} = $library;
	$node->start;
	return;
}

1;
