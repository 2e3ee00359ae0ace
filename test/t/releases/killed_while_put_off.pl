# Release 1.11 put the checkpoint off that followed a costly one, for up to five minutes. A server of that release is killed
# in this state, with its witness ahead of its checkpoint. Today's library must open the cluster whole.
#
# Only 1.11 can make such a cluster, so delete this test once the last release is another one.
# Needs the last release

use strict;
use warnings;

use File::Basename 'dirname';
use PostgreSQL::Test::Utils;
use QlogHistory;
use QlogNode;
use QlogWire;
use Test::More;
use Time::HiRes qw(sleep);

die 'the last release puts no checkpoint off, so delete this test' if (QlogHistory::listed())[-1]{version} !~ /^1\.11\b/;
plan skip_all => 'the last release is built from the git history' unless $ENV{TEST_RELEASED};
plan skip_all => 'QLOG_SLEEP sets qlog.checkpoint_timeout' if $ENV{QLOG_SLEEP};

srand($ENV{QLOG_SEED} // 1);

my $KEYS = 10_000;
my @queues = qw(replicated local);
my $contents = q{select queue, count(*), md5(string_agg(concat_ws(' ', message_id, partition, payload, state, attempt, last_error), ',' order by message_id)),
	(select count(*) from t) from qlog_messages where queue <> 'trickle' group by queue order by queue};

my $node = QlogNode->new('main');
$node->{_install_path} = dirname($ENV{TEST_RELEASED});
$node->init(allows_streaming => 1);
$node->append_conf('postgresql.conf', 'log_statement = none');
$node->start;
$node->sql(q{create extension qlog; create table t ();
	select queue_create('trickle'), queue_create('replicated'), queue_create('local', '{"replication": "none"}')});
$node->sql(qq{do \$\$ begin for i in 1 .. $KEYS by 500 loop
	perform queue_push_batch('$_', array_fill('0'::text, '{500}'), array(select 'k' || g from generate_series(i, i + 499) g)); commit;
	perform queue_pop('$_', 500, auto_ack => true); commit; end loop; end \$\$}) foreach @queues;
$node->sql('select qlog_checkpoint()');

# An idle server put nothing off.
my $trickle = QlogWire->to($node);
$trickle->send_query(
	q{do $$ begin loop set local synchronous_commit = off; perform queue_push('trickle', '0'); commit; perform pg_sleep(0.02); end loop; end $$});

# Pushes with rows and without, finishes some messages, and lets others fail.
sub work
{
	my ($queue) = @_;
	my $push = sub { sprintf q{select count(queue_push('%s', '%d', 'k' || g * %d)) from generate_series(1, 100) g}, $queue, rand 1e9, 1 + rand 50 };

	$node->sql($_) foreach $push->(), 'begin; insert into t default values; ' . $push->() . '; commit',
	  "select from queue_pop('$queue', 80, auto_ack => true)",
	  "select queue_nack(min(lease_id), retry_after => '1 h', reason => 'not now') from queue_pop('$queue', 5)";
	return;
}

# Has a costly checkpoint taken, and works. Returns the mark if two timeouts have then passed without another checkpoint.
sub work_while_put_off
{
	$node->sql("select queue_push_batch('$_', array_agg('0'::text), array_agg('k' || g)) from generate_series(1, $KEYS, 20) g") foreach @queues;
	my $mark = $node->sql('select qlog_checkpoint()');

	work($_) foreach @queues;
	sleep 2.5;
	return $node->sql('select checkpoint_seq from qlog_stat_log') == $mark ? $mark : 0;
}

# On a busy machine the trickle may pause for a second, or a timeout may come just before the request.
my ($mark, $before);
$node->wait_until(sub { ($mark = work_while_put_off()) && ($before = $node->sql($contents)) }, 'a checkpoint to be put off');
$node->kill9_everything;
$trickle->abandon;
cmp_ok((split ' ', slurp_file($node->data_dir . '/qlog.witness'))[4], '>', $mark, 'the witness is ahead of the checkpoint');

my $log_position = -s $node->logfile;
$node->{_install_path} = undef;
$node->start;
is($node->sql($contents), $before, 'all messages, failures and rows are there');
my $log = slurp_file($node->logfile, $log_position);
like($log, qr/qlog: starting release (?!1\.11)\d/, "today's library has opened the cluster");
like($log, qr/entries replayed from $mark,/, 'the checkpoint was still put off at the kill');
is($node->sql('select * from qlog_verify(deep => true)'), '', 'there is no damage');

work($_) foreach @queues;
$before = $node->sql($contents);
$node->restart;
is($node->sql($contents), $before, 'the work goes on, and survives a restart');

done_testing();
