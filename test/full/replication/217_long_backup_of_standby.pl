# A standby goes on following during its own base backup, and can be promoted meanwhile. The backup opens, whenever
# its files were copied, also if nothing folds the stash before the end of recovery.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLongBackup;
use QlogNode;
use Test::More;

my ($rounds, $keys) = (40_000, 15_000);
my $primary = QlogLongBackup::server('primary', "qlog.state_memory = '4MB'", "qlog.checkpoint_timeout = '100ms'");
my $standby = QlogNode->new('standby');

$primary->backup('first');
$standby->init_from_backup($primary, 'first', has_streaming => 1);
chmod 0700, $standby->qlog_dir or die $!;
$standby->start;
$standby->poll_sql(q{select ready from qlog_stat_queues where queue = 'kept'}, 100);

my ($tool, $unfinished) = map { QlogLongBackup::begin($standby) } 1, 2;
my $frozen = QlogLongBackup::frozen_store($standby);
my $early = QlogLongBackup::copy_files($standby, 'early');
my @segments = glob $standby->qlog_dir . '/replication/stash.*';

is(QlogLongBackup::work($primary, $rounds, $keys), '', 'the primary does its work');
ok($standby->poll_sql(q{select ready from qlog_stat_queues where queue = 'kept'}, 101), 'the standby follows during its backup');
$standby->sql('select qlog_checkpoint()');
is(QlogLongBackup::frozen_store($standby), $frozen, 'the store that is copied has not changed');
cmp_ok(scalar(() = glob $standby->qlog_dir . '/replication/stash.*'), '>', scalar @segments, 'the stash has grown');
is(scalar(grep { !-e } @segments), 0, '... and has lost no segment');

my $late = QlogLongBackup::copy_files($standby, 'late');
my $label = $tool->value('select labelfile from pg_backup_stop(false)');
foreach my $path ($early, $late)
{
	append_to_file("$path/backup_label", $label);
	system_or_bail('cp', $standby->data_dir . '/global/pg_control', "$path/global/");
}
ok(-e "$late/qlog/store/pgsql_tmp.qlog_store/data.mdb", 'a tool may copy the second store too');
$primary->sql('select pg_switch_wal()');
$primary->stop;

$standby->promote;
QlogLongBackup::check($standby, $rounds, $keys, 'promoted during its backup');
$unfinished->close;
$standby->wait_until(sub { !-e QlogLongBackup::second_store($standby) }, 'the second store to replace the first');
isnt(QlogLongBackup::frozen_store($standby), $frozen, 'afterwards the checkpoint is in place');
$standby->stop;

QlogLongBackup::restore($primary, $early, $rounds, $keys, 'copied early', archive => 1, conf => 'hot_standby = off');
QlogLongBackup::restore($primary, $late, $rounds, $keys, 'copied late', archive => 1);
done_testing();
