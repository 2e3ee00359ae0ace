# doc/migrate/pgmq.sql carries messages from the original pgmq to a queue of qlog's own, while producers go on.
# QLOG_PGMQ_SQL names the original's file pgmq.sql. Without it, tables of the same shape stand in.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogMove;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main');

my $app = install_as_readme($node);
$node->sql($app . slurp_file($_)) foreach $ENV{QLOG_PGMQ_SQL} || "$ENV{TEST_INPUTS}/test/lib/pgmq_tables.sql", "$ENV{TEST_INPUTS}/doc/migrate/pgmq.sql";
$node->sql($app . q{select pgmq.create('Orders'), qlog.queue_create('some');
	select pgmq.send('Orders', '1', '{"h": 1}'::jsonb, 0); select pgmq.read('Orders', 0, 1);
	select pgmq.send('Orders', '2', null, 3600); select pgmq.send('Orders', null, null, 0)});
my $times = $node->sql('select enqueued_at from pgmq.q_orders order by 1');
is($node->sql($app . q{select move_from_pgmq('Orders', 'some')}), 3, 'three messages are moved');
is($node->sql(q{select state, payload, headers, attempts from queue_export('some') order by pushed_at}),
	qq{waiting|1|{"h": 1}|1\ndelayed|2||0\nwaiting|null||0}, 'with their delays, headers and read counts');
is($node->sql(q{select pushed_at from queue_export('some') order by 1}), $times, 'and their times');
check_migration($node, send => q{select pgmq.send('Orders', to_jsonb(:n), null, 0)}, move => $app . q{select nullif(move_from_pgmq('Orders', 'target'), 0)});
$node->stop;
done_testing();
