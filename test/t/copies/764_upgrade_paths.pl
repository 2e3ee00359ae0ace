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

my $start = getcwd;
my $link = $new->basedir . '/link';
mkdir $old->basedir . '/work' or die "mkdir: $!";
symlink $old->basedir . '/work', $link or die "symlink: $!";
chdir $link or die "chdir: $!";
{
	local $ENV{PWD} = $link;

	command_ok(
		[
			'pg_upgrade', '--no-sync', '--link', '-b', $old->config_data('--bindir'), '-d', '../pgdata', '-D', '../pgdata/new',
			'-s', $new->host, '-p', $old->port, '-P', $new->port, '-o', q{-c 'qlog.data_directory=queues \$HOME'}
		],
		'pg_upgrade succeeds');
}
chdir $start or die "chdir: $!";

rename $old->data_dir . '/new', $new->data_dir or die "rename: $!";
$new->start;
is($new->sql(q{select string_agg(payload::text, '') from queue_peek('mail')}), '123', 'the messages are there');
$new->stop;

done_testing();
