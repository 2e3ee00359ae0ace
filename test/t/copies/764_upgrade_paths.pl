# pg_upgrade brings the queues if the new PGDATA lies inside the old one, as when a container has only one volume.
# It is run with paths that begin with "..", from a directory that was reached through a symbolic link.

use strict;
use warnings;

use Cwd qw(getcwd);
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogUpgrade;
use Test::More;

# A shell would expand this name, which the old server gets only on its command line.
my $directory = 'queues $HOME';
my $old = QlogNode->started('old', conf => [ "qlog.data_directory = '$directory'", 'fsync = off' ]);
$old->sql(q{select queue_push_batch('mail', '{1,2,3}')});
$old->stop;
$old->append_conf('postgresql.conf', "qlog.data_directory = 'wrong'");

my $new = new_cluster('new');
rename $new->data_dir, $old->data_dir . '/new' or die "rename: $!";

# pg_upgrade runs its servers with fsync off. This library leaves a file if the copy of the queues is synced all the same.
my $spy = $new->basedir . '/spy';
append_to_file("$spy.c", <<"C");
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

int
fsync(int fd)
{
	char		link[64];
	char		path[4096] = "";

	snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
	if (readlink(link, path, sizeof(path) - 1) > 0 && strstr(path, ".staged/IDENTITY") != NULL)
		close(creat("$spy.synced", 0600));
	return 0;
}
C
system_or_bail('gcc', '-shared', '-fPIC', '-o', "$spy.so", "$spy.c");

my $start = getcwd;
my $link = $new->basedir . '/link';
mkdir $old->basedir . '/work' or die "mkdir: $!";
symlink $old->basedir . '/work', $link or die "symlink: $!";
chdir $link or die "chdir: $!";
{
	local $ENV{PWD} = $link;
	local $ENV{LD_PRELOAD} = "$spy.so";

	command_ok(
		[
			'pg_upgrade', '--no-sync', '--link', '-b', $old->config_data('--bindir'), '-d', '../pgdata', '-D', '../pgdata/new',
			'-s', $new->host, '-p', $old->port, '-P', $new->port, '-o', q{-c 'qlog.data_directory=queues \$HOME'}
		],
		'pg_upgrade succeeds');
}
chdir $start or die "chdir: $!";
ok(-e "$spy.synced", 'and syncs the copy');

rename $old->data_dir . '/new', $new->data_dir or die "rename: $!";
$new->start;
is($new->sql(q{select string_agg(payload::text, '') from queue_peek('mail')}), '123', 'the messages are there');
$new->stop;

done_testing();
