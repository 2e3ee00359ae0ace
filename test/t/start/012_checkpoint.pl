# A checkpoint of many rows, which are dumped ahead of the consistent copy while everybody goes on.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main',
	conf => [ "qlog.checkpoint_timeout = '100ms'", "qlog.state_memory = '64MB'" ]);
my $partitions = 3000;

$node->sql(qq{
	select queue_create('q', '{"lease": "1 hour"}');
	select count(queue_push('q', '1', 'p' || i)) from generate_series(1, $partitions) i;
	select count(queue_push('q', '1')) from generate_series(1, 100);
	select qlog_checkpoint()});

sub counts
{
	return $node->sql("select pushed || ' pushed, ' || ready + blocked || ' ready' from qlog_stat_queues where queue = 'q'")
	  . ', ' . $node->sql('select count(*) from qlog_leases') . ' leases';
}

# Killed between a pass and the copy: what was dumped ahead is nowhere, the checkpoint before it counts.
my $mark = -s $node->logfile;
$node->sql("alter system set qlog.debug_stop = 'checkpoint-after-pass'");
$node->sql('select pg_reload_conf()');
$node->sql("select count(queue_push('q', '2', 'p' || i)) from generate_series(1, $partitions) i");
$node->wait_until(sub { $node->log_contains('stopped at "checkpoint-after-pass"', $mark) }, 'the checkpointer to stop');
is($node->sql("select count(*) from queue_pop('q', 40, partition => '')"), 40, 'pops go on in the middle of a checkpoint');
$node->sql("select count(queue_push('q', '3', 'p' || i)) from generate_series(1, $partitions / 2) i");
my $before = counts();
$node->kill9_everything;
$node->append_conf('postgresql.auto.conf', "qlog.debug_stop = ''\n");
$node->start;
is(counts(), $before, 'killed in the middle of a checkpoint: nothing is lost');

# Checkpoints under load, one after the other; then what the last one stored is what is there.
foreach my $i (1 .. 10)
{
	$node->sql("select count(*) from queue_pop('q', 1, partition => 'p' || $i)");
	$node->sql("select count(queue_push('q', '$i', 'p' || i)) from generate_series(1, $partitions) i");
}
$before = counts();
$node->restart;
is(counts(), $before, 'after checkpoints under load: all is there');
is($node->sql("select count(*) from queue_peek('q', partition => 'p$partitions', batch => 100)"), 12, 'messages can be read');

# A writer undoes the work of 21 passes in a row. It is slowed down, and the checkpoint still ends with a short hold.
my $dirty = "select count(queue_push('q', '4', 'p' || i)) from generate_series(1, 1000) i";

$node->append_conf('postgresql.auto.conf', "qlog.debug_stop = 'checkpoint-after-pass'\n");
$mark = -s $node->logfile;
$node->restart;
my $pusher = QlogWire->to($node);
for my $pass (0 .. 21)
{
	# Its commit is held back for up to four seconds.
	$pusher->send_query($dirty);
	$node->wait_until(sub { $node->advance_clock('5 s'); !$pusher->busy }, "the pushes of pass $pass");
	die "the pushes of pass $pass have failed" if $pusher->result->{error};
	if ($pass > 0)
	{
		$mark = -s $node->logfile;
		PostgreSQL::Test::Utils::append_to_file($node->data_dir . '/pgsql_tmp.qlog_step', '');
	}
	$node->wait_until(sub { $node->log_contains('stopped at "checkpoint-after-pass"', $mark) }, "pass $pass");
}
my $writer = $node->stop_at('braked', $dirty);
my $acker = $node->stop_at('braked',
	q{set qlog.debug_stop = ''; select queue_ack(lease_id) from queue_pop('q'); set qlog.debug_stop = 'braked'});
PostgreSQL::Test::Utils::append_to_file($node->data_dir . '/pgsql_tmp.qlog_go_on', '');
ok($writer->finish, 'a writer waits for a checkpoint that cannot catch up');
ok($acker->finish, 'so does a small ack');
$node->sql('select qlog_checkpoint()');
my ($copy) = grep { $_->{caller} =~ /checkpoint_try_copy/ } $node->lock_holds;
cmp_ok($copy->{steps}, '<', 6000, 'the last hold of that checkpoint is short');
$node->stop;

# A push between the two requests of qlog_checkpoint(true) does not make it wait for the next timed checkpoint.
my $slow = QlogNode->started('slow', conf => ["qlog.checkpoint_timeout = '1h'"]);

$slow->sql("select queue_create('q')");
my $asker = $slow->stop_at('before-snapshot-request', "set statement_timeout = '60s'; select qlog_checkpoint(true)");
$slow->sql("select queue_push('q', '1')");
PostgreSQL::Test::Utils::append_to_file($slow->data_dir . '/pgsql_tmp.qlog_go_on', '');
ok($asker->finish, 'a snapshot is taken although a push came first');
$slow->stop;

done_testing();
