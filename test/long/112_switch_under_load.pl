# Replication is switched off and on again and again, under producers, consumers, retention and reclaim. Afterwards a promoted standby
# has each committed message once: consumed, dead, or still to be delivered.

use strict;
use warnings;

use IPC::Run;
use QlogLine;
use QlogNode;
use Test::More;

my $x = QlogLine::primary('x', 'qlog.segment_size = 1', 'qlog.preallocate = 0', 'qlog.compression_level = 0', 'qlog.retention_naptime = 20',
	'qlog.reclaim_naptime = 20', 'qlog.checkpoint_timeout = 50', 'qlog.debug_snapshots = off', 'log_statement = none');
my $y = QlogLine::standby('y', $x);

$x->sql(q{
	select queue_set('q', 'retry_limit', '1');
	create sequence numbers;
	create function produce() returns void language sql as $$
		with new as (insert into t select nextval('numbers') from generate_series(1, 5) returning n)
		select count(queue_push('q', json_build_array(n, repeat('x', 3000)), nullif(n % 20, 0)::text, case when n % 3 = 0 then n::text end,
			delay => (n % 7 = 0)::int * interval '300 ms')) from new $$;
	create function consume() returns void language plpgsql as $$
	declare
		lease bigint;
		numbers int[];
	begin
		select min(lease_id), array_agg((payload->>0)::int) into lease, numbers from queue_pop('q', 6, wait => '50 ms');
		if lease is null then return; end if;
		if random() < 0.2 then perform queue_nack(lease); return; end if;
		insert into done select unnest(numbers);
		perform queue_ack(lease);
	end $$});

# pgbench repeats a transaction after 40001, and fails at any other error.
my @scripts = map {
	my $file = $x->basedir . "/$_.sql";

	PostgreSQL::Test::Utils::append_to_file($file, "select $_();\n");
	('-f', $file);
} qw(produce consume);
my $out = '';
my $load = IPC::Run::start([ qw(pgbench -n -c 4 -R 150 -t 600 --max-tries 100), @scripts, $x->connstr('postgres') ], '<', \undef, '>', \$out, '2>&1');
my $switches = 0;

while ($load->pumpable)
{
	$x->sql(q{select queue_set('q', 'replication', 'none'); select pg_sleep(0.3); select queue_set('q', 'replication', 'auto'); select pg_sleep(0.1)});
	$switches++;
	$load->pump_nb;
}
ok($load->finish, 'the clients got only errors that can be retried') or diag $out;
diag "$switches switches; ", $out =~ /(number of transactions retried: \d+)/;

my $digest = q{select digest from qlog_state_digest('q')};
$x->poll_sql(q{select count(*) from qlog_delayed_messages}, 0);
$x->wait_until(sub { $x->sql($digest) eq $y->sql($digest) }, 'equal digests');
$x->kill9_everything;
$x->start;
$x->wait_for_catchup($y, 'replay');
$y->promote;
for my $node ($x, $y)
{
	is( $node->sql(q{
			select count(*), sum(n), sum(hashint4(n)) from (
				table done union all
				select (payload->>0)::int from qlog_dead_letters union all
				select (payload->>0)::int from queue_peek('q', batch => 100000)) s}),
		$node->sql('select count(*), sum(n), sum(hashint4(n)) from t'), $node->name . ': each message is there once');

	my $pushed = q{select pushed from qlog_stat_queues where queue = 'q'};
	my $before = $node->sql($pushed);
	$node->sql(q{select queue_push('q', '0', nullif(n % 20, 0)::text, n::text) from t where n % 3 = 0});
	is($node->sql($pushed), $before, $node->name . ': each dedup id is known');
}

$y->stop;

# A large queue is copied and digested in short holds of the state lock.
$x->sql(q{
	select queue_create('big', '{"replication": "none"}');
	select count(queue_push('big', g::text, g::text)) from generate_series(1, 20000) g;
	select count(queue_push('big', g::text, delay => (g % 20 = 0)::int * interval '1 h')) from generate_series(1, 500000) g;}
	  . q{select queue_nack(min(lease_id), retry_after => '1 h') from queue_pop('big', 10000, partition => '');} x 5);
$x->lock_holds;
$x->timed('the switch', q{select queue_set('big', 'replication', 'wal')});
$x->timed('the digest', q{select qlog_state_digest('big')});
my ($longest) = $x->lock_holds;
diag "$longest->{steps} steps and $longest->{cpu_us} us in $longest->{caller}";
cmp_ok($longest->{steps}, '<', 40000, 'no hold visits the whole queue');
is($x->sql(q{select ready, delayed from qlog_stat_queues where queue = 'big'}), '445000|75000', 'the large queue is whole');

done_testing();
