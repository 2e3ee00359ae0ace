# Producers, consumers, views and changes of groups at once, over ten times as many keys as fit into memory. Retention and reclaim
# run all the time, the primary is killed between the rounds, and a standby with the same memory follows and is read.
#
# QLOG_SECONDS is the length of each round (20).

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $seconds = $ENV{QLOG_SECONDS} || 20;
my $node = QlogNode->new('primary');

$node->init(allows_streaming => 1);
$node->append_conf('postgresql.conf', join "\n", 'qlog.state_memory = 4MB', 'qlog.segment_size = 1MB', 'qlog.reclaim_naptime = 500',
	'qlog.retention_naptime = 500', 'wal_keep_size = 1GB', 'log_statement = none', 'max_connections = 20', 'shared_buffers = 32MB');
$node->start;
$node->sql(q{create extension qlog; select queue_create('q', '{"partition_idle": "2 s", "dedup_window": "1 s", "retry_limit": -1}');
	create table sent(id serial, key text); create table got(n serial, id int, key text, pos bigint)});
$node->retry_at_once('q');
$node->backup('base');
my $standby = QlogNode->new('standby');
$standby->init_from_backup($node, 'base', has_streaming => 1);
$standby->start;

my $key = "'k' || (random() * 80000)::int";
my $push = "with s as (insert into sent(key) select $key from generate_series(1, 200) returning *) select count(queue_push('q', id::text, key)) from s;";
my $pop = "insert into got(id, key, pos) select payload::text::int, partition, position from queue_pop('q', 200, auto_ack => true";
my %scripts = (
	'push@30' => $push,
	'undo@2' => "begin; $push rollback;",
	'pop@15' => "$pop, max_partitions => 200);",
	'key@15' => "$pop, partition => $key);",
	'look@5' => "select * from qlog_stat_queues, qlog_stat_consumer_groups; select count(*) from queue_peek('q', $key);",
	'group@1' => "\\if :client_id = 0\nselect queue_subscribe('q', 'g', 'oldest'); select count(*) from queue_pop('q', 500, 'g', auto_ack => true);\n"
	  . "select queue_unsubscribe('q', 'g', force => true);\n\\endif\n");
append_to_file($node->basedir . '/' . s/@.*//r, $scripts{$_}) foreach keys %scripts;

foreach my $round (1 .. 3)
{
	my $end = time + $seconds;
	my $load = IPC::Run::start([ 'pgbench', '-n', '-c6', '-T9999', (map { ('-f', $node->basedir . "/$_") } keys %scripts), $node->connstr('postgres') ],
		'>', \my $out, '2>', \my $err);

	$node->lock_holds;
	$standby->sql("select count(*) from queue_peek('q', batch => 3000); select pg_sleep(1)") while time < $end;
	note join ' ', %$_{qw(caller holds slow_holds steps cpu_us)} foreach grep { $_->{caller} =~ /sleepers/ } $node->lock_holds;
	$node->kill9_everything;
	$load->finish;
	unlike($err, qr/ERROR/, "round $round: no call fails");
	$node->start;
}
cmp_ok($node->sql("select objects from qlog_stat_memory where kind = 'sleeping_partition'"), '>', 0, 'partitions sleep');
is($node->sql("select count(*) from qlog_verify('q')"), 0, 'the files hold all messages');

# Messages that a kill has put back are delivered one at a time.
$node->wait_for_catchup($standby);
$standby->promote;
foreach my $server ($node, $standby)
{
	$server->sql("do \$\$ begin loop $pop, max_partitions => 200); commit;
		exit when lag = 0 from qlog_stat_consumer_groups where coalesce(consumer_group, '') = ''; end loop; end \$\$");
	note $server->sql('select count(*) from sent'), ' messages';
	is($server->sql('select count(*), count(*) from sent'), $server->sql('select count(*), count(distinct sent.id) from got left join sent using (id, key)'),
		$server->name . ': each message arrives once');
	is($server->sql('select count(*) from (select pos <= lag(pos) over (partition by key order by n) back from got) s where back'), 0, '... and in order');
	ok(!$server->log_contains('terminated by signal|could not recover'), '... and no process has crashed');
	$server->stop;
}
done_testing();
