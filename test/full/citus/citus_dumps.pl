# On a real Citus, a dump and its restore have the queues of the node to which pg_dump connects.

use strict;
use warnings;

use QlogCitus;
use QlogExactDump;
use Test::More;

my ($coordinator, @workers) = QlogCitus->grown_database;
my $payloads = q{select string_agg(payload::text, ' ' order by "position") from qlog.qlog_messages};

QlogCitus::start_third_worker();
$coordinator->sql(q{select citus_add_node('127.0.0.1', } . $workers[2]->port . ')');

$coordinator->sql(q{begin; insert into orders values (1, 1), (2, 2); select queue_push('mail', '1'); commit});
$workers[0]->sql(q{select queue_push('mail', '2'), queue_push('mail', '3')});

my $dump = run_tool($coordinator, qw(pg_dump shop));
is($dump->{errors}, '', 'the coordinator can be dumped');
$workers[2]->sql('create database copy');
is(run_tool($workers[2], qw(psql -X -v ON_ERROR_STOP=1 copy), \$dump->{output})->{status}, 0, 'that dump can be restored');
is( run_tool($workers[2], qw(psql -XAt copy -c), "select count(*), ($payloads) from orders")->{output},
	"2|0 1\n",
	"the copy has the rows of the workers and the messages of the coordinator");

foreach my $case ([ $coordinator, '0 1' ], [ $workers[0], '2 3' ])
{
	my ($node, $expected) = @$case;
	my $rows = copy_of(rows_of(run_tool($node, qw(pg_dump shop))->{output}));

	$node->sql(q{select queue_drop('mail')});
	is($node->script($rows), '', $node->name . ' restores its own messages');
	is($node->sql($payloads), $expected, $node->name . ' has its messages again');
}

# Citus prepares the worker's part, while the coordinator fills the queue.
$coordinator->sql(q{select queue_drop('mail')});
my $rows = copy_of(rows_of($dump->{output}));
is($coordinator->script("begin; insert into orders values (3, 3);\n${rows}commit"), '', 'one transaction restores rows and messages');
is($coordinator->sql($payloads), '0 1', 'that transaction brings the messages');

done_testing();
