# Expiry and the vacuum after it take no lock that a standby's reader or a dump can meet, and the space is used again.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

QlogNode::without_upkeep();

my $node = QlogNode->started('primary', init => { allows_streaming => 1 },
	conf => [ 'fsync = off', 'autovacuum = off', 'hot_standby_feedback = on', 'max_standby_streaming_delay = 0', 'wal_receiver_status_interval = 1' ]);
$node->sql(q{create extension qlog_jobs; select queue_create('parts', '{"lease": "1 h"}'), queue_create('lasting'), queue_create('after')});
my $standby = $node->synchronous_standby('standby');
my $db = QlogWire->to($node);
my $size = q{select sum(pg_table_size(oid)) from pg_class where relnamespace = '_qlog_jobs'::regnamespace and relkind = 'r'};

# A flow with its outcomes, progress and large results comes and goes. Returns the size of the tables after a vacuum.
sub round
{
	$db->value($_) foreach
	  q{select count(*) from flow_open('after', keep => '1 s') f, flow_push_batch(f, 'parts', array_fill('1'::text, '{2000}'))},
	  q{select job_ack(lease_id, message_id, (select to_json(string_agg(md5(n::text), ''))::text from generate_series(1, 9000) n), '1 s') from queue_pop('parts')},
	  q{select job_ack_batch('parts', lease_id, array_agg(message_id), keep => '1 s') from queue_pop('parts', 2000) group by lease_id},
	  'call job_upkeep()', q{select from queue_pop('after', auto_ack => true), pg_sleep(1.1)}, 'call job_upkeep()', 'vacuum';
	return $db->value($size);
}

$db->value($_) foreach q{select queue_push('lasting', '1')}, q{select job_ack(lease_id, message_id, '1', '30 days') from queue_pop('lasting')};
$node->wait_for_catchup($standby);

# The reader keeps its locks but no snapshot, so vacuum finds empty pages that it could cut off.
my $reader = QlogWire->to($standby);
my $read = 'select (select count(result) from job_outcomes) + (select count(*) from job_flows) + (select count(*) from _qlog_jobs.members)';
$reader->value("begin; $read");
my @sizes;
foreach (1 .. 3)
{
	push @sizes, round();
	$node->wait_for_catchup($standby);
	$node->poll_sql('select age(backend_xmin) <= 2 from pg_stat_replication');
	$db->value('vacuum');
}
$node->wait_for_catchup($standby);
is($reader->query($read)->{rows}[0][0], 1, 'the reader of a standby goes on, and sees that all but the lasting outcome have gone');
is($standby->sql('select confl_lock from pg_stat_database_conflicts where datname = current_database()'), 0, 'replay has met no lock');
cmp_ok($sizes[2], '<', 1.2 * $sizes[0], "the tables stay level: @sizes");

# A dump holds such locks on the primary.
my $dump = QlogWire->to($node);
$dump->value("begin isolation level repeatable read; $read");
round();
is($db->value('select count(*) from _qlog_jobs.outcomes'), 1, 'expiry does not wait for a dump');
$_->stop foreach $standby, $node;

done_testing();
