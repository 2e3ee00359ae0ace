# pg_upgrade brings queues whose directories lie outside PGDATA, or fails while the old cluster is whole.

use strict;
use warnings;

use File::Path qw(rmtree);
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogUpgrade;
use Test::More;

my $outside = PostgreSQL::Test::Utils::tempdir;

# The data directory gets a new path, the checkpoint an existing empty directory, and the journal stays.
my @old = ("qlog.data_directory = '$outside/old'", "qlog.checkpoint_directory = '$outside/old_store'", "qlog.journal_directory = '$outside/journal'");
my @new = map { s{/old}{/new}r } @old;
my $old = QlogNode->started('old_outside', conf => \@old);
my $messages = q{select string_agg(payload::text, '') from queue_peek('mail')};

$old->sql(q{select queue_push_batch('mail', '{1,2,3}')});
$old->stop;
like(upgrade($old, new_cluster('without_site', @new[ 0, 1 ])), qr/have no place in the new one.*HINT:  Correct "qlog.journal_directory"/s,
	'pg_upgrade fails if a site is not set');

mkdir "$outside/new_store", 0700 or die "mkdir: $!";
my $overtaken = new_cluster('overtaken', @new);
is(upgrade($old, $overtaken), '', 'pg_upgrade with directories outside');

# Times of files are compared in whole seconds.
my $upgraded_at = time;
$old->wait_until(sub { time > $upgraded_at }, 'the next second');
$old->start;
is($old->sql("select from queue_push('mail', '4'), queue_create('other'); $messages") =~ s/\s//gr, '1234', 'the old cluster is usable until the new one has started');
$old->stop;
$overtaken->start;
ok($overtaken->sqlstate($messages), 'the new one then serves no queue');
like(slurp_file($overtaken->logfile), qr/journal" is in use, or has changed since pg_upgrade/, 'and says why');
$overtaken->stop;

# Any part of another cluster's checkpoint is in the way, and stays untouched.
mkdir "$outside/new_store/store" or die "mkdir: $!";
like(upgrade($old, new_cluster('occupied', @new)), qr/new_store" has the files of another cluster.*"qlog.checkpoint_directory"/s,
	'pg_upgrade fails if a site has leftovers');
rmdir "$outside/new_store/store" or die "rmdir: $!";

my $new = new_cluster('new_outside', @new);
is(upgrade($old, $new), '', 'pg_upgrade is repeated');
rename $_, "$_.away" or die "rename: $!" foreach $old->data_dir, "$outside/old", "$outside/old_store";
$new->start;
is($new->sql($messages) . leftovers_in($new->data_dir, $outside), '1234', 'and brings all messages');
$new->stop;

# Had that been a rehearsal, it would have taken the journal that both clusters name. Without its PGDATA, the old server starts again.
rename $new->data_dir, $new->data_dir . '.away' or die "rename: $!";
rename "$_.away", $_ or die "rename: $!" foreach $old->data_dir, "$outside/old", "$outside/old_store";
my @third = map { s{/old}{/third}r } @old;
like(upgrade($old, new_cluster('after_rehearsal', @third)), qr/journal" is missing, or another cluster has used it since/,
	'pg_upgrade fails if another cluster has used a site of the old one');

# A copy by hand, whose journal is that of the other cluster.
my $mixed = new_cluster('mixed', @third, 'qlog.upgrade_queues = off');
is(upgrade($old, $mixed), '', 'pg_upgrade without the queues');
system_or_bail('cp', '-a', "$outside/old$_", "$outside/third$_") foreach '', '_store';
$mixed->start;
like(($mixed->psql('postgres', 'select qlog_adopt(dry_run => false)'))[2], qr/ERROR:  the directory "[^"]*journal" has the files of another cluster/,
	'qlog_adopt refuses such a site too');
$mixed->stop;
rename $new->data_dir . '.away', $new->data_dir or die "rename: $!";

my $last = new_cluster('in_place', "shared_preload_libraries = ''");
is(upgrade($new, $last), '', 'a further pg_upgrade, whose new server does not preload qlog');
$last->append_conf('postgresql.conf', join "\n", "shared_preload_libraries = 'qlog'", @new);
$last->start;
is($last->sql($messages), '1234', 'directories that both clusters name are adopted in place');
$last->stop;

# PGDATA has a symbolic link to another disk.
my $linked = QlogNode->started('linked');
$linked->sql(q{select queue_push('mail', '5')});
$linked->stop;
system_or_bail('mv', $linked->qlog_dir, "$outside/disk");
symlink "$outside/disk", $linked->qlog_dir or die "symlink: $!";
my $follower = new_cluster('follower');
is(upgrade($linked, $follower, '--link'), '', 'pg_upgrade with a symbolic link');
rmtree($linked->data_dir);
like(upgrade($follower, new_cluster('too_soon')), qr/has not yet taken over the queues from its own upgrade/, 'a second pg_upgrade needs a start in between');
$follower->start;
is($follower->sql($messages), 5, 'the messages are there');
ok(-l $follower->qlog_dir, 'and stay on their disk');
$follower->stop;

done_testing();
