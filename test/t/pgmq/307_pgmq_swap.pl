# doc/migrate/pgmq_swap.sql moves a database from the original pgmq to qlog's, and back.
# QLOG_PGMQ_SQL names the original's file pgmq.sql. Without it, tables of the same shape stand in.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use QlogPgmqData;
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', 'wal_level = logical' ]);
my $original = $ENV{QLOG_PGMQ_SQL} || "$ENV{TEST_INPUTS}/test/lib/pgmq_tables.sql";

# The original cannot have its control file beside ours, so it poses as an older version of our extension.
my $files = $node->config_data('--sharedir') . '/extension/pgmq--0.1';
append_to_file("$files.sql", slurp_file($original));
append_to_file("$files.control", "requires = ''\n");
END { unlink "$files.sql", "$files.control" if $files; }

# Runs the script, and returns its errors.
sub swap
{
	my ($database, $install) = @_;
	my @variable = $install ? ('-v', "install=$install") : ();

	return (run_command([ qw(psql -Xq -d), $node->connstr($database), @variable, '-f', "$ENV{TEST_INPUTS}/doc/migrate/pgmq_swap.sql" ]))[1];
}

$node->sql('create role alice; create role app');
foreach my $case ([ plain => "\\i $original" ], [ extension => q{create extension pgmq version '0.1';} ])
{
	my ($database, $install) = @$case;
	my $sql = sub { $node->safe_psql($database, $_[0]) };
	my $kind = q{select relkind from pg_class where oid = 'pgmq.q_orders'::regclass};

	$node->sql("create database $database");
	$sql->($install);
	fill_pgmq($node, $database);
	$sql->(q{create function pgmq.mine() returns int return 42});
	$sql->('alter extension pgmq add table pgmq.q_orders; alter extension pgmq add table pgmq.a_orders') if $database eq 'extension';
	my $contents = pgmq_contents($node, $database);

	$sql->(q{create view mine as select * from pgmq.read('Orders', 1, 1)});
	like(swap($database), qr/view public.mine depends on/, "$database: a view on a function stops the move");
	$sql->('drop view mine; create unique index once on pgmq.q_orders (message)');
	like(swap($database), qr/pgmq.q_orders has .* that would be lost/, "$database: and so does a unique index");
	is($sql->("drop index pgmq.once; $kind") . pgmq_contents($node, $database), "r$contents", "$database: they have changed nothing");

	$sql->('create publication everything for all tables') if $database eq 'plain';
	is(swap($database), '', "$database: the move runs");
	is($sql->(q{select bool_or(has_column_privilege('pg_monitor', t, 'message', 'select')) from unnest('{pgmq.q_orders, pgmq.a_orders}'::text[]) t;
		set role pg_monitor; select sum(queue_length) from pgmq.metrics_all()}), "f\n6", "$database: pg_monitor gets figures, and no payloads");
	is($sql->($kind) . pgmq_contents($node, $database), "f$contents", "$database: qlog has everything");
	is($sql->(q{select pgmq.mine(), pgmq.send('Orders', '9'), pgmq.send('empty', '1'); select msg_id, read_ct from pgmq.read('Orders', 3600, 10) order by 1}),
		"42|9|1\n3|1\n4|1\n5|1\n9|1", "$database: ids go on, and only visible messages are read");
	is($sql->(q{select read_ct from pgmq.set_vt('Orders', 2, 0); select msg_id, read_ct from pgmq.read('Orders', 3600, 10)}),
		"1\n2|2", "$database: read counts go on");

	$sql->(q{select queue_subscribe('fast', 'audit', 'oldest')});
	like(swap($database, $install), qr/messages for other consumer groups/, "$database: another group's messages stop the way back");
	$sql->(q{select queue_unsubscribe('fast', 'audit', force => true), pgmq.delete('Orders', 9)});
	$contents = pgmq_contents($node, $database);
	is(swap($database, $install), '', "$database: the way back runs");
	is($sql->($kind) . pgmq_contents($node, $database), "r$contents", "$database: the original has everything");
	is($sql->(q{select count(*) from qlog_queues; drop extension qlog; set role app; select pgmq.mine(), pgmq.send('Orders', '10', null, 0)}),
		"0\n42|10", "$database: and goes on without qlog");
}

$node->sql('alter role app login');
page_database($node, 'page');
page_sql_ok($node, 'page', 'doc/howto/pgmq.md', 'app');
my $as_app = sub { ($node->psql('page', "set role app; $_[0]", extra_params => [qw(-v VERBOSITY=sqlstate)]))[2] =~ /ERROR: +(\w+)/ ? $1 : 'works' };
is($as_app->('create index if not exists by_id on pgmq.q_items (msg_id)'), '42809', 'as the page says, a queue takes no index');
is($as_app->('alter table pgmq.q_items enable row level security'), '42809', 'and no row security');
is($as_app->(q{select pgmq.create('items'); create index on pgmq.a_items (read_ct)}), 'works', 'but it can be declared again, and its archive takes an index');
$node->stop;
done_testing();
