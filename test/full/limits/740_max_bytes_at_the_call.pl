# At max_bytes the push fails, in every way of pushing, and the transaction that catches the error commits. What fits is taken:
# the limit counts compressed records, and no duplicates or pushes that the transaction has undone.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

QlogNode::without_upkeep();

my $node = QlogNode->started('full', conf => [ 'log_statement = none', 'log_min_messages = fatal' ]);

$node->sql(q{create extension pgmq; create extension qlog_jobs;
	create function noise(seed int, bytes int) returns json language sql
		return (select to_json(string_agg(md5(seed || '-' || i), '')) from generate_series(1, bytes / 32) i);

	-- Runs a statement for 1 to n, each in an exception block, and counts the successes.
	create function guarded(statement text, n int) returns int language plpgsql as $$
	declare
		done int := 0;
	begin
		for i in 1 .. n loop
			begin
				execute statement using i;
				done := done + 1;
			exception when configuration_limit_exceeded then
			end;
		end loop;
		return done;
	end $$});

sub fresh
{
	my ($max_bytes) = @_;

	return $node->sql(qq{select from queue_drop('q', true); select from queue_create('q', '{"max_bytes": $max_bytes}')});
}

sub figure { return $node->sql("select $_[0] from qlog_stat_queues where queue = 'q'") }

# ---- every way of pushing

$node->sql(q{create table changes (id int, note json);
	create trigger publish after insert on changes for each row execute function queue_push_row('q', 'id');
	create foreign table loader (payload json) server queue_copy options (queue 'q'); select queue_create('after')});
my %ways = (
	'queue_push' => q{select queue_push('q', noise($1, 2000))},
	'a delay' => q{select queue_push('q', noise($1, 2000), delay => '1 day')},
	'a dedup id' => q{select queue_push('q', noise($1, 2000), dedup_id => $1::text)},
	'a batch' => q{select queue_push_batch('q', array[noise($1, 2000)::text])},
	'a JSON batch' => q{select queue_push_batch_json('q', json_build_array(noise($1, 2000)))},
	'queue_transaction' => q{select queue_transaction(json_build_array(json_build_object('op', 'push', 'queue', 'q', 'payload', noise($1, 2000))))},
	'a trigger' => q{insert into changes values ($1, noise($1, 2000))},
	'a foreign table' => q{insert into loader values (noise($1, 2000))},
	'a flow' => q{select flow_push_batch(flow_open('after', '1'), 'q', array[noise($1, 2000)::text])});
foreach my $way (sort keys %ways)
{
	fresh(20_000);
	my $taken = $node->sql("select guarded(\$s\$$ways{$way}\$s\$, 40)");
	my $bytes = figure('live_bytes');

	is(figure('depth + delayed'), $taken, "$way: the transaction commits with the $taken pushes that were taken");

	# The size after compression varies by about 1% between the call and the COMMIT, which must not fail for that (C2).
	ok($bytes > 18_500 && $bytes <= 20_400, "$way: they fill the queue, with $bytes bytes");
}

$node->sql(q{select pgmq.create('mail'); select queue_set('mail', 'max_bytes', '20000')});
my $sent = $node->sql(q{select guarded($$select pgmq.send('mail', noise($1, 2000)::jsonb)$$, 40)});
is($node->sql(q{select depth, live_bytes between 18500 and 20000 from qlog_stat_queues where queue = 'mail'}), "$sent|t", 'pgmq.send');

fresh(20_000);
my $rows = $node->sql('select noise(i, 2000) from generate_series(1, 40) i');
my (undef, undef, $error) = $node->psql('postgres', "begin; savepoint s; copy loader from stdin;\n$rows\n\\.\nrollback to s; commit;", on_error_stop => 0);
like($error, qr/ERROR:  queue "q" would hold more than its max_bytes, 20000\n.*\nCONTEXT:  COPY loader, line 1\d/, 'COPY fails at its line');

$node->sql(q{select count(queue_push('after', noise(i, 2000))) from generate_series(1, 40) i;
	select queue_reject(min(lease_id)) from queue_pop('after', 100)});
is($node->sql(q{select guarded($$select queue_redrive('after', to_queue => 'q')$$, 1)}), 0, 'a redrive into the queue');

# ---- the limit is exact

my $push = q{select count(queue_push('q', noise(i, 640), (i % 3)::text)) from generate_series(1, 30) i};
fresh(1_000_000);
$node->sql(q{select queue_set('q', 'compression_level', '0')});
$node->sql($push);
my $exact = figure('live_bytes');
foreach my $case ([ $exact, 1 ], [ $exact - 1, 0 ])
{
	fresh($case->[0]);
	$node->sql(q{select queue_set('q', 'compression_level', '0')});
	is($node->sql("select guarded(\$\$$push\$\$, 1)"), $case->[1], "pushes of $exact bytes at a limit of $case->[0]");
}

# ---- what fits is taken

my $big = 'noise(0, 12000)';    # about 6,400 bytes in the log
my @fitting = (
	[ 'a message that compresses', q{select queue_push('q', to_json(repeat('x', 1000000)))}, 1 ],
	[ 'messages that compress together', q{select count(queue_push('q', noise(0, 3200))) from generate_series(1, 25)}, 25 ],
	[ 'duplicates', "select queue_push('q', $big, dedup_id => 'a') from generate_series(1, 20)", 1 ],
	[ 'replacing pushes', q{select queue_push('q', noise(i, 12000), dedup_id => 'a', on_duplicate => 'replace') from generate_series(1, 20) i}, 1 ],
	[ 'deleted pushes', q{select queue_delete('q', array[queue_push('q', noise(i, 12000))]) from generate_series(1, 20) i}, 0 ],
	[ 'savepoints', join('', map { "savepoint s; select queue_push('q', noise($_, 12000)); rollback to s;" } 1 .. 5) . "select queue_push('q', $big)", 1 ],
	[ 'a raised limit', q{select queue_set('q', 'max_bytes', '1 MB'); select queue_push('q', noise(1, 90000))}, 1 ],
	[ 'a lowered limit', "select queue_set('q', 'max_bytes', '100'); select queue_push('q', $big)", 1 ],
	[ 'a new queue, in several entries', q{select queue_drop('q'); select queue_create('q', '{"max_bytes": 100}');
		select count(queue_push('q', '1', i::text)) from generate_series(1, 300) i}, 300 ]);
foreach (@fitting)
{
	my ($what, $sql, $depth) = @$_;

	fresh(10_000);
	is($node->sqlstate("begin; $sql; commit") // figure('depth'), $depth, $what);
}

# An answer or a purge makes room only once it has committed. The dead letter of a reject takes none from the push.
foreach my $case ([ q{select queue_ack(lease_id) from queue_pop('q')}, 1 ], [ q{select queue_reject(lease_id) from queue_pop('q')}, 1 ],
	[ q{select queue_purge('q')}, 1 ])
{
	my ($sql, $depth) = @$case;

	fresh(10_000);
	$node->sql("select queue_push('q', $big)");
	like($node->sql("begin; $sql; select guarded(\$\$select queue_push('q', $big)\$\$, 1), guarded(\$\$select queue_push('q', '1')\$\$, 1); commit"),
		qr/^0\|1\z/m, "$sql: the large push fails, and the small one is taken");
	is(figure('depth'), $depth, '... and commits');
}

# ---- transactions of several entries

foreach my $case ([ 'one partition', 'null' ], [ 'seven partitions', '($1 % 7)::text' ], [ 'many partitions', '($1 % 300)::text' ])
{
	my ($what, $partition) = @$case;

	fresh(300_000);
	my $taken = $node->sql("select guarded(\$\$select queue_push('q', noise(\$1, 192), $partition)\$\$, 3000)");
	my $bytes = figure('live_bytes');

	is(figure('depth'), $taken, "$what: $taken pushes commit");
	ok($bytes > 294_000 && $bytes < 306_000, "$what: they have $bytes bytes");
}

# ---- a race

fresh(10_000);
my $session = QlogWire->new(host => $node->host, port => $node->port);
is($session->query("begin; select queue_push('q', $big)")->{error}, undef, 'a push finds room');
$node->sql("select queue_push('q', $big)");
is($session->query('commit')->{error}, '53400', 'its COMMIT fails, because another transaction has taken the room');
is(figure('depth'), 1, '... so the limit holds');
$node->stop;

done_testing();
