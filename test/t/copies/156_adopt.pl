# qlog_adopt in a cluster with another identifier, a lower timeline, lower WAL positions and swapped OIDs, killed at each step.
# test/long/160_pg_upgrade.pl runs pg_upgrade itself.

use strict;
use warnings;

use File::Path qw(rmtree);
use PostgreSQL::Test::Utils;
use QlogMove;
use QlogNode;
use QlogWire;
use Test::More;

my $old = QlogNode->started('old', init => { allows_streaming => 1 }, conf => ["qlog.debug_snapshots = off"]);
next_timeline($old);
$old->sql('select pg_current_xact_id(); select pg_switch_wal();' x 3);
my $lease = fill_shop($old);

# The last checkpoint is held back, so that the adoption has to replay a commit of the old timeline.
$old->sql('select qlog_checkpoint(true)');
$old->stop;
system_or_bail('cp', '-a', $old->qlog_dir . '/store', $old->basedir);
$old->start;
my $last = QlogWire->to($old, dbname => 'shop');
$last->query(q{set qlog.debug_stop = 'commit-event-before-settle'});
$last->send_query(q{select pg_current_xact_id(), queue_push('orders', '"last"')});
$old->wait_for_log(qr/stopped at/);
is($old->sql('select problem from qlog_upgrade_check()'), 'a transaction is committing to it', 'the check reports an undecided push');
append_to_file($old->data_dir . '/pgsql_tmp.qlog_go_on', '');
$last->result;
$last->close;
$old->poll_sql('select unlogged_decisions = 0 from qlog_stat_log');
my $contents = shop_contents($old);
my ($rc, $out, $err) = $old->psql('postgres', 'select * from qlog_upgrade_check()');
is($out, 'shop|orders|alice|1002|1|1|', 'the check lists the queues of other databases');
like($err, qr/take along these queues and their 1004 messages/, 'and counts the messages');
my $maps = $old->sql(q{select format('databases => %L, roles => %L',
	(select jsonb_object_agg(oid, datname) from pg_database), (select jsonb_object_agg(oid, rolname) from pg_roles))});
my $alice = $old->sql(q{select 'alice'::regrole::oid});
$old->stop;
system_or_bail('cp', '-a', $old->basedir . '/store', $old->qlog_dir);

# Some OIDs are skipped by a restart, so the roles get theirs by force: each has the old OID of the other.
my $new = QlogNode->started('new');
$new->sql(qq{create role alice; create role "Bob B"; create database shop oid = 99999; set allow_system_table_mods = on;
	update pg_authid set oid = oid::int + 500000 where oid > 16383;
	update pg_authid set oid = $alice + (rolname = 'alice')::int where oid > 16383});
$new->safe_psql('shop', 'create extension qlog');
is($new->sqlstate('select qlog_adopt()'), '55000', 'a directory of its own is not adopted');
$new->stop;
rmtree($new->qlog_dir);
rename $old->qlog_dir, $new->qlog_dir or die $!;
$new->append_conf('postgresql.conf', "qlog.debug_stop = 'adopt-after-recovery'");
$new->start;

like(($new->psql('shop', q{select queue_push('orders', '1')}))[2], qr/HINT:.*qlog_adopt/, 'nothing is served, and the hint names the way out');
like($new->sql('select problem from qlog_adopt()'), qr/^database with OID \d+ does not exist/, 'a dry run finds the missing database');
is($new->sqlstate('select qlog_adopt(false)'), '42704', 'which refuses the adoption');
is($new->sqlstate(qq{select qlog_adopt(false, roles => '{"$alice": "alice"}')}), '22023', 'two roles cannot become one');
is($new->sql("select * from qlog_adopt($maps)"), 'shop|orders|alice|1001|1|1|', 'with maps, a dry run shows the checkpoint');
append_to_file($new->qlog_dir . '/replication/FOLLOWING', '');
is($new->sqlstate("select qlog_adopt(false, $maps)"), '55000', 'the directory of a standby is refused');
unlink $new->qlog_dir . '/replication/FOLLOWING' or die $!;
ok(!-e $new->qlog_dir . '/ADOPT', 'nothing has been asked for so far');

my $session = $new->stop_at('adopt-after-recovery', "select qlog_adopt(false, $maps)");
foreach my $next ('adopt-after-checkpoint', 'adopt-after-identity', '')
{
	$new->kill9_everything;
	$new->append_conf('postgresql.conf', "qlog.debug_stop = '$next'");
	$new->start;
	$new->wait_for_log(qr/stopped at "$next"/) if $next;
}
$session->finish;
is(shop_contents($new), $contents, 'all messages and privileges are there');
ok(!-e $new->qlog_dir . '/ADOPT', 'the request is gone');
check_shop_works($new, $lease);
$new->stop;
done_testing();
