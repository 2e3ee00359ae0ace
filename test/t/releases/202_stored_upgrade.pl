# The steps of an upgrade: the directory has its new version before redo stores anything, standbys go on following or say why they
# cannot, and qlog_dump speaks to programs of both releases.
use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogArchived;
use Test::More;

QlogArchived::require_platform();
my $first = QlogArchived->new('1.0-f6931f8');
my $second = QlogArchived->new('1.0-173db48');

# Both releases refuse a directory whose IDENTITY has a version above 1.
sub version_of
{
	my ($node) = @_;

	return (slurp_file($node->qlog_dir . '/IDENTITY') =~ /\Aformat_version = (\d+)$/m)[0];
}

# Starts the standby and then its primary with this library, and waits until the standby has replayed a new push.
sub upgrade_pair
{
	my ($release, $layout) = @_;
	my $primary = $release->node("$layout-killed", "wal_keep_size = '64MB'");
	my $standby = $release->node("$layout-standby-killed", "primary_conninfo = '" . $primary->connstr . "'", "wal_retrieve_retry_interval = '100ms'");

	$standby->start;
	$primary->start;
	$release->update($primary, "$layout-killed");
	$primary->sql(q{select queue_push('last of all', '"after the upgrade"')});
	$standby->poll_sql("select pg_last_wal_replay_lsn() >= '" . $primary->lsn('flush') . "'");
	return ($primary, $standby);
}

# Without hot_standby nothing of qlog runs but redo.
{
	my $node = $first->node('flat-killed', 'hot_standby = off');

	is(version_of($node), 1, 'a release has stored version 1');
	$node->set_standby_mode;
	$node->start;
	$node->wait_until(sub { my @segments = glob $node->qlog_dir . '/replication/stash.*' }, 'redo');
	is(version_of($node), 10, 'older libraries refuse a directory into which redo has written');
	$node->stop('immediate');
}

# A later version is refused in the same way.
{
	my $node = $second->node('flat-clean');
	my $identity = $node->qlog_dir . '/IDENTITY';
	my $newer = slurp_file($identity) =~ s/= 1$/= 11/mr . "novelty = 1\n";

	unlink $identity or die "unlink: $!";
	append_to_file($identity, $newer);
	$node->start;
	my (undef, undef, $error) = $node->psql('postgres', "select queue_push('plain', '1')");
	like($error, qr/format version is 11, this program knows 10/i, 'a newer directory is refused');
	like(slurp_file($node->logfile), qr/HINT:  Install the version of qlog that wrote these files/, 'with the remedy');
	is(slurp_file($identity), $newer, 'and keeps its version');
	$node->stop;
}

# The store is lost, so the start takes the snapshot of the old release.
{
	my $node = $first->node('flat-clean');

	unlink $node->qlog_dir . '/store/data.mdb' or die "unlink: $!";
	$node->start;
	$first->update($node, 'flat-clean');
	$first->shows($node, 'flat-clean', 'look', 'opens from its snapshot');
	like(slurp_file($node->logfile), qr/begins with the snapshot/, 'as the log says');
	$node->sql("select queue_pop('rolled', auto_ack => true)");
	like(join("\n", $first->differences($node, 'flat-clean', 'look')), qr/^missing: postgres\|message\|rolled\|/m,
		'the comparison notices one missing message');
	$node->stop;
}

# A standby of the first release that has received no queue work has no stash.
{
	my $node = $first->node('flat-clean');

	$node->set_standby_mode;
	$node->start;
	$first->update($node, 'flat-clean');
	$first->shows($node, 'flat-clean', 'look', 'is promoted without a stash');
	$node->stop;
}

{
	my ($primary, $standby) = upgrade_pair($second, 'flat');
	my $all = q{select md5(string_agg(concat_ws(' ', q.queue, m.message_id, m.payload), ',' order by q.queue, m.message_id)), count(*) > 900
		from qlog_queues q, queue_peek(q.queue, batch => 10000) m where q.replicated};
	my $expected = $primary->sql($all);

	$primary->stop;
	$standby->promote;
	like($expected, qr/\|t$/, 'the upgraded primary of 1.0-173db48 has its messages');
	is($standby->sql($all), $expected, 'and its standby has followed it through the upgrade');
	$standby->stop;
}

# Work on queues alone never reached a standby of the first release, so it cannot hold what its primary goes on from.
{
	my ($primary, $standby) = upgrade_pair($first, 'flat');

	$standby->wait_until(sub { $standby->log_contains('needs a new base backup') }, 'the follower to stop');
	$standby->promote;
	is($standby->sqlstate('select count(*) from qlog_queues'), '55000', 'a standby of 1.0-f6931f8 refuses to serve with a gap');
	$standby->stop;
	$primary->backup('anew');
	my $anew = QlogNode->new('anew');
	$anew->init_from_backup($primary, 'anew', has_streaming => 1);
	$primary->stop;
	$anew->start;
	$anew->promote;
	$first->shows($anew, 'flat-killed', 'look', 'a new base backup has everything');
	$anew->stop;
}

{
	my $killed = $first->node('flat-killed');
	my $standby = $first->node('flat-standby-killed');
	my (undef, $log) = $killed->qlog_dump($killed->log_dir(0) . '/r00000001.qlog');
	my (undef, $all) = $killed->qlog_dump;
	my ($status, $stash) = $standby->qlog_dump($standby->qlog_dir . '/replication/stash');
	my ($old, $new, $seq) = $stash =~ /kind=epoch .*old_epoch=(\d+) .* epoch=(\d+) seq=(\d+)/;

	is($status, 0, 'qlog_dump reads the stash of 1.0-f6931f8');
	like($log, qr/epoch epoch=$new previous=$old first_seq=$seq /, 'and its epoch record, which agrees with the log of the primary');
	like(($standby->qlog_dump)[1], qr/kind=epoch .*old_epoch=$old /, 'also as a part of its directory');
	like($all, qr/ side=\d+ side_position=\d+ /, 'fields of effects have their present names');
	like($log, qr/release .* reason=1 messages=3 batch=0/, 'a release of several messages is read');
	like($log, qr/nack .* spared=0 reason=again/, 'and so is a nack');
}

done_testing();
