# A redrive and a purge of dead letters make progress whatever is full, and delayed messages let their partitions sleep.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('small', conf => [ "qlog.state_memory = '4MB'", "qlog.segment_size = '1MB'", "qlog.retention_naptime = '100ms'" ]);

sub bury
{
	my ($queue, $n, $key) = @_;

	$node->sql(qq{select count(queue_push('$queue', i::text, $key)) from generate_series(1, $n) i;
		do \$\$ declare l int8; begin loop select min(lease_id) into l from queue_pop('$queue', 500, max_partitions => 500);
		exit when l is null; perform queue_reject(l); commit; end loop; end \$\$});
	return;
}

# Redrives until nothing is left, and returns the sum and whether that took several calls.
sub redrive
{
	my ($queue, $setting) = @_;

	return $node->sql(qq{set client_min_messages = error; $setting; create temp table moved(n int8); do \$\$ begin loop
		insert into moved select m from queue_redrive('$queue') m where m > 0; exit when not found; commit; end loop; end \$\$;
		select sum(n), count(*) > 1 from moved});
}

bury('limit', 20_000, 'null');
my (undef, $out, $err) = $node->psql('postgres', "set qlog.max_transaction_bytes = '256kB'; begin; select queue_redrive('limit') > 0; rollback");
like("$out $err", qr/^t .*WARNING:  not all dead letters.*within qlog.max_transaction_bytes.*again until it returns 0/s, 'a redrive says why it stops');
is(redrive('limit', "set qlog.max_transaction_bytes = '256kB'"), '20000|t', 'the size of a transaction is no obstacle');

# A message of the largest size leaves no room for the fields of a letter.
$node->sql(q{select queue_create('idle', '{"partition_idle": "1 s", "consumed_retention": "0"}');
	do $$ begin for n in reverse 524288 .. 0 by 8 loop begin
		perform queue_push('idle', convert_to(repeat('x', n), 'UTF8'), 'large'); exit; exception when program_limit_exceeded then end; end loop; end $$});
bury('idle', 200, "'k' || i");
$node->poll_sql(q{select partitions < 100 from qlog_queues where queue = 'idle'});
is($node->sql(q{select partition, position, attempts, reason from qlog_dead_letters where payload_bytes is not null}), 'large|0|1|rejected',
	'letters let their partitions go, unless they need them for the name');

# Reminders on far more keys than fit into memory, and then as many more as the queue may have.
$node->sql(q{select queue_create('later', '{"partition_idle": "1 s"}'); do $$ begin for k in 0 .. 23 loop
	perform queue_push('later', i::text, 'u' || i, dedup_id => 'd', delay => '1 day') from generate_series(k * 500, k * 500 + 499) i; commit; end loop; end $$});
$node->kill9_everything;
$node->start;
cmp_ok($node->sql(q{select objects from qlog_stat_memory where kind = 'sleeping_partition'}), '>', 4000, 'the partitions of delayed messages sleep');
is($node->sql(q{select count(*) from qlog_delayed_messages where partition = 'u' || payload::text}), 12_000, 'and are all kept');
$node->sql(q{select queue_set('later', 'dedup_window', '0')});
is($node->sql(q{select queue_cancel_delayed('later', 'u7')}), 1, 'one can be cancelled');
$node->poll_sql(q{select partitions = 12000 from qlog_queues where queue = 'later'});
is($node->sql(q{select queue_cancel_delayed('later')}), 11_999, 'its partition goes, and the others can be cancelled too');
$node->sql(q{select queue_drop('later')});

# The sweep of a dropped queue rouses its sleepers, and would compete for the room of the next pushes.
$node->poll_sql(q{select objects = 2 from qlog_stat_memory where kind = 'queue'});

bury('keys', 3000, "'k' || i");
bury('junk', 3000, 'null');
foreach my $queue (qw(keys idle))
{
	1 until defined $node->sqlstate("select count(queue_push('$queue', '1', delay => '1 day')) from generate_series(1, 5000)");
	1 until defined $node->sqlstate("select count(queue_push('$queue', '1', delay => '1 day')) from generate_series(1, 200)");
}
like(redrive('keys', 'reset work_mem'), qr/^3000\|/m, 'a queue that has filled the memory can be redriven');
is($node->sql(q{select queue_purge_dead('junk')}), 3000, 'and another purged');

$node->append_conf('postgresql.conf', "qlog.disk_high_pct = 1\nqlog.disk_low_pct = 0\n");
$node->reload;
$node->wait_until(sub { ($node->sqlstate("select queue_push('junk', '1')") // '') eq '53100' }, 'pushes to be refused');
like(redrive('idle', 'reset work_mem'), qr/^201\|/m, 'a redrive makes its partitions anew while the disk and the memory refuse pushes');
$node->stop;
done_testing();
