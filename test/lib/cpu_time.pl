#!/usr/bin/perl
# Runs a command, and writes the CPU seconds of all that it has started to a file. Ends with the command's exit code.
#
#   cpu_time.pl FILE COMMAND [ARGUMENT...]

use strict;
use warnings;

use POSIX qw(WNOHANG uname);

my $PR_SET_CHILD_SUBREAPER = 36;
my ($file, @command) = @ARGV;

# syscall.ph has the number for any processor, but takes longer to load than many a test takes to run.
my $prctl = { x86_64 => 157, aarch64 => 167 }->{ (uname)[4] } // (do('syscall.ph') && SYS_prctl());

# A server leaves the process that has started it. It becomes a child of this one, so that its time counts.
syscall($prctl, $PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) if $prctl;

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
