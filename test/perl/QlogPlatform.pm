# QlogPlatform: what the system under the tests can do, and small C libraries that change it.

package QlogPlatform;

use strict;
use warnings;

use POSIX ();
use PostgreSQL::Test::Utils;

# Does qlog use syncfs() for the servers of this test? stat(1) calls ext4 "ext2/ext3".
sub uses_syncfs
{
	my ($major, $minor) = (POSIX::uname())[2] =~ /^(\d+)\.(\d+)/;
	my ($type) = run_command([ 'stat', '-f', '-c', '%T', $PostgreSQL::Test::Utils::tmp_check ]);

	return $major * 1000 + $minor >= 5017 && $type =~ m{^(?:ext2/ext3|xfs|tmpfs)$};
}

# library(NAME, SOURCE, FLAGS...): compiles a shared library and returns its path.
sub library
{
	my ($name, $source, @flags) = @_;
	my $path = "$PostgreSQL::Test::Utils::tmp_check/$name";

	append_to_file("$path.c", $source);
	system_or_bail('gcc', '-D_GNU_SOURCE', '-shared', '-fPIC', @flags, '-o', "$path.so", "$path.c", '-ldl');
	return "$path.so";
}

1;
