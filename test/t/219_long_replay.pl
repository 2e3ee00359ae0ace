# A replay frees the objects of dropped queues as it goes. If it has staged rows, it does not wait for a base backup that
# began during the start, and that backup opens too.

use strict;
use warnings;

use Digest::MD5 ();
use PostgreSQL::Test::Utils;
use QlogLongBackup;
use QlogNode;
use Test::More;

my ($rounds, $keys) = (10, 15_000);
my $node = QlogLongBackup::server('main', "qlog.state_memory = '4MB'", "qlog.checkpoint_timeout = '50ms'");
my $tool = QlogLongBackup::begin($node);

# Delayed messages never leave memory. All these together would fill it twice.
$node->sql(q{set synchronous_commit = off;
	do $$ begin for round in 1 .. 40 loop
		perform queue_push('brief', '1', deliver_at => now() + interval '1 day') from generate_series(1, 2500); commit;
		perform queue_drop('brief'); commit;
		perform qlog_checkpoint(); end loop; end $$});
is(QlogLongBackup::work($node, $rounds, $keys), '', 'queues come and go during a backup');

# The start finds a backup running, so it begins with the frozen store.
$node->append_conf('postgresql.conf', "qlog.debug_stop = 'divert-before-settle'");
$node->kill9_everything;
$node->start;
$tool = QlogLongBackup::begin($node);
my $frozen = QlogLongBackup::frozen_store($node);
append_to_file($node->data_dir . '/pgsql_tmp.qlog_go_on', '');

is($node->sql(q{select ready from qlog_stat_queues where queue = 'keyed'}), $keys, 'the queues open during the next backup');
ok(-e QlogLongBackup::second_store($node), '... with the staged rows in a second store');
my $path = QlogLongBackup::copy_files($node, 'during');
append_to_file("$path/backup_label", $tool->value('select labelfile from pg_backup_stop(false)'));
is(Digest::MD5::md5_hex(slurp_file("$path/qlog/store/data.mdb")), $frozen, '... and not in the first');
QlogLongBackup::restore($node, $path, $rounds, $keys, 'that backup', conf => "qlog.debug_stop = ''");
QlogLongBackup::check($node, $rounds, $keys, 'the original');
$node->stop;
done_testing();
