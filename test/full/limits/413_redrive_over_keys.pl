# A redrive of more keys than fit into memory asks to be repeated. It loses nothing, and no later push overtakes it.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my ($keys, $twice) = (8000, 300);
my $letters = $keys + $twice;
my $node = QlogNode->started('small', conf => [ 'fsync = off', "qlog.state_memory = '4MB'" ]);
my $counts = q{select ready, delayed, dead, pushed from qlog_stat_queues where queue = 'q'};
my $bury = q{do $$ declare l int8; begin loop select min(lease_id) into l from queue_pop('q', 1000, max_partitions => 1000);
	exit when l is null; perform queue_reject(l); commit; end loop; end $$};
my $disorder = q{select count(*), count(distinct partition), count(*) filter (where late) from (select partition,
	payload::text < lag(payload::text) over (partition by partition order by position) as late from qlog_messages where queue = 'q') m};

# Every 23rd key has a second letter, which dies after all first ones.
$node->sql(qq{select queue_create('q'); do \$\$ begin for low in 1 .. $keys by 1000 loop
	perform queue_push('q', '1', 'k' || i) from generate_series(low, low + 999) i; commit; end loop; end \$\$; $bury;
	select count(queue_push('q', '2', 'k' || 23 * i)) from generate_series(1, $twice) i; $bury});

my (undef, $out, $err) = $node->psql('postgres', q{begin; select queue_redrive('q'); rollback});
ok($out > 0 && $out < $keys, 'one call takes a part of the letters');
like($err, qr/WARNING:  not all dead letters.*within qlog.state_memory.*still dead letters.*again until it returns 0/s, 'and asks to be repeated');
is($node->sql($counts), "0|0|$letters|$letters", 'a rollback keeps them');

# The rows of the transaction show, but its letters are not ready yet.
$node->sql(q{create table oldest as select partition, row_number() over () as n from qlog_dead_letters; create table moved (n int8)});
my $redrive = $node->stop_at('commit-event-between-parts', q{insert into moved select queue_redrive('q')});
my $last = $node->sql('select partition from oldest join moved using (n)');
$node->sql("select queue_push('q', '3', '$last')");
append_to_file($node->data_dir . '/pgsql_tmp.qlog_go_on', '');
$redrive->finish;
is($node->sql("select string_agg(payload::text, ' ' order by position) from qlog_messages where queue = 'q' and partition = '$last' and state = 'ready'"),
	'1 3', 'a push that has seen the commit stays behind the last letter');
$node->sql("delete from qlog_messages where queue = 'q' and partition = '$last' and payload::text = '3'");

$node->sql(q{set client_min_messages = error; do $$ begin while queue_redrive('q') > 0 loop commit; end loop; end $$});
is($node->sql($counts), "$letters|0|0|" . ($letters + 1), 'repeated calls move all letters, and none counts as delayed or as a push');
is($node->sql($disorder), "$letters|$keys|0", 'each key has its order');
$node->stop;

done_testing();
