# Redrives and due messages on more keys than fit into memory leave the reserve, and full batches, to other queues.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('small', conf => [ "qlog.state_memory = '4MB'" ]);
my $keys = 12_000;
my $healthy = q{select count(queue_push('healthy', '1')) from generate_series(1, 500); select count(*) from queue_pop('healthy', 500, auto_ack => true)};

$node->sql(qq{select queue_create('healthy'), queue_create('q'); do \$\$ declare l int8; begin for low in 1 .. $keys by 1000 loop
	perform queue_push('q', i::text, 'k' || i) from generate_series(low, low + 999) i; commit;
	loop select min(lease_id) into l from queue_pop('q', 1000, max_partitions => 1000); exit when l is null; perform queue_reject(l); commit; end loop;
	end loop; end \$\$});

my (undef, $out, $err) = $node->psql('postgres', q{begin; savepoint s; select queue_redrive('q'); rollback to s;
	select queue_redrive('q'); select sum(queue_redrive('q')) from generate_series(1, 8); commit; select dead from qlog_stat_queues where queue = 'q'});
my (undef, $first, $others, $dead) = split /\n/, $out;
unlike($err, qr/ERROR/, 'many redrives commit together');
cmp_ok($first, '>', 100, 'a rollback to a savepoint returns the budget');
cmp_ok(($first + $others) * 350, '<', 2 * 1024 * 1024, 'the calls share half of the memory');
is($dead, $keys - $first - $others, 'and the other letters stay');
is($node->sql($healthy), "500\n500", 'another queue works');
$node->sql(q{select queue_purge('q'), queue_purge_dead('q')});

# Two messages for each key fall due at once, while no checkpoint can let their targets sleep again.
my @timer = $node->freeze('qlog timer');
$node->sql(qq{do \$\$ begin for n in 1 .. 2 loop for low in 1 .. $keys by 1000 loop
	perform queue_push('q', n::text, 'k' || i, delay => '1 ms') from generate_series(low, low + 999) i where n = 1 or i % 4 = 0; commit; end loop; end loop; end \$\$;
	select queue_push('healthy', '2', delay => '1 ms'); select qlog_checkpoint()});
$node->freeze('qlog checkpointer');
kill 'CONT', @timer;
my $delayed = q{select delayed from qlog_stat_queues where queue = 'q'};
my $before = -1;
$node->wait_until(sub { my $now = $node->sql("$delayed and pg_sleep(0.2) is not null"); my $rests = $now == $before && $now < $keys; $before = $now; $rests },
	'the moves to pause');
cmp_ok($node->sql(q{select ratio from qlog_limits where resource = 'state_memory'}), '<', 1, 'due messages leave the reserve alone');
is($node->sql($healthy), "500\n500", 'another queue gets a full batch');
$node->thaw;
ok($node->poll_sql('select sum(delayed) from qlog_stat_queues', 0), 'checkpoints let all of them in, and the message of the other queue');
is($node->sql(q{create table taken(n int, position int8, key text); do $$ begin loop
	insert into taken select payload::text::int, position, partition from queue_pop('q', 1000, auto_ack => true, max_partitions => 1000);
	exit when not found; commit; end loop; end $$;
	select count(*), count(*) filter (where b.position < a.position) from taken a join taken b using (key) where a.n = 1 and b.n = 2}),
	$keys / 4 . '|0', 'in the order of each key');
ok(!$node->log_contains('could not deliver a delayed message'), 'and none has failed');
$node->stop;
done_testing();
