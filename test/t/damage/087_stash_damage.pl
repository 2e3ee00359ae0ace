# A byte of a standby's stash is damaged, and more is replayed: nothing is cut, the server log tells the place, and after the promotion the
# queues refuse to open until what is missing is given up; everything else is there then, and the damaged file is kept.

use strict;
use warnings;

use PostgreSQL::Test::Cluster;
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', init => { allows_streaming => 1 });
$node->sql("select queue_create('q'); create table t(n int primary key)");
$node->backup('base');
my $standby = QlogNode->new('standby');
$standby->init_from_backup($node, 'base', has_streaming => 1);

# Without a follower, the stash holds the only copy.
$standby->append_conf('postgresql.conf', 'hot_standby = off');
$standby->start;

sub joint
{
	my ($n) = @_;

	$node->sql("begin; insert into t values ($n); select queue_push('q', json_build_object('number', $n, 'text', repeat('x', 300))::text); commit");
	return;
}

joint($_) foreach 1 .. 5;
$node->wait_for_catchup($standby);

# Redo is to begin behind all of this.
$node->poll_sql("select count(*) = 0 from qlog_stat_workers where state = 'on guard'");
$node->sql('select qlog_checkpoint(); checkpoint; select pg_switch_wal(); checkpoint');
$node->wait_for_catchup($standby);
$standby->stop;
$standby->append_conf('postgresql.conf', 'hot_standby = on');
my ($stash) = glob $standby->qlog_dir . '/replication/stash.*';
my $before = slurp_file($stash);
is(substr($before, 0, 8), 'QNSTASH2', 'a stash has a salt');
my $third = index $before, '"number" : 3';
cmp_ok($third, '>', 0, 'the third message is in it');
QlogNode::patch($stash, $third + 1, 'N');

# Neither a damaged salt nor damage to the last record, a barrier, may look like a torn tail.
foreach my $at (10, length($before) - 1)
{
	substr($before, $at, 1) ^= "\x01";
	QlogNode::patch($stash, $at, substr($before, $at, 1));
}
my $mark = -s $standby->logfile;
$standby->start;
joint($_) foreach 6, 7;
$node->wait_for_catchup($standby);
is($standby->sql('select count(*) from t'), '7', 'replay goes on');
$standby->stop;
my $after = slurp_file($stash);
substr($before, $third + 1, 1) = 'N';
my $header = 56;
ok(substr($after, $header, length($before) - $header) eq substr($before, $header), 'nothing was cut');

like(slurp_file($standby->logfile, $mark), qr/WARNING:.*file ".*replication\/stash\.\w+" is damaged at byte (\d+)/, 'the server log tells the place');
my ($place) = slurp_file($standby->logfile, $mark) =~ /stash\.\w+" is damaged at byte (\d+)/;
cmp_ok($place, '<', $third, 'which is the beginning of the record');
command_checks_all([ 'qlog_dump', $stash ], 2, [qr/^damage.*at=$place\b/m], [], 'qlog_dump calls it damage');

# A record that was not completed is cut all the same.
my $last = (glob $standby->qlog_dir . '/replication/stash.*')[-1];
append_to_file($last, 'half a record');
$mark = -s $standby->logfile;
$standby->start;
joint(8);
$node->wait_for_catchup($standby);
unlike(slurp_file($last), qr/half a record/, 'a torn tail is cut');
$node->stop;
$standby->promote;
my (undef, undef, $err) = $standby->psql('postgres', "\\set VERBOSITY verbose\nselect queue_push('q', '1')", on_error_stop => 0);
like($err, qr/XX001: qlog is out of service.*replication\/stash\.\w+ at byte $place/s, 'promoted: refused with file and position');
like($err, qr/HINT:.*set "qlog.allow_gap" to on and reload/, 'promoted: the hint names the step');
is($standby->sql('select count(*) from t'), '8', 'promoted: the rows are there');
$standby->sql('alter system set qlog.allow_gap = on');
$standby->reload;
$standby->poll_sql("select count(*) > 0 from qlog_queues");
is($standby->sql(q{select string_agg(payload->>'number', ' ' order by (payload->>'number')::int) from queue_peek('q', batch => 100)}), '1 2 4 5 6 7 8',
	'given up: every message but the damaged one is there');
my @kept = glob "$stash.damaged";
is(scalar(@kept), 1, 'given up: the damaged file is kept');
ok(!-e $stash, 'and is the stash no more');
like(slurp_file($standby->logfile, $mark), qr/records of the stash are given up/, 'given up: told');
$standby->stop;

done_testing();
