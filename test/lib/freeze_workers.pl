#!/usr/bin/perl
# Stops and continues qlog's background workers at seeded times, until it gets SIGTERM.
# That shows a test which assumes that a worker has made progress, instead of waiting for it.
#
#   freeze_workers.pl SEED DIRECTORY
#
# It touches only the servers whose data lies below DIRECTORY. At its end it prints the number of stops.

use strict;
use warnings;

use POSIX qw(SIGSTOP);
use Time::HiRes qw(sleep);

my $LONGEST_RUN = 0.8;     # seconds
my $LONGEST_STOP = 1.2;

my ($seed, $directory) = @ARGV;
my $parent = getppid;
my ($ends, $stops) = (0, 0);

# Returns a file of a process, or nothing if the process has ended.
sub proc_file
{
	my ($pid, $name) = @_;

	open(my $file, '<', "/proc/$pid/$name") or return '';
	my $text = do { local $/ = undef; <$file> };
	close $file;
	return $text // '';
}

sub is_stopped { return proc_file($_[0], 'status') =~ /^State:\s+T/m }

sub running_workers
{
	my @below = grep { index(readlink("/proc/$_/cwd") // '', "$directory/") == 0 } map { m{(\d+)$} } glob '/proc/[0-9]*';

	return grep { proc_file($_, 'cmdline') =~ /^postgres: (?:\S+: )?qlog / && !is_stopped($_) } @below;
}

# A test may stop a worker too. If the worker is stopped already, that second signal stays pending.
sub test_has_stopped
{
	my ($pid) = @_;
	my $status = proc_file($pid, 'status');
	my ($pending) = $status =~ /^ShdPnd:\s+\w*(\w{8})$/m;

	return $status =~ /^State:\s+T/m && hex($pending) & (1 << (SIGSTOP - 1));
}

local @SIG{qw(TERM INT HUP)} = (sub { $ends = 1 }) x 3;
srand $seed;
while (!$ends && getppid == $parent)
{
	sleep rand $LONGEST_RUN;
	last if $ends;

	my @workers = running_workers();
	kill 'STOP', @workers;
	$stops++ if @workers;
	sleep rand $LONGEST_STOP;
	kill 'CONT', grep { !test_has_stopped($_) } @workers;
}
print "$stops\n";
