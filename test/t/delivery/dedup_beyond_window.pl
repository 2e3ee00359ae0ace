# An unfinished message holds its dedup id beyond the window: in every state, after starts, on a standby, and in copies of the queue.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => [ "qlog.segment_size = '1MB'", "qlog.dedup_memory = '1MB'" ]);
my $options = q{'{"dedup_window": "1 ms", "lease": "1 day"}'};
my @held = qw(delayed due leased ready redriven retrying);

sub push_id { return "queue_push('q', '0', '$_[0]', '$_[0]'" . ($_[1] // '') . ')' }
sub pop_one { return "from queue_pop('q', partition => '$_[0]')" }

# The dedup ids for which a push returns the id of an earlier message.
sub known
{
	my ($server, $queue) = @_;

	return $server->sql("begin; select string_agg(id, ' ' order by id) from unnest('{@{[ join ',', @held, qw(dead done) ]}}'::text[]) id
		where queue_push('$queue', '1', id, id) in (select job from jobs); rollback");
}

$node->sql("select queue_create('q', $options); create table jobs (job uuid)");
$node->sql('insert into jobs select ' . push_id($_)) foreach qw(leased ready redriven retrying dead done);
$node->sql('insert into jobs select ' . push_id('delayed', ", delay => '1 day'") . ' union all select ' . push_id('due', ", delay => '5 ms'"));
$node->sql("select $_") foreach 'count(*) ' . pop_one('leased'), "queue_nack(lease_id, retry_after => '1 day') " . pop_one('retrying'),
  'queue_ack(lease_id) ' . pop_one('done'), 'queue_reject(lease_id) ' . pop_one('redriven'), "queue_redrive('q')", 'queue_reject(lease_id) ' . pop_one('dead');
$node->poll_sql(q{select state = 'ready' from qlog_messages where partition = 'due'});
is(known($node, 'q'), "@held", 'unfinished messages hold their ids, and finished ones and dead letters do not');

$node->sql('select qlog_checkpoint()');
$node->kill9_everything;
$node->start;
is(known($node, 'q'), "@held", 'after a crash');

# Later messages without dedup ids close the file that has the ids.
$node->sql(q{set qlog.compression_level = 0; select count(queue_push('q', to_json(repeat('x', 100000)))) from generate_series(1, 25)});
foreach my $start (1, 2)
{
	$node->restart;
	is(known($node, 'q'), "@held", "from a closed file, start $start");
}

$node->sql(q{select count(queue_push('other', '0', dedup_id => n::text)) from generate_series(1, 5000) n; select qlog_checkpoint()});
is(known($node, 'q'), "@held", 'once the ids have left the memory');
$node->restart;
is(known($node, 'q'), "@held", 'and after a start that finds them in their files');

$node->sql(q{select queue_set('q', 'dedup_window', '2 ms')});
is(known($node, 'q'), "@held", 'after the window is lengthened');
is($node->sql(q{begin; select from queue_set('q', 'dedup_window', '0'); select } . push_id('ready') . ' in (select job from jobs); rollback'), 'f',
	'a window of 0 turns deduplication off');
is($node->sql("begin; select from (select queue_ack(lease_id) @{[ pop_one('ready') ]}) a; select " . push_id('ready') . ' in (select job from jobs); rollback'),
	'f', 'an ack frees the id for its own transaction');

$node->sql("select queue_create('named', $options), queue_subscribe('named', 'reader')");
my $push_named = q{select pg_sleep(0.01); select queue_push('named', '1', dedup_id => 'x')};
my $take_named = q{select count(*) from queue_pop('named', 9, consumer_group => 'reader', auto_ack => true)};

$node->sql($push_named) foreach 1, 2;
is($node->sql($take_named), 1, 'a named group holds the id');
$node->sql($push_named);
is($node->sql($take_named), 1, 'but a default group that nobody reads does not');

# A job schedules its next run before its ack.
foreach my $case (
	[ 'in the transaction of its pop', 'window', 'begin; POP', 2 ],
	[ "in a runner's transaction", 'window', 'POP; begin; set local qlog.job_transaction = unguarded', 2 ],
	[ "but not in that of another runner's job", 'window', "POP; set application_name = 'other'; begin; set local qlog.job_transaction = unguarded", 1 ],
	[ 'nor with dedup_until done', 'done', 'begin; POP', 1 ])
{
	my ($where, $until, $begin, $messages) = @$case;

	$node->sql("select queue_create('chain', $options), queue_set('chain', 'dedup_until', '$until')");
	$node->sql(q{select queue_push('chain', '1', dedup_id => 'tick'); select pg_sleep(0.01)});
	$node->sql(($begin =~ s/POP/select from queue_pop('chain')/r) . q{; select queue_push('chain', '2', dedup_id => 'tick'); commit});
	is($node->sql(q{select count(*) from qlog_messages where queue = 'chain'}), $messages, "a running job may push its own id again, $where");
	$node->sql(q{select queue_drop('chain')});
}

$node->sql("select queue_create('imported', $options)");
$node->sql(q{select count(queue_import('imported', e, null)) from queue_export('q') e});
is(known($node, 'imported'), "@held", 'an import keeps the ids');

# A queue may have such twins from a time without deduplication.
$node->sql(qq{select queue_create('twins', '{"dedup_window": "0"}'), queue_create('twins copied', $options)});
$node->sql(q{select queue_push('twins', '1', dedup_id => 'x')}) foreach 1, 2;
$node->sql("select count(queue_import('twins copied', e, null)) from (select e from queue_export('twins') e offset $_ limit 1) one") foreach 0, 1;
is($node->sql(q{select count(dedup_id) from qlog_messages where queue = 'twins copied'}), 2, 'and drops no old message for its twin');

$node->backup('copy');
my $standby = QlogNode->new('standby');
$standby->init_from_backup($node, 'copy', has_streaming => 1);
$standby->start;
$node->sql(q{select queue_reschedule('q', array(select message_id from qlog_messages where partition = 'delayed'), now() + '2 days')});
$node->wait_for_catchup($standby);
$standby->promote;
is(known($standby, 'q'), "@held", 'a promoted standby has them');
$standby->stop;

$node->sql("select queue_push('q', '2', '$_', '$_', on_duplicate => 'replace')") foreach qw(delayed redriven);
is($node->sql(q{select string_agg(payload::text, ' ') from qlog_messages where queue = 'q' and partition in ('delayed', 'redriven')}), '2 2',
	'a push replaces them');
$node->stop;
done_testing();
