# The cheap lookups that each job with a step makes give the same results as the view and the public function.

use strict;
use warnings;

use QlogNode;
use Test::More;

QlogNode::without_upkeep();

my $node = QlogNode->started('main', conf => ['fsync = off']);
$node->sql(q{create extension qlog_jobs; create role stranger; select queue_create(q, '{"lease": "1 h"}') from unnest('{q, long}'::text[]) q});

# The text of a row quotes some characters. Each comes in a payload, a partition, a dedup id and the headers.
$node->sql(q{
	select queue_push('q', to_json(t), case when n between 32 and 126 then t end, t, json_build_object(t, 1)) from generate_series(1, 300) n, concat('a', chr(n)) t;
	select queue_push('q', '1'), queue_push('q', ' [1, 2] ', delay => '1 h', partition => 'late');
	select queue_push('q', payload_bytes => ''), queue_push('q', payload_bytes => '\x00ff');
	select queue_reject(lease_id) from queue_pop('q')});
my $queue = $node->sql("set search_path = _qlog_jobs; select use_queue('q', 'pop')");
is($node->sql("select count(*) from _qlog_jobs.fingerprints where fingerprint = _qlog_jobs.fingerprint_of($queue, message_id)"),
	304, 'the digest of one message equals that of the view');
is($node->sql("select _qlog_jobs.fingerprint_of($queue, gen_random_uuid()), _qlog_jobs.fingerprint_of(-1, gen_random_uuid())"),
	'|', 'a missing message or queue has none');

$node->sql("select queue_push('long', '1')");
my $job = $node->sql("select format('%s, %L', lease_id, message_id) from queue_pop('long')");
is($node->sql("select _qlog_jobs.job_records_json($job)"), '', 'a new job has no records');
$node->sql(qq{select job_step($job, 'one', '{"n":  1.0e2}'); select job_step($job, 'two'); select job_sleep($job, 'nap', interval '0');
	select job_wait_for_any($job, '{a, b}', interval '0'); select job_named_wait($job, 'named', '{c}', interval '0');
	select job_fail_step($job, 'three', 'Error', 'no')});
is( $node->sql("select 6, _qlog_jobs.job_records_json($job)::jsonb"),
	$node->sql("select count(*), jsonb_agg(array[kind, name, to_json(events)::text, state, result::text, winner, error_class, error,
		tries::text, traceparent]) from job_records($job)"),
	'the JSON has the rows of job_records');
is($node->sqlstate("set role stranger; select _qlog_jobs.job_records_json($job)"), '42501', 'and needs the privilege pop');

my $as_worker = "set role worker; select _qlog_jobs.job_records_json($job)";
$node->sql("create role worker; select queue_grant('long', 'worker', 'pop')");
is($node->sqlstate($as_worker), undef, 'which is enough by default');
$node->sql('revoke execute on function job_records from public');
like(($node->psql('postgres', $as_worker))[2], qr/permission denied for function job_records$/m, 'revoking job_records closes both');
$node->sql('grant execute on function job_records to worker');
is($node->sqlstate($as_worker), undef, 'and granting it opens both');
$node->stop;

done_testing();
