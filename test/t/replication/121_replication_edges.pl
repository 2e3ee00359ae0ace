# A rolled-back answer before a release, a restore to a time within queue work alone, and waits for a standby that is gone.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use QlogWire;
use Test::More;

my $x = QlogLine::primary('x', 'autovacuum = off');
my $y = QlogLine::standby('y', $x);

# No table changes from here to the end of the archive.
$x->sql("select queue_push('q', '1')");
my $time = $x->sql('select clock_timestamp()');
$x->sql('select pg_sleep(0.101)');
$x->sql("select queue_ack(lease_id) from queue_pop('q')");
my $file = $x->sql('select pg_walfile_name(pg_switch_wal())');
$x->poll_sql("select last_archived_wal >= '$file' from pg_stat_archiver");
my $z = QlogNode->new('z');
$z->init_from_backup($x, 'for_y', has_restoring => 1, standby => 0);
chmod 0700, $z->qlog_dir or die $!;
$z->append_conf('postgresql.conf', "recovery_target_time = '$time'\nrecovery_target_action = promote\narchive_mode = off");
$z->start;
$z->poll_sql('select not pg_is_in_recovery()');
is($z->sql("select payload from queue_pop('q')"), 1, 'a restore to a time stops before a later ack');
$z->stop('immediate');

# Without guards no decision is logged between the answers and the release, except that of the rollback.
$x->sql("select queue_push('q', g::text, 'p') from generate_series(1, 4) g");
my @rows = map { [ split /\|/ ] } split /\n/, $x->sql("select lease_id, message_id from queue_pop('q', batch => 4, lease => '1 h')");
my $lease = $rows[0][0];
my ($loser, $winner) = map { QlogWire->to($x) } 1, 2;
$x->freeze('qlog guard');
$x->sql("begin; insert into t values (1); select queue_ack($lease, array['$rows[0][1]']::uuid[]); commit");
$_->query('begin isolation level serializable; select count(*) from t') foreach $loser, $winner;
$loser->query("insert into t values (2); select queue_ack($lease, array['$rows[1][1]', '$rows[2][1]']::uuid[])");
$winner->query('insert into t values (3); commit');
eval { $loser->query('commit') };
is($x->sql("select leased from qlog_stat_queues where queue = 'q'"), 3, 'the second answer is rolled back at its commit');
$x->sql("select queue_renew($lease, '1 ms')");
$x->poll_sql('select count(*) = 0 from qlog_leases');
$x->thaw;
QlogLine::same($y, $x, 'the standby charges the same messages');

$y->stop;
$x->sql("select queue_push('o', '1', dedup_id => 'twin'), queue_push('again', '1'); select queue_nack(lease_id) from queue_pop('again')");
$x->append_conf('postgresql.conf', "synchronous_standby_names = 'y'");
$x->restart;
$x->sql('checkpoint; select count(*) from qlog_queues');
is($x->sqlstate("set statement_timeout = '300ms'; select $_->[1]"), '57014', "$_->[0] does not succeed without the standby")
  foreach [ 'a duplicate of a push from before the start', "queue_push('o', '1', dedup_id => 'twin')" ],
  [ 'a redelivery', "queue_pop('again')" ];

done_testing();
