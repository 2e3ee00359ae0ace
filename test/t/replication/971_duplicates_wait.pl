# A push that is reported as a duplicate rests on its twin's commit. It waits for the standby as its own synchronous_commit asks.

use strict;
use warnings;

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

$standby->stop;
$node->stop;
done_testing();
