# The counter of a numbered queue over kills, a copy and a promotion (doc/internals/protocol.md, C18), and finding messages by their numbers.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use QlogWire;
use Test::More;

my $node = QlogLine::primary('main', 'archive_mode = off', "qlog.segment_size = '1MB'", "qlog.checkpoint_timeout = '1h'");
$node->sql('create extension pgmq');

sub sent { return $_[0]->sql("select pgmq.send('$_[1]', '0')") }
sub crash { $node->kill9_everything; $node->start; return }

# Each queue gets its last number in another kind of commit.
my %ways = (
	plain => "select pgmq.send_batch('plain', '{1, 2, 3}')",
	joint => "insert into t select pgmq.send_batch('joint', '{1, 2, 3}')",
	delayed => "select pgmq.send_batch('delayed', '{1, 2, 3}', 3600)",
	consumed => "select pgmq.send_batch('consumed', '{1, 2, 3}'); select pgmq.pop('consumed', 3)",
	taken_back => "begin; select pgmq.send_batch('taken_back', '{1, 2, 3}'); select pgmq.delete('taken_back', 3); commit",
	savepoint => "begin; savepoint s; select pgmq.send('savepoint', '1'); rollback to s; select pgmq.send('savepoint', '2');
		savepoint s; select pgmq.send('savepoint', '3'); commit",
	raised => "select pgmq._set_last_id('raised', 3)",
	unlogged => "select pgmq.send_batch('unlogged', '{1, 2, 3}')",
	replaced => "select pgmq.send_batch('replaced', '{1, 2, 3}'); select queue_set('replaced', 'replication', 'wal')");
my @queues = sort keys %ways;

$node->sql(/unlogged|replaced/ ? "select pgmq.create_unlogged('$_')" : "select pgmq.create('$_')") for @queues;
my $standby = QlogLine::standby('standby', $node);
$node->sql($ways{$_}) for @queues;

# So many new queues that their definitions have parts of their own.
$node->sql(q{select count(*) from generate_series(1, 300) n
	where queue_create('new' || n, '{"numbered": true}') and queue_push('new' || n, '1') is not null});
crash();
is(sent($node, $_), 4, "$_: the log keeps the counter") for @queues;
is($node->sql(q{select count(*) from generate_series(1, 300) n where queue_push('new' || n, '2')::text like '%000000000002'}),
	300, 'also that of a queue which its first pusher has created');
$node->sql('select qlog_checkpoint()');
crash();
is(join(' ', map { sent($node, $_) } @queues), join(' ', (5) x @queues), 'a checkpoint keeps it');

# ---- Finding messages that nobody has read, in several files and after a restart

$node->sql(q{select pgmq.create('large');
	select count(*) from generate_series(0, 9) b, pgmq.send_batch('large',
		array(select jsonb_build_array(n, md5(n::text), md5(n || 'a'), md5(n || 'b')) from generate_series(b * 3000 + 1, b * 3000 + 3000) n));
	select count(*) from pgmq.read('large', 3600, 5);
	select queue_push('o', '"syncs the read"')});
crash();
is($node->sql(q{select count(*) from generate_series(1, 30000, 127) n where (select message->0 from pgmq.q_large where msg_id = n) = to_jsonb(n)}),
	237, 'each number leads to its message');
is($node->sql(q{select array_agg(d) from pgmq.delete('large', '{2, 255, 256, 257, 30000, 30001}'::bigint[]) d}), '{2,255,256,257,30000}',
	'leased and waiting messages are deleted');

# ---- A delete does not depend on the lease

my $one = QlogWire->to($node);
sub waiting { return $node->sql("select count(*) from pgmq.q_$_[0]") }

$node->sql(q{select pgmq.create('lease'); select pgmq.send_batch('lease', '{1, 2, 3}'); select pgmq.read('lease', 3600, 1)});

is($node->sql("select pgmq.delete('lease', 1); select acked from qlog_stat_queues where queue = 'lease'"), "t\n1", 'a delete counts as an ack');
$node->sql("select pgmq.read('lease', 1, 1)");
$one->value("begin; select pgmq.delete('lease', 2)");
$node->poll_sql("select leased = 0 from qlog_stat_queues where queue = 'lease'");
is($one->query('commit')->{error} // waiting('lease'), 1, 'it commits after the lease has expired');

my $two = QlogWire->to($node);
$node->sql("select pgmq.read('lease', 1, 1)");
$one->value("begin; select pgmq.delete('lease', 3)");
$node->poll_sql("select leased = 0 from qlog_stat_queues where queue = 'lease'");
is($two->value("begin; select count(*) from pgmq.read('lease', 3600, 1)"), 0, 'another transaction does not read the locked message meanwhile');
is($one->query('commit')->{error} // 'none', 'none', 'the delete commits');
$two->query('rollback');
crash();
is(waiting('lease'), 0, 'and neither that rollback nor a crash brings the message back');

# ---- Promotion

my $large = waiting('large');
QlogLine::same($standby, $node, 'the standby agrees');
$node->kill9_everything;
$standby->promote;
my @replicated = grep { $_ ne 'unlogged' } @queues;
is(join(' ', map { sent($standby, $_) } @replicated), join(' ', (6) x @replicated), 'a promoted standby goes on counting');
is($standby->sql("select count(*) from pgmq.q_large; select pgmq.delete('large', 12345), pgmq.delete('large', 256)"), "$large\nt|f", 'and finds messages by number');

done_testing();
