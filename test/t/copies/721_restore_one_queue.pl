# The recipe of doc/operations/removed.md brings back each message of a purge once.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use Test::More;

my $page = 'doc/operations/removed.md';
my $node = QlogNode->started('main', extension => 0, init => { has_archiving => 1, allows_streaming => 1 },
	conf => [ 'fsync = off', "search_path = 'public, qlog'", 'client_min_messages = error' ]);
my ($export, $load, $restore) = map { $_->{code} =~ s{'orders\.csv'}{"'" . $node->basedir . "/orders.csv'"}er } page_blocks($page, 'sql');

sub push_all
{
	my ($kind, $n, $arguments) = @_;

	return $node->sql("select count(queue_push('orders', json_build_object('kind', '$kind', 'n', n), $arguments)) from generate_series(1, $n) n");
}

sub lease_of { return $node->sql("select min(lease_id) from queue_pop('orders', 9, partition => '$_[0]')") }

$node->sql(q{create extension qlog_own_schema cascade; create extension qlog_jobs schema qlog; select queue_create('orders', '{"lease": "1 h"}')});
$node->backup('base');

push_all($_, 2, "partition => '$_'") foreach qw(finished leased retrying postponed dead long);
push_all('plain', 100, "partition => 'key'");
push_all('dedup', 100, 'dedup_id => n::text');
push_all('delayed', 100, "delay => '1 day'");
$node->sql('select queue_ack(' . lease_of('finished') . '), queue_reject(' . lease_of('dead') . ')');
$node->sql('select queue_nack(' . lease_of('retrying') . ", retry_after => '1 day')");
$node->sql("select queue_release(lease_id, delay => '1 day') from queue_pop('orders', partition => 'postponed')");
$node->sql("select job_step(lease_id, message_id, 'charge') from queue_pop('orders', partition => 'long')");
$node->sql('select queue_release(lease_id) from qlog_leases');
my $lease = lease_of('leased');
$node->sql("create table before as select message_id, payload::text, dedup_id from qlog_messages where payload->>'kind' <> 'leased'");

is($node->sql("select queue_purge('orders')"), 205, 'the purge');
my ($xid) = slurp_file($node->logfile) =~ /purged queue "orders".*\n.*The transaction was (\d+)/ or die 'the log does not name the transaction';

# Work goes on until somebody notices.
$node->sql("select queue_ack($lease); call job_upkeep()");
$node->sql(q{select queue_push('orders', '{"kind": "newer"}', dedup_id => '7', on_duplicate => 'replace')});
is($node->sql('select last_step from job_removals'), 'charge', 'it has ended a long job');
my $last = $node->sql('select pg_walfile_name(pg_switch_wal())');
$node->poll_sql("select last_archived_wal >= '$last' from pg_stat_archiver");

my $side = QlogNode->new('side');
my ($settings) = slurp_file("$ENV{TEST_INPUTS}/$page") =~ /```ini\n(.*?)```/s;
$side->init_from_backup($node, 'base', has_restoring => 1, standby => 0);
chmod 0700, $side->qlog_dir;
$side->append_conf('postgresql.conf', $settings =~ s/7345/$xid/r);
$side->start;
$side->poll_sql("select pg_get_wal_replay_pause_state() = 'paused'");
$side->safe_psql('postgres', $export);
$side->stop;

$node->safe_psql('postgres', $load);
is($node->sql("begin; $restore rollback"), 204, 'a restore that fails');
is($node->sql($restore), 204, 'can be repeated');
is($node->sql($restore), 0, 'and adds nothing the next time');

my $now = "select message_id, payload::text, dedup_id from qlog_messages";
is($node->sql("$now except all table before") =~ s/^[^|]*\|//r, '{"kind": "newer"}|7', 'no message is doubled, and no finished one is back');
is($node->sql("table before except all $now") =~ s/^[^|]*\|//r, '{"kind" : "dedup", "n" : 7}|7', 'only the replaced one is missing');
is($node->sql("select string_agg(payload->>'n', ' ' order by position) from qlog_messages where partition = 'key'"), join(' ', 1 .. 100), 'a key keeps its order');
is($node->sql("select count(*) filter (where queue_restore('orders', m, null)) from queue_export('orders') m"), 0, 'without a ledger, a message that is there is left out');

$node->restart;
is($node->sql("select queue_push('orders', '0', dedup_id => '8') = (select message_id from before where dedup_id = '8')"), 't', 'the dedup ids count');
is($node->sql('select count(*) from job_removals'), 0, 'the long job is back');
is($node->sql("select name from queue_pop('orders', partition => 'long'), job_resume(lease_id, message_id)"), 'charge', 'and resumes after its step');
$node->stop;

done_testing();
