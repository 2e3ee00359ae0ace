# A scan returns each message that stays unfinished exactly once, and none whose push its snapshot does not see.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

# With this work_mem, the ids of a scan go to a file.
my $node = QlogNode->started('main', conf => [ 'autovacuum = off', "work_mem = '64kB'", 'log_statement = none', 'max_prepared_transactions = 1' ]);
my ($reader, $other) = map { QlogWire->to($node) } 1 .. 2;
my $N = 5000;
my $serial = 0;
my $q;

$node->sql('create extension pgmq; create table orders (id int)');

sub expand { return $_[0] =~ s/ROWS/qlog_messages where queue = QUEUE/gr =~ s/QUEUE/'$q'/gr =~ s/Q_NAME/pgmq.q_$q/gr }

# The first column of a result, or its SQLSTATE.
sub run
{
	my ($wire, $sql) = @_;
	my $result = $wire->query(expand($sql));

	return $result->{error} // join ' ', map { $_->[0] // 'null' } @{ $result->{rows} };
}

sub fresh
{
	my ($n) = @_;

	$q = 'q' . ++$serial;
	$node->sql("select pgmq.create('$q'); create foreign table dump_$q (payload json) server queue_copy options (queue '$q');"
		  . "select count(queue_push('$q', to_json(n))) from generate_series(1, $n) n");
	return;
}

my $later = "update qlog_messages set visible_at = now() + '1 h' where queue = QUEUE";
my $soon = "update qlog_messages set visible_at = now() + '200 ms' where queue = QUEUE";
my $now = 'update qlog_messages set visible_at = now() where queue = QUEUE';
my $third = 'and payload::text::int % 3 = 0';
my $reject = "select queue_reject(lease_id) from queue_pop(QUEUE, $N) limit 1";
my $all_ready = "select count(*) = $N from ROWS and state = 'ready'";

# Each case has what comes before the scan, what happens in its middle, and whether some are dead on the way.
my @cases = (
	[ 'are rescheduled', [], ["$later $third"] ],
	[ 'are rescheduled back', [$later], ["$now $third"] ],
	[ 'fall due', [$later], [ $soon, \$all_ready ] ],
	[ 'move twice', [], [ "$later $third", "$now $third" ] ],
	[ 'die', [], [$reject], 'dead' ],
	[ 'are redriven', [$reject], ['select queue_redrive(QUEUE)'], 'dead' ]);
my %tables = (qlog_messages => 'payload from ROWS', q_NAME => 'message from Q_NAME', queue_copy => 'payload from dump_QUEUE');

foreach my $case (@cases)
{
	my ($name, $before, $meanwhile, $dead) = @$case;
	my @names = $dead ? ('qlog_messages') : sort keys %tables;

	fresh($N);
	$other->value(expand($_)) foreach @$before;
	run($reader, 'begin');
	$reader->value(expand("declare $_ cursor for select $tables{$_}" =~ s/dump_QUEUE/dump_$q/r)) foreach @names;
	my %got = map { $_ => run($reader, "fetch 4000 from $_") } @names;
	ref $_ ? $node->poll_sql(expand($$_)) : $other->value(expand($_)) foreach @$meanwhile;
	foreach my $table (@names)
	{
		my @rows = sort { $a <=> $b } split ' ', "$got{$table} " . run($reader, "fetch all from $table");

		ok("@rows" eq "@{[ 1 .. $N ]}", "$table has each once while messages $name") or diag scalar(@rows) . ' rows';
	}
	run($reader, 'commit');
}

# Pushes behind an undecided one, and moves whose commit is under way when the scan begins.
foreach my $case ([ 'a push', "insert into orders values (0); select queue_push(QUEUE, '9')" ], [ 'a reschedule', "$later and payload::text = '2'" ])
{
	my ($name, $sql) = @$case;

	fresh(2);
	my $stalled = $node->stop_at('commit-event-before-settle', expand($sql));
	run($other, "select queue_push(QUEUE, '3')");
	run($reader, 'begin; declare c cursor for select payload from ROWS');
	my $first = run($reader, 'fetch 1 from c');
	append_to_file($node->data_dir . '/pgsql_tmp.qlog_go_on', '');
	$stalled->finish;
	unlink $node->data_dir . '/pgsql_tmp.qlog_go_on';
	is(join(' ', sort split ' ', "$first " . run($reader, 'fetch all from c')), $name eq 'a push' ? '1 2 3 9' : '1 2 3',
		"a scan beside the commit of $name has what its snapshot sees");
	run($reader, 'commit');
}

# Snapshots.
my $orphans = 'not exists (select from orders where id = VALUE::text::int)';
my %pushes = (
	'with its order' => "insert into orders values (1); select queue_push(QUEUE, '1')",
	'after its order' => "insert into orders values (1); commit; select queue_push(QUEUE, '1')",
	'that has fallen due' => "insert into orders values (1); select queue_push(QUEUE, '1', delay => '1 ms')",
	'that has been rescheduled' => "insert into orders values (1); select queue_push(QUEUE, '1'); commit; $later; commit; $now");

foreach my $how (sort keys %pushes)
{
	fresh(0);
	$node->sql('truncate orders');
	run($reader, 'begin isolation level repeatable read; select');
	$other->value(expand($pushes{$how}));
	$node->poll_sql(expand("select count(*) = 1 from ROWS and state = 'ready'"));
	is( join('|', run($reader, 'delete from ROWS and ' . $orphans =~ s/VALUE/payload/r . ' returning 1'),
			run($reader, 'delete from Q_NAME where ' . $orphans =~ s/VALUE/message/r . ' returning 1'),
			run($reader, 'select count(*) from ROWS')),
		'||0', "an older snapshot does not see a push $how");
	is(run($reader, 'select count(*) from queue_pop(QUEUE)'), 0, 'nor does its pop');
	run($reader, 'commit');
}

fresh(0);
run($other, "begin; insert into orders values (2); select queue_push(QUEUE, '2')");
run($reader, 'begin; declare c cursor for select payload from ROWS for update');
run($other, 'commit');
is(run($reader, 'fetch all from c'), '', 'nor does a statement under READ COMMITTED');
is(run($reader, 'delete from ROWS returning payload'), 2, 'but the next one does');
run($reader, 'commit');

fresh(1);
run($other, $soon);
run($reader, 'begin isolation level repeatable read; select');
$node->poll_sql(expand("select count(*) = 1 from ROWS and state = 'ready'"));
is(run($reader, 'delete from ROWS returning payload'), 1, 'an old message that falls due stays visible');
run($reader, 'commit');

# DDL takes the snapshot long before any executor starts. The order's transaction is the newest, or older than one that has ended.
my $early_snapshot = 'begin isolation level repeatable read; create temporary table scratch () on commit drop';
my $third_session = QlogWire->to($node);
foreach my $case ([ 'begins later', 'select', 'insert into orders values (9)' ], [ 'is running', 'begin; insert into orders values (9)', 'commit' ],
	[ 'is prepared', "begin; insert into orders values (9); prepare transaction 'p'", "commit prepared 'p'" ])
{
	my ($name, $before, $after) = @$case;

	fresh(0);
	$other->value($before);
	$node->sql('select pg_current_xact_id()');
	run($third_session, "select queue_push(QUEUE, '8')");
	run($reader, $early_snapshot);
	$other->value($after);
	run($third_session, "select queue_push(QUEUE, '9')");
	is(run($reader, 'delete from ROWS and ' . $orphans =~ s/VALUE/payload/r . ' returning payload'), 8,
		"a snapshot that misses an order that $name sees the push before it, but not the one after it");
	run($reader, 'commit; truncate orders');
}

fresh(0);
run($reader, 'begin; select pg_current_xact_id()');
$node->sql('select pg_current_xact_id()');
run($third_session, "select queue_push(QUEUE, '1')");
is(run($reader, 'select payload from ROWS'), 1, 'the transaction id of the reader hides no push');
run($reader, 'commit');

fresh(0);
run($reader, $early_snapshot);
$node->sql('insert into orders values (7)');
run($third_session, "select queue_push(QUEUE, '7')");
$third_session->value('set synchronous_commit = off');
$third_session->value(q{do $$ begin for i in 1 .. 17000 loop perform pg_current_xact_id(); commit; perform queue_push('noise', '0'); commit; end loop; end $$});
is(run($reader, 'delete from ROWS returning payload'), 40001, 'a snapshot that can no longer be dated refuses to delete');
run($reader, 'commit');

# More commits than the server remembers.
fresh(1);
run($reader, 'begin isolation level repeatable read; select');
run($other, "insert into orders values (3); select queue_push(QUEUE, '3')");
$other->value(<<~'SQL');
	do $$ begin
		for i in 1 .. 17000 loop
			set local synchronous_commit = off;
			perform pg_current_xact_id(), queue_push('noise', '0');
			commit;
		end loop;
	end $$
	SQL
like(run($reader, "delete from ROWS and payload::text = '3' returning payload"), qr/^(|40001)$/, 'a very old snapshot deletes no younger message either');
run($reader, 'commit');
is(run($reader, 'select count(*) from ROWS'), 2, 'and both are still there');

# What a table of messages refuses, and what it allows.
fresh(1);
foreach my $column (qw(ctid xmin xmax cmin cmax))
{
	is( join(' ', map { run($reader, $_) } "select $column from ROWS", "select $column from Q_NAME", "select $column from dump_$q",
			"delete from ROWS returning $column", "insert into Q_NAME (message) values ('1') returning $column"),
		join(' ', ('0A000') x 5), "$column is refused");
}
is(run($reader, 'select tableoid::regclass from ROWS'), 'qlog_messages', 'tableoid is not');
run($reader, 'begin');
is(run($reader, 'update qlog_messages set payload = payload, visible_at = visible_at from generate_series(1, 3) where queue = QUEUE returning state'),
	'ready', 'a column may be set to its own value, and the row counts once');
is(run($reader, "update Q_NAME set read_ct = read_ct, vt = '2100-01-01' from generate_series(1, 3) returning vt::date"), '2100-01-01', 'also in pgmq');
is(run($reader, "$now returning state"), 'ready', 'RETURNING shows the new row');
is(run($reader, "$later and exists (select from queue_delete(queue, array[message_id]))"), 27000, 'a function must not change the row first');
run($reader, 'rollback');
$node->sql('create role support; create view shown as select payload from qlog_messages; grant select, delete on shown to support');
is(run($reader, "set local role support; select count(*) > 0 from shown where payload is not null"), 't', "a view lends its owner's privileges");
$node->sql('alter view shown set (security_invoker)');
is(run($reader, "set local role support; select count(*) from shown"), 0, 'unless it has security_invoker');
$node->sql('create foreign table narrow (queue text, payload jsonb) server qlog_messages');
is(run($reader, 'delete from narrow where queue = QUEUE returning payload') . run($reader, 'select count(*) from ROWS'), 10,
	'a table with few columns deletes the rows that it shows');

$node->stop;
done_testing();
