#!/usr/bin/perl
# Runs a command, and writes the CPU seconds of all that it has started to a file. Ends with the command's exit code.
#
#   cpu_time.pl FILE COMMAND [ARGUMENT...]

use strict;
use warnings;

use POSIX qw(WNOHANG);

my $PR_SET_CHILD_SUBREAPER = 36;
my ($file, @command) = @ARGV;

# A server leaves the process that has started it. It becomes a child of this one, so that its time counts.
syscall(SYS_prctl(), $PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) if do 'syscall.ph';

my $pid = fork // die "fork: $!\n";
if ($pid == 0)
{
	exec { $command[0] } @command or die "$command[0]: $!\n";
}
1 while wait != $pid;
my $status = $?;
1 while waitpid(-1, WNOHANG) > 0;

my (undef, undef, $user, $system) = times;
open(my $out, '>', $file) or die "$file: $!\n";
printf $out "%.1f\n", $user + $system;
close $out or die "$file: $!\n";
exit($status & 127 ? 128 + ($status & 127) : $status >> 8);
