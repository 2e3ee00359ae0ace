# qlog_router gives the history of all nodes: its rows, totals and gaps, and the warning of a gap.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $server = QlogNode->started('main', extension => 0, conf => ['fsync = off']);

plan skip_all => 'this PostgreSQL has no PL/Proxy' unless $server->sql("select count(*) from pg_available_extensions where name = 'plproxy'");

sub rows { my ($sql) = @_; return $server->sql($sql) =~ s/\n/ /gr }

# The router is the database postgres, and the nodes are two others. The name "c" belongs to node 0, and "e" to node 1.
my $address = $server->connstr;

foreach my $database (qw(n0 n1))
{
	$server->sql("create database $database");
	$server->safe_psql($database, 'create extension qlog');
}
$server->sql(qq{create extension qlog_router cascade; create role app login;
	create server qlog foreign data wrapper plproxy options (modular_mapping '1', p0 '$address dbname=n0', p1 '$address dbname=n1');
	create user mapping for public server qlog; grant usage on foreign server qlog to public;
	select qlog_router.spread('{0,1}'), qlog_router.place('split', '{0,1}'); select queue_create('split'), queue_create('e')});
my ($first, $second) = map { $server->sql("select queue_push('split', '1', '$_', 'of $_')") } qw(e c);

$server->sql(q{
	select queue_nack(lease_id, reason => 'é "no"') from queue_pop('split', partition => 'e');
	select queue_ack(lease_id) from queue_pop('split', partition => 'c');
	select queue_reject(lease_id) from queue_pop('split', partition => 'e');
	select queue_push('e', '1'); select queue_ack(lease_id) from queue_pop('e')});

my $events = 'select node, queue, outcome from queue_history';
is(rows("$events('split')"), '1|split|failed 0|split|acked 1|split|dead', 'the rows of both nodes are merged by time');
is(rows("$events()"), '1|split|failed 0|split|acked 1|split|dead 1|e|acked', 'without a queue, all nodes are asked');
is(rows("$events('split', batch => 2)"), '0|split|acked 1|split|dead', 'a batch has the newest rows of all nodes');
is(rows("$events('split', $_)"), '0|split|acked', "a search with $_")
  foreach "'$second'", "'$second'::varchar", q{dedup_id => 'of c'}, q{partition => 'c'}, q{outcomes => '{acked}'};
my $columns = "select message_id, partition, consumer_group, attempt, pushed_at, popped_at, ended_at, worker, role, detail, erased from queue_history('split', '$first')";
is($server->sql($columns), $server->safe_psql('n1', $columns), 'each column is as on the node');
is(rows(q{set datestyle = 'SQL, DMY'; } . "$events('e', since => make_date(2000, 1, 31), until => make_date(2100, 1, 31))"), '1|e|acked', "the session's DateStyle does not matter");
is($server->sqlstate("$events('split', batch => $_)"), '22023', "the batch $_ is refused") foreach 0, -1;
is($server->sqlstate("set role app; $events('split')"), '42501', 'the router lends no privilege');

is(rows(q{select node, acked, failed, dead, held_p95 > '0', complete from queue_history_totals('split', now() - interval '2 h', step => '1 day') order by 1}),
	'0|1|0|0|t|t 1|0|1|1|t|t', 'each node has its own totals');

$server->safe_psql('n1', q{select queue_set('split', 'history', 'false')});
is(rows(q{select node, queue, since, until, cause from queue_history_gaps('split')}), '1|split|-infinity|infinity|not recorded', 'a gap names its node');
like(($server->psql('postgres', "$events('split')"))[2], qr/WARNING: .*the history of this period may be incomplete/, "the node's warning is passed on");
$server->stop;

done_testing();
