# The promises of doc/operations/replication.md and backup.md: the errors of a restore with the wrong settings, none of which
# loses a message; the id of the resource manager; and that neither a base backup nor pg_rewind copies the reserve.

use strict;
use warnings;

use File::Find ();
use PostgreSQL::Test::Utils;
use QlogLine;
use QlogNode;
use Test::More;

my $page = slurp_file("$ENV{TEST_INPUTS}/doc/operations/backup.md");
my $old = QlogLine::primary('old', 'qlog.disk_reserve = 64MB');

# The apparent size of the files in a directory, in whole multiples of the reserve.
sub reserves_in
{
	my ($directory) = @_;
	my $bytes = 0;

	File::Find::find({ no_chdir => 1, wanted => sub { $bytes += -s || 0 } }, $directory);
	return int($bytes / 2**26);
}

sub await_reserve { return $_[0]->poll_sql('select disk_reserve from qlog_stat_log', 2**26) }

await_reserve($old);
is(reserves_in($old->qlog_dir), 1, 'the primary has a reserve');
$old->backup('base');
is(reserves_in($old->backup_dir . '/base/qlog'), 0, 'a base backup leaves it out');

my $id = $old->sql("select rm_id from pg_get_wal_resource_managers() where rm_name = 'qlog'");
QlogLine::joint($old, 1 .. 5);
my $segment = $old->sql('select pg_walfile_name(pg_switch_wal())');
$old->wait_until(sub { -e $old->data_dir . "/pg_wal/archive_status/$segment.done" }, 'the archiver');

my $new = QlogNode->new('new');
$new->init_from_backup($old, 'base', has_restoring => 1, standby => 0);
foreach (
	[ "shared_preload_libraries = ''", 'recovery aborted because of insufficient parameter settings' ],
	[ 'max_worker_processes = ' . $old->sql('show max_worker_processes'), "resource manager with ID $id not registered" ])
{
	my ($setting, $error) = @$_;

	$new->append_conf('postgresql.auto.conf', $setting);
	like((run_command([ 'postgres', '-D', $new->data_dir ]))[1], qr/FATAL:  $error/, "a restore without the library stops: $error");
	like($page, qr/$error/, 'the page explains this error');
}

# With the library but another layout, PostgreSQL finishes the restore and qlog does not.
$new->append_conf('postgresql.auto.conf', "shared_preload_libraries = qlog\nqlog.shards = 7");
$new->start;
$new->poll_sql('select not pg_is_in_recovery()');
is($new->sqlstate("select queue_peek('q')"), '55006', 'a restore with another layout is refused');
unlink $new->data_dir . '/postgresql.auto.conf' or die $!;
$new->restart;
is($new->sql("select string_agg(payload::text, ' ') from queue_peek('q')"), '1 2 3 4 5', 'with the right settings, nothing is lost');
await_reserve($new);

QlogLine::joint($old, 6);
$old->stop;
command_checks_all([ 'pg_rewind', '--no-sync', '-D', $old->data_dir, '--source-server', $new->connstr('postgres') ],
	0, [], [qr/Done!/], 'pg_rewind');
is(reserves_in($old->qlog_dir), 0, 'pg_rewind does not copy the reserve');
$old->append_conf('postgresql.conf', 'port = ' . $old->port);
QlogLine::follow($old, $new);
ok($old->wait_until(sub { reserves_in($old->qlog_dir) == 1 }, 'the reserve'), 'a standby makes its own reserve');
$_->stop foreach $old, $new;
done_testing();
