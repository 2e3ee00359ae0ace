# The findings about standbys and base backups: their hints are true and harmless, and they end with their causes.
# Only in a release run: it makes three standbys, and restarts them often.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogHints;
use QlogLine;
use QlogWire;
use Test::More;

QlogNode::plain_layout();

my $node = hints_server(@QlogHints::PRIMARY, 'qlog.checkpoint_timeout = 100ms');
my $q = $QlogHints::QUEUE;
my $aside = PostgreSQL::Test::Utils::tempdir();

stage();
push_many(2);
$node->sql('select qlog_checkpoint(true)');

my ($log, $other_log) = map { $node->sql("select log_id from qlog_queues where queue = $_") } $q, q{'other'};
my $standby = QlogLine::standby('standby', $node);

sub move
{
	my ($from, $to) = @_;

	rename $from, $to or die "$from: $!";
	return;
}

sub replace_with_copy
{
	my ($directory, $original) = @_;

	system_or_bail('rm', '-r', $directory);
	return system_or_bail('cp', '-a', $original, $directory);
}

# Waits until the standby has the queues of the primary, and passes if the finding is gone there.
sub caught_up
{
	my ($finding, $how) = @_;

	produces_ok();
	QlogLine::same($standby, $node, 'the standby');
	return on_server($standby, sub { ended($finding, $how) });
}

subtest 'backups_fail' => sub {
	my $lost = $node->qlog_dir . '/lost+found';
	my @backup = qw(pg_basebackup --target=blackhole --wal-method=none --checkpoint=fast --no-manifest);

	# The test cannot give a directory to root, so one without permissions stands for it.
	my %steps = (
		'Remove that directory' => sub { rmdir $lost or die "$lost: $!" },
		"give it to the server's user" => sub { chmod 0700, $lost or die "$lost: $!" });

	foreach my $remedy (sort keys %steps)
	{
		mkdir $lost, 0 or die "$lost: $!";
		like(hint_of('backups_fail'), qr/\Q$remedy\E/, "the hint says: $remedy");
		like(run_tool($node, @backup)->{errors}, qr/lost\+found.*Permission denied/, 'a base backup fails');
		harmless('that step', $steps{$remedy});
		ended('backups_fail', 'with it');
		is(run_tool($node, @backup)->{status}, 0, 'a base backup succeeds');
		produces_ok();
	}
	rmdir $lost or die "$lost: $!";
};

subtest 'commit_waiting' => sub {
	my $slow = QlogWire->to($node, user => 'app');
	my $local = 'set synchronous_commit = local';
	my $pop = "$local; select string_agg(payload::text, ' ')
		from queue_pop($q, 9, partition => '%s', auto_ack => true)";

	$node->sql(q{alter system set synchronous_standby_names = '*'; select pg_reload_conf()});
	$node->poll_sql(q{select count(*) = 1 from pg_stat_replication where sync_state = 'sync'});
	$node->sql('checkpoint');    # the checkpointer publishes the setting
	as('app', "select queue_push($q, '0', '$_'); " . sprintf $pop, $_) foreach qw(a b);
	$standby->stop;

	$slow->send_query("insert into orders values (1); select queue_push($q, '1', 'a')");
	$node->poll_sql(q{select wait_event = 'SyncRep' from pg_stat_activity where pid = } . $slow->pid);
	as('app', "$local; begin; insert into orders values (2); select queue_push($q, '2', '$_'); commit") foreach qw(a b);
	like(hint_of('commit_waiting'), qr/^Look for a synchronous standby .* Other partitions are not held up/,
		'the hint');
	is(as('watcher', q{select count(*) from pg_stat_replication}), 0, 'a monitor sees that the standby is away');
	is(as('app', sprintf $pop, 'a'), '', 'the later message is hidden');
	is(as('app', sprintf $pop, 'b'), '2', 'another partition delivers');

	$standby->start;
	is($slow->result->{error}, undef, 'the commit ends when the standby answers');
	ended('commit_waiting', 'with it');
	is(as('app', sprintf $pop, 'a'), '1 2', 'both messages are delivered in order');
	$node->sql('alter system reset synchronous_standby_names; select pg_reload_conf(); checkpoint');
	$slow->close;
};

subtest 'follower_behind' => sub {
	my $follower = q{select state, error ~ 'could not store a checkpoint' from qlog_stat_follower};

	$standby->fault('store=EIO');
	$node->wait_until(sub { push_many(1); $standby->sql($follower) eq 'paused|t' }, 'the follower to pause');
	produces_ok();
	on_server(
		$standby,
		sub {
			is(hint_of('follower_behind'), 'See state and error in qlog_stat_follower.', 'the hint');
			ok($standby->poll_sql("set role watcher; $follower", 'paused|t'), 'a monitor finds the cause there');
		});
	harmless('mending the device', sub { $standby->fault('') });
	$standby->poll_sql('select state from qlog_stat_follower', 'following');
	caught_up('follower_behind', 'with the fault');
};

# Stops the standby, runs code that spoils its files, and starts it. Returns the hint that it then gives.
sub spoil
{
	my ($code) = @_;

	$standby->stop;
	$code->();
	$standby->start;
	produces_ok();
	return on_server($standby, sub { hint_of('standby_lacks_queues') });
}

sub rebuild
{
	my ($name) = @_;

	$standby->stop;
	harmless('the base backup', sub { $standby = QlogLine::standby($name, $node) });
	return caught_up('standby_lacks_queues', 'with a new standby');
}

subtest 'standby_lacks_queues: a device is missing' => sub {
	my $mount_point = $standby->log_dir($log);
	my $unmount = sub { move($mount_point, "$aside/device"); mkdir $mount_point, 0700 or die "$mount_point: $!" };

	like(spoil($unmount), qr/^If a device .* is not mounted, mount it and restart the server\./, 'the hint');
	harmless('mounting it', sub { move("$aside/device", $mount_point); $standby->restart });
	caught_up('standby_lacks_queues', 'with the device');

	like(spoil($unmount), qr/Otherwise rebuild this standby from a new base backup/, 'the device may be lost');
	rebuild('second');
};

subtest 'standby_lacks_queues: devices are swapped' => sub {
	my ($one, $other) = map { $standby->log_dir($_) } $log, $other_log;
	my $swap = sub { move($one, "$aside/one"); move($other, $one); move("$aside/one", $other) };

	like(spoil($swap), qr/Stop the server, put each log back in its own directory, and start the server/, 'the hint');
	harmless('that', sub { $standby->stop; $swap->(); $standby->start });
	caught_up('standby_lacks_queues', 'with the logs in their places');
};

subtest "standby_lacks_queues: qlog's directory is that of another cluster" => sub {
	my $stranger = QlogNode->started('stranger', conf => ['fsync = off']);

	$stranger->sql(q{select queue_push('q', '1')});
	$stranger->stop;

	# An upgrade by rsync leaves the directory of the old cluster on the standby. 230_twin_table.pl does it that way.
	like(spoil(sub { replace_with_copy($standby->qlog_dir, $stranger->qlog_dir) }),
		qr/Stop the primary and then this standby, and replace qlog's directories with copies of the primary's/,
		'the hint');
	$standby->poll_sql(q{select status = 'streaming' from pg_stat_wal_receiver});
	harmless(
		'that',
		sub {
			# A guard that is still in its term would log an entry after the last checkpoint, and a standby cuts that off (F1).
			$node->sql('checkpoint');
			$_->stop foreach $node, $standby;
			replace_with_copy($standby->qlog_dir, $node->qlog_dir);
			$_->start foreach $node, $standby;
		});
	caught_up('standby_lacks_queues', 'with the copy');
};

subtest 'standby_lacks_queues: the primary has given up its queues and begun again' => sub {
	$node->append_conf('postgresql.conf', "qlog.data_directory = 'qlog_anew'\nqlog.allow_gap = on");
	$node->restart;
	$node->sql('select qlog_finish_move()');
	stage();
	as('app', q{select queue_push('other', '1')});
	like(on_server($standby, sub { hint_of('standby_lacks_queues') }), qr/^Rebuild this standby from a new base backup/,
		'the hint');
	rebuild('third');
};

$_->stop foreach $standby, $node;
done_testing();
