# A push that is reported as a duplicate rests on its twin's commit. It waits for the standby as its own synchronous_commit asks.

use strict;
use warnings;
use feature 'state';

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', init => { allows_streaming => 1 });
$node->sql("select queue_create('q'); select queue_push('q', '0')");
my $standby = $node->synchronous_standby('standby');
my $session = QlogWire->to($node);
my $is_waiting = "select wait_event = 'SyncRep' from pg_stat_activity where pid = " . $session->pid;

# Pushes a twin that waits for no standby, and begins the same push at this level.
sub begin_duplicate
{
	my ($level, $id) = @_;
	my $push = "select queue_push('q', '1', dedup_id => '$id')";

	$node->sql("set synchronous_commit = local; $push");
	$session->value("set synchronous_commit = $level");
	$session->send_query($push);
	return;
}

$standby->sql('select pg_wal_replay_pause()');
$standby->poll_sql('select pg_get_wal_replay_pause_state()', 'paused');
foreach my $level ('remote_write', 'on')
{
	begin_duplicate($level, $level);
	is($session->result->{error}, undef, "$level does not wait for the replay");
}
begin_duplicate('remote_apply', 'remote_apply');
ok($node->poll_sql($is_waiting), 'remote_apply does');
$standby->sql('select pg_wal_replay_resume()');
is($session->result->{error}, undef, 'until the replay goes on');
is($standby->sql("select count(*) from qlog_messages where dedup_id = 'remote_apply'"), 1, 'the standby then shows the twin');

$standby->stop;
begin_duplicate('remote_write', 'without a standby');
ok($node->poll_sql($is_waiting), 'remote_write waits for a standby that is down');
$standby->start;
is($session->result->{error}, undef, 'until it is back');
is($node->sql('select count(dedup_id) from qlog_messages'), 4, 'no duplicate is stored');

# Returns how many empty WAL records have been written since this position.
sub empty_records_since
{
	my ($start) = @_;

	# The commit flushes the record that ends the range.
	my $end = $node->sql(q{set synchronous_commit = local; select pg_logical_emit_message(true, 'test', '')});
	my ($records, $errors) = run_command([ 'pg_waldump', '-p', $node->data_dir . '/pg_wal', '-s', $start, '-e', $end ]);
	die "pg_waldump failed: $errors" unless $records =~ /LogicalMessage/;
	return scalar(() = $records =~ /desc: NOOP/g);
}

# Pushes a twin that the standby has flushed, and begins the same push at this level. Returns the WAL position between.
sub begin_duplicate_of_flushed
{
	my ($level) = @_;
	state $twins = 0;
	my $push = sprintf q{select queue_push('q', '1', dedup_id => 'flushed %d')}, ++$twins;

	$node->sql("set synchronous_commit = on; $push");
	my $position = $node->sql('select pg_current_wal_lsn()');
	$session->value("set synchronous_commit = $level");
	$session->send_query($push);
	return $position;
}

# A duplicate that has to wait writes an empty WAL record, to have a position of its own in PostgreSQL's queue. It
# spares that record if the standby has confirmed the twin at its level. Here the standby flushes, but does not replay.
subtest 'a duplicate writes a record only if it has to wait' => sub {
	$standby->sql('select pg_wal_replay_pause()');
	$standby->poll_sql('select pg_get_wal_replay_pause_state()', 'paused');

	# A duplicate also rests on a background worker's entry that follows its twin. So this measurement may be repeated.
	foreach my $level ('remote_write', 'on')
	{
		my $count_records = sub {
			my $start = begin_duplicate_of_flushed($level);
			die 'the duplicate has failed' if $session->result->{error};
			return empty_records_since($start);
		};
		is($node->settled(0, $count_records), 0, "$level writes none");
	}

	my $start = begin_duplicate_of_flushed('remote_apply');
	$node->poll_sql($is_waiting);
	is(empty_records_since($start), 1, 'remote_apply writes one');
	$standby->sql('select pg_wal_replay_resume()');
	is($session->result->{error}, undef, 'and ends when that is replayed');
};

$standby->stop;
$node->stop;
done_testing();
