# The extension pgmq at version 1.13.1, both new and updated from 1.12.0: what pg_monitor may see, what 1.13 has added, and
# what libraries expect of a queue's table.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', 'wal_level = logical' ]);
my $db;

sub result
{
	my $result = $db->query(@_);

	return $result->{error} // join ' ', grep { /[^|]/ } map { join '|', map { $_ // 'NULL' } @$_ } @{ $result->{rows} };
}

sub as_role { my ($role, $sql) = @_; return result("set local role $role; $sql"); }

$node->sql('create role exporter in role pg_monitor; create role alice; create role app');
foreach my $database (qw(new updated))
{
	$node->sql("create database $database");
	$db = QlogWire->to($node, dbname => $database);
	$db->value('create extension pgmq cascade' . ($database eq 'updated' ? q{ version '1.12.0'} : ''));
	$db->value(q{select pgmq.create('p'), pgmq.create('Mixed'); select pgmq.send_batch('p', '{"\"secret\"", 2, 3}');
		select pgmq.enable_notify_insert('Mixed', 0); grant usage on schema pgmq to alice, app; grant select on pgmq.q_p, pgmq.a_p to app});
	is(result(q{select pgmq.archive('p', 1); select queue_length from pgmq.metrics('p')}), 't 2', "$database: it works before any update");
	$db->value('alter extension pgmq update');
	is(result(q{select extversion from pg_extension where extname = 'pgmq'}), '1.13.1-3', "$database: the version");
	$db->value(q{select pgmq.create('later'); select pgmq.send('later', '1')});

	is(as_role('exporter', $_), '42501', "$database: pg_monitor may not $_")
	  foreach (map { "select message from pgmq.$_" } qw(q_p a_p q_later a_later)), 'select headers from pgmq.q_p', q{select pgmq.read('p', 0, 1)};
	is(as_role('exporter', q{select queue_name, queue_length, total_messages, queue_visible_length, default_partition_length
		from pgmq.metrics_all() order by lower(queue_name); select count(*) from pgmq.q_p; select last_value from pgmq.q_p_msg_id_seq;
		select last_notified_at = 'epoch' from pgmq.list_notify_insert_throttles()}),
		'later|1|1|1|NULL Mixed|0|0|0|NULL p|2|3|2|NULL 2 3 t', "$database: but it gets all figures");
	is(as_role('alice', $_), '42501', "$database: a role without privileges may not $_") foreach q{select pgmq.metrics('p')}, 'table pgmq.q_p_msg_id_seq';

	my $heard = $node->safe_psql($database, q{listen "pgmq.q_Mixed.INSERT"; listen "pgmq.q_mixed.INSERT"; select pgmq.send('MIXED', '1')});

	is(join(' ', sort $heard =~ /notification "(.*?)"/g), 'pgmq.q_Mixed.INSERT pgmq.q_mixed.INSERT', "$database: both spellings of a channel are notified");

	$node->sql("create database restored_$database");
	run_log([ 'pg_dump', '-f', $node->basedir . '/dump.sql', $node->connstr($database) ]);
	$node->safe_psql("restored_$database", slurp_file($node->basedir . '/dump.sql'));
	is($node->safe_psql("restored_$database", q{set role exporter; select sum(queue_length) from pgmq.metrics_all();
		set role app; select count(message) from pgmq.a_p; select count(message) from pgmq.q_p; table pgmq.q_p_msg_id_seq}),
		"4\n1\n2\n3|0|t", "$database: a dump has the privileges and the counter");
}

is(result(q{select pgmq.create_partitioned('parts', '100', '1000', premake => 2), pgmq.create_partitioned('three', '100', '1000');
	select count(*) from pgmq.meta where is_partitioned}), 2, 'create_partitioned takes premake');
is(result(q{select pgmq.create_partitioned('none', premake => 0)}), 'P0001', 'which must be positive');

$db->value(q{select pgmq.create('many'); select count(*) from pgmq.send_batch('many', array_fill('1'::jsonb, '{100}'))});
is(result(q{select count(*) from generate_series(1, 100) n where pgmq.archive('many', n); select count(distinct xmin::text) from pgmq.a_many}),
	'100 1', 'archiving takes no transaction id for each call');

is(result(q{select pgmq.create('c'); table pgmq.q_c_msg_id_seq; select pgmq.send('c', '1'); table pgmq.q_c_msg_id_seq}), '1|0|f 1 1|0|t',
	'the counter reads as a sequence does');
is(result(q{alter table pgmq.q_c owner to alice; alter table pgmq.a_c owner to alice; grant all on pgmq.meta to alice; set local role alice;
	select pgmq.drop_queue('c'); select count(*) from pg_class where relname ~ '^q_c'}), 't 0', 'and goes with its queue, also under a new owner');
is(result(q{select pgmq.create('x_msg_id_seq'), pgmq.create('x'); select pgmq.drop_queue('x'), pgmq.send('x_msg_id_seq', '1')}), 't|1',
	'a queue that has its name stays');

is(result($_), '', "accepted: $_")
  foreach 'alter table pgmq.q_p set (fillfactor = 70, autovacuum_vacuum_scale_factor = 0.01)', 'alter table pgmq.q_p reset (fillfactor)';
is(result('alter table pgmq.q_p set (fillfactor = 1)'), '22023', 'a bad storage parameter is refused');
is(as_role('app', 'alter table pgmq.q_p set (fillfactor = 70)'), '42501', 'and so is a role that does not own the table');
is(result(q{alter table pgmq.a_p set (fillfactor = 70); select reloptions from pg_class where relname = 'a_p'}), '{fillfactor=70}', 'an archive gets them');

$db->value(q{create publication everything for all tables; select pgmq.bind_topic('#', 'p')});
is(result(q{select pgmq.enable_notify_insert('p'), pgmq.update_notify_insert('p', 5); select pgmq.unbind_topic('#', 'p'); select pgmq.drop_queue('p')}),
	't t', 'a publication of all tables is not in the way');
$node->stop;
done_testing();
