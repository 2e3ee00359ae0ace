# pg_partman keeps the archive of a queue of the extension pgmq.
#
# Needs: postgresql-VERSION-partman

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);

$node->sql('create extension pgmq; create schema partman; create extension pg_partman schema partman');
foreach my $case ([ 'by_id', '100', '1000', 'msg_id' ], [ 'by_time', '1 day', '7 days', 'archived_at' ])
{
	my ($queue, $interval, $retention, $key) = @$case;

	$node->sql(qq{select pgmq.create('$queue'); select pgmq.send_batch('$queue', '{1,2}'); select pgmq.archive('$queue', 1)});
	$node->sql(qq{select pgmq.convert_archive_partitioned('$queue', '$interval', '$retention')}) foreach 1, 2;
	is($node->sql(qq{select pgmq.archive('$queue', 2); select msg_id, tableoid::regclass::text ~ '_p' from pgmq.a_$queue;
		select msg_id from pgmq.a_${queue}_old; select control, retention from partman.part_config}),
		"t\n2|t\n1\n$key|$retention", "$queue: new rows go into a partition");
	is($node->sql(qq{select pgmq.drop_queue('$queue'); select count(*) from partman.part_config}), "t\n0", "$queue: pg_partman forgets a dropped queue");
}

SKIP:
{
	skip 'QLOG_PGMQ_SQL is not set', 2 unless $ENV{QLOG_PGMQ_SQL};
	$node->sql('drop extension pgmq; drop schema pgmq cascade;' . slurp_file($ENV{QLOG_PGMQ_SQL}));
	$node->sql(q{select pgmq.create_partitioned('p'); select pgmq.send_batch('p', '{1,2,3}'); select pgmq.archive('p', 1)});
	command_ok([ qw(psql -Xq -d), $node->connstr('postgres'), '-f', "$ENV{TEST_INPUTS}/doc/migrate/pgmq_swap.sql" ], "the original's partitioned queue is moved");
	is($node->sql(q{select pgmq.archive('p', 2), pgmq.send('p', '4'); select count(*) from pgmq.a_p; select parent_table from partman.part_config}),
		"t|4\n2\npgmq.a_p", 'and pg_partman keeps its archive');
}
$node->stop;
done_testing();
