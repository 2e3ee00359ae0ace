# At the limit of the state memory the push fails, and the transaction that catches the error commits. That goes for
# delayed messages, and for more partitions than fit into the memory together.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('memory', conf => [ "qlog.state_memory = '4MB'", 'log_statement = none' ]);

$node->sql(q{
	-- Runs a statement for 1 to n, each in an exception block, and counts the successes. It gives up after 50 failures.
	create function guarded(statement text, n int) returns int language plpgsql as $$
	declare
		done int := 0;
	begin
		for i in 1 .. n loop
			begin
				execute statement using i;
				done := done + 1;
			exception when out_of_memory then
				exit when i - done = 50;
			end;
		end loop;
		return done;
	end $$});

sub figure { return $node->sql("select $_[0] from qlog_stat_queues join qlog_queues using (queue) where queue = 'q'") }

sub drop
{
	$node->sql("select queue_drop('q')");
	$node->poll_sql("select from qlog_checkpoint(); select sum(objects) = 0 from qlog_stat_memory where kind in ('queue', 'partition', 'unsettled')");
	return;
}

# Of 3.5 MB, a queue gets 80% for delayed messages of 96 bytes. A partition with its push takes 389 bytes. These
# stop with a tenth free, or with nothing free if none has gone to sleep meanwhile.
my $delay = q{delay => '1 day'};
my $batch = q{array_fill('1'::text, array[20])};
my @cases = (
	[ 'delayed messages', "select queue_push('q', '1', $delay)", 1, 29_000, 31_500 ],
	[ 'delayed batches', "select queue_push_batch('q', $batch, $delay)", 20, 29_000, 31_500 ],
	[ 'delayed messages with keys', "select queue_push('q', '1', (\$1 % 2000)::text, $delay)", 1, 22_000, 31_500 ],
	[ 'partitions', q{select queue_push('q', '1', $1::text)}, 1, 8200, 9600 ],
	[ 'partitions with long names', q{select queue_push('q', '1', lpad($1::text, 200))}, 1, 5100, 6100 ],
	[ 'a new queue with delayed messages', "select queue_push_batch('q', $batch, $delay)", 20, 29_000, 31_500 ],
	[ 'a new queue with partitions', q{select queue_push('q', '1', $1::text)}, 1, 8000, 8700 ]);
foreach (@cases)
{
	my ($what, $statement, $each, $least, $most) = @$_;
	my $begin = $what =~ /new queue/ ? "begin; select from queue_create('q')" : "select from queue_create('q'); begin";
	my $taken = $each * $node->sql("$begin; select guarded(\$\$$statement\$\$, 50000); commit");

	is(figure('depth + delayed'), $taken, "$what: the transaction commits with the pushes that were taken");
	ok($taken >= $least && $taken <= $most, "$what: $taken fit");
	drop();
}

# ---- small transactions at the limit

$node->sql("select from queue_create('q'); select guarded(\$\$select queue_push_batch('q', $batch, $delay)\$\$, 5000)");
my $session = QlogWire->new(host => $node->host, port => $node->port);
my $outcome = '';
for (my $i = 0; $i < 3000 && $outcome eq ''; $i++)
{
	my $result = $session->query("select guarded(\$\$select queue_push('q', '1', $delay)\$\$, 1)");
	$outcome = $result->{error} // ($result->{rows}[0][0] ? '' : 'caught');
}
is($outcome, 'caught', 'one delayed message after the other: the last fails at the call');
is($node->sql(q{select guarded($$select queue_push('q', '1')$$, 1)}), 1, 'the full queue takes a message without a delay');
drop();

# ---- what is undone does not count

my $many = "select count(*) from queue_push_batch('q', array_fill('1'::text, array[20000]), $delay)";
$node->sql("select queue_create('q')");
is($node->sql("begin; savepoint s; $many; rollback to s; $many; commit"), "20000\n20000", 'pushes that were rolled back');
is($node->sqlstate("select count(queue_push('q', '1', dedup_id => 'a', on_duplicate => 'replace', $delay)) from generate_series(1, 12000)"),
	undef, 'pushes that were replaced');
is($node->sqlstate(q{select count(queue_push('q', '1', (i % 200)::text)) from generate_series(1, 3000) i}), undef, 'a partition counts once');
$node->stop;

done_testing();
