# Queues work with what PostgreSQL 19 has added: logical decoding that begins at run time, REPACK (CONCURRENTLY), which
# relies on that, WAIT FOR LSN on a standby, and ON CONFLICT DO SELECT.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', extension => 0, init => { allows_streaming => 1 },
	conf => [ 'fsync = off', 'autovacuum = off', "search_path = 'public, qlog'" ]);

plan skip_all => 'this PostgreSQL is older than 19' if $node->sql('show server_version_num') < 190000;

$node->sql(q{create extension qlog_own_schema cascade; create extension qlog_jobs schema qlog;
	create table orders (id int primary key);
	create function handle(qlog_message) returns void language sql as 'insert into public.orders values ($1.payload::text::int)';
	select queue_create(name) from unnest('{idle, handled, changed, dropped, long, copied, keys}'::text[]) as name;
	select handler_set('handled', 'handle')});

# Runs the SQL after REPACK has copied the table, and before it swaps the files.
sub during_repack
{
	my ($table, $sql) = @_;
	my ($writer, $repack) = map { QlogWire->to($node) } 1 .. 2;
	my $file = $node->sql("select pg_relation_filenode('$table')");

	$writer->value("begin; lock $table in access share mode; select 1");
	$repack->send_query("repack (concurrently) $table");
	$node->poll_sql("select count(*) = 1 from pg_locks where relation = '$table'::regclass and mode = 'AccessExclusiveLock' and not granted");
	is($writer->query("$sql; commit")->{message}, undef, "$table is written meanwhile");
	is($repack->result->{message}, undef, 'REPACK succeeds');
	isnt($node->sql("select pg_relation_filenode('$table')"), $file, 'and has replaced the file');
	$_->close foreach $writer, $repack;
	return;
}

subtest 'logical decoding begins while qlog runs' => sub {
	my $waiter = QlogWire->to($node);

	$node->sql(q{select queue_push('handled', '1')});
	$node->poll_sql('select count(*) = 1 from orders');
	$waiter->send_query(q{call queue_wait('idle', '1 h')});
	$node->poll_wait_event('QlogWaitMessage');
	is($node->sql('show effective_wal_level'), 'replica', 'it is off at first');

	# The new slot waits until each process has noticed it.
	$node->sql('set client_min_messages = error; create publication everything for all tables, all sequences');
	$node->sql(q{select pg_create_logical_replication_slot('slot', 'pgoutput')});
	$node->sql(q{select queue_create('unpublished'), queue_push('handled', '2'), queue_push('idle', '0')});
	is($waiter->result->{message}, undef, 'a waiting session does not hold it up');
	$node->poll_sql('select count(*) = 2 from orders');
	is( $node->sql(q{select count(*) filter (where get_byte(data, 0) = ascii('I')), count(*) filter (where position('qlog_dumped_queues' in data) > 0)
			from pg_logical_slot_get_binary_changes('slot', null, null, 'proto_version', '1', 'publication_names', 'everything')}),
		'1|0', 'the row of a running handler is decoded, and that of a new queue is not');
	$node->sql(q{select pg_drop_replication_slot('slot'); drop publication everything});
	$node->poll_sql(q{select current_setting('effective_wal_level') = 'replica'});
	$waiter->close;
};

subtest 'REPACK keeps the definitions of queues' => sub {
	during_repack('qlog_dumped_queues', q{select queue_create('created'), queue_set('changed', 'retry_limit', '9'), queue_drop('dropped')});
	is($node->sql(q{select queue, options->>'retry_limit' from qlog_dumped_queues where queue in ('changed', 'created', 'dropped') order by 1}),
		"changed|9\ncreated|", 'with each change');
};

subtest 'REPACK keeps the steps of jobs' => sub {
	$node->sql(q{select queue_push('long', '0')});
	my $job = $node->sql(q{select format('%s, %L', lease_id, message_id) from queue_pop('long', lease => '1 h')});

	$node->sql("select job_step($job, 'before', '1')");
	during_repack('_qlog_jobs.steps', "select job_step($job, 'during', '2')");
	is($node->sql('select name, result from _qlog_jobs.steps order by 1'), "before|1\nduring|2", 'with the new one');
};

subtest 'a standby has the messages once WAIT FOR LSN returns' => sub {
	my $standby = QlogNode->new('standby');
	my $count = q{select count(*) from qlog_messages where queue = 'copied'};

	$node->backup('base');
	$standby->init_from_backup($node, 'base', has_streaming => 1);
	$standby->start;
	my $reader = QlogWire->to($standby);

	is($reader->value($count), 0, 'the queue is empty at first');
	$standby->sql('select pg_wal_replay_pause()');
	$standby->poll_sql(q{select pg_get_wal_replay_pause_state() = 'paused'});
	$node->sql(q{select queue_push('copied', '0')});
	$reader->send_query("wait for lsn '" . $node->sql('select pg_current_wal_flush_lsn()') . "'");
	$standby->poll_wait_event('WaitForWalReplay');
	$standby->sql('select pg_wal_replay_resume()');
	is($reader->result->{message}, undef, 'a session that has read a queue can wait');
	is($reader->value($count), 1, 'and then sees the push');
	$reader->close;
	$standby->stop;
};

subtest 'ON CONFLICT DO SELECT takes the rows of a pop' => sub {
	$node->sql(q{select queue_push('keys', to_json(id)) from generate_series(2, 3) as id});
	is( $node->sql(q{insert into orders select payload::text::int from queue_pop('keys', batch => 2) on conflict (id) do select for update returning id}),
		"2\n3", 'and returns the old row and the new one');
};

done_testing();
