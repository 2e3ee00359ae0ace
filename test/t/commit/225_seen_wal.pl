# Queue work does not survive a crash without the rows and the values of sequences that its session has seen (C16), and a
# session that has seen none does not pay for that. Nobody flushes the WAL here but who commits.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => [ "wal_writer_delay = '10s'", 'autovacuum = off', "qlog.checkpoint_timeout = '1h'" ]);
my $async = 'set synchronous_commit = off; insert into t values (42); reset synchronous_commit;';

$node->sql(
	q{create table t(n int); create sequence s;
	create function read_and_fail() returns int language plpgsql as $$
	declare seen int;
	begin
		begin select n into seen from t; raise 'undone'; exception when raise_exception then null; end;
		return seen;
	end $$});

# Makes the queue q with one message, empties the table, and stops all who flush in the background.
sub fresh
{
	my ($replication) = @_;

	$node->sql(
		qq{truncate t; alter sequence s restart; select queue_drop(queue) from qlog_queues; set qlog.default_replication = $replication;
		select queue_create('q'); select queue_push('q', '0')});
	$node->freeze_idle_guards;
	$node->freeze($_) foreach 'walwriter', 'qlog checkpointer';
	return;
}

# Crashes, and returns "rows|messages".
sub survivors
{
	$node->kill9_everything;
	$node->start;
	return $node->sql(q{select (select string_agg(n::text, ' ') from t), (select string_agg(payload::text, ' ') from queue_peek('q'))});
}

sub flushed
{
	return $node->sql('select pg_current_wal_flush_lsn()');
}

foreach my $replication ('none', 'wal')
{
	fresh($replication);
	my $other = QlogWire->to($node);
	$other->query(q{begin; select nextval('s')});
	$node->sql(q{select queue_push('q', '1', dedup_id => nextval('s')::text);} x 3);
	survivors();
	$node->sql(q{select queue_push('q', '2', dedup_id => nextval('s')::text);} x 4);
	is($node->sql(q{select string_agg(payload::text, '') from queue_peek('q')}),
		'01112222', "$replication: a sequence repeats no dedup id after a crash");

	fresh($replication);
	$node->sql($async);
	$node->sql(q{select queue_push('q', n::text) from t});
	is(survivors(), '42|0 42', "$replication: a message keeps the row that it was made from");

	# The message reaches the file of the log, as it does whenever somebody else writes the buffer out.
	fresh($replication);
	$node->sql($async);
	$node->sql(q{set synchronous_commit = off; select queue_push('q', n::text) from t; begin; select from queue_pop('q'); rollback});
	like(survivors(), qr/^(?:\|0|42\|0|42\|0 42)$/, "$replication: nor does an asynchronous one survive without it");
}

# The ways in which a session can see a row, and whether its next commit flushes the WAL.
fresh('none');
$node->sql(q{select queue_push('q', '0') from generate_series(1, 3)});
my $push = q{select queue_push('q', '1');};
my $lease = $node->sql(q{select lease_id from queue_pop('q', lease => '1 hour')});

foreach my $case (
	[ 1, 'a read in an earlier transaction', "select from t; $push" ],
	[ 1, 'a read in a transaction that was rolled back', "begin; select from t; rollback; $push" ],
	[ 1, 'a read in a subtransaction that was rolled back', q{select queue_push('q', read_and_fail()::text)} ],
	[ 1, 'a read under a strong lock', "begin; lock t in share mode; select from t; $push commit" ],
	[ 1, 'an ack after an asynchronous commit', "$async select queue_ack($lease)" ],
	[ 0, 'a plain push', $push ],
	[ 0, 'a push under an advisory lock', "select pg_advisory_lock(1); $push" ],
	[ 0, 'a pop and its ack', q{select queue_ack(lease_id) from queue_pop('q')} ])
{
	my ($flushes, $name, $sql) = @$case;

	$node->sql($async);
	my $before = flushed();
	$node->sql($sql);
	is(flushed() ne $before ? 1 : 0, $flushes, $name . ($flushes ? ' flushes the WAL' : ' flushes no WAL'));
}

{
	my $session = QlogWire->to($node);

	$session->query($_) foreach 'select from t', $push;
	$node->sql($async);
	my $before = flushed();
	$session->query($push);
	is(flushed(), $before, 'a read is paid for once');
}

# The WAL ends exactly with a page, so that the insert position lies behind the header of the next one.
is( $node->sql(
		q{select pg_switch_wal() is null; select pg_logical_emit_message(false, 'x', '') is null;
		do $$ declare room int; begin
			loop
				room := 8192 - (pg_current_wal_insert_lsn() - '0/0') % 8192;
				exit when room = 8192 - 24;
				perform pg_logical_emit_message(false, 'x', repeat('x', case when room between 56 and 200 then room - 52 else 50 end));
			end loop;
		end $$;
		select queue_push('q', '1') is not null from t limit 1}),
	"f\nf\nt",
	'a commit at the end of a WAL page');

$node->thaw;
$node->stop;
done_testing();
