# The functions of qlog_jobs take JSON and durations as drivers send them.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

QlogNode::without_upkeep();

my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', 'jit = off' ]);
$node->sql('create extension qlog_jobs cascade');
my $c = QlogWire->to($node);

my %oid = (untyped => 0);
sub oid_of { return $oid{ $_[0] } //= $c->value("select '$_[0]'::regtype::oid") }

# Runs a statement whose parameters are given as pairs of a type and a value, and returns its first row or its error.
sub run
{
	my ($sql, @pairs) = @_;

	$c->send_execute(sql => $sql, types => [ map { oid_of($_->[0]) } @pairs ], values => [ map { $_->[1] } @pairs ], sync => 1);
	my $result = $c->result;
	return $result->{error} ? "$result->{error} $result->{message}" : join '|', map { $_ // '' } @{ $result->{rows}[0] };
}

# A long job and a flow, with each type of JSON and of a duration.
$node->sql(q{select queue_create(q, '{"lease": "1 h"}') from unnest('{jobs, after}'::text[]) as q});
foreach my $case ([qw(varchar varchar varchar)], [qw(text text text)], [qw(varchar json interval)], [qw(untyped jsonb untyped)], [qw(untyped jsonb varchar)])
{
	my ($string, $json, $duration) = @$case;
	my ($queue, $document, $hours) = ([ $string, 'jobs' ], [ $json, '{"a": 1}' ], [ $duration, '2 h' ]);
	my $in_two_hours = q{date_trunc('minute', %s - now() + '30 s')};

	subtest "strings as $string, JSON as $json, durations as $duration" => sub {
		$c->query('begin');
		my $flow = [ 'uuid', run('select flow_open($1, $2, keep => $3)', [ $string, 'after' ], $document, $hours) ];
		is(run('select flow_set_headers($1, $2)', $flow, $document), $flow->[1], 'flow_open and flow_set_headers');
		my $id = [ 'uuid', run('select flow_push($1, $2, $3, headers => $4, ttl => $5)', $flow, $queue, $document, $document, $hours) ];
		my $other = [ 'uuid', run('select flow_push_batch($1, $2, $3, ttl => $4)', $flow, $queue, [ "$json\[]", '{7}' ], $hours) ];
		$c->query('commit');
		my ($lease_id, $pushed) = split /\|/, run(q{select lease_id, payload::text || (headers->>'a') from queue_pop('jobs', 2)});
		my $lease = [ 'bigint', $lease_id ];

		is($pushed, '{"a": 1}1', 'flow_push');
		is(run('select job_report($1, $2, $3)', $queue, $id, $document), 't', 'job_report');
		is(run('select job_step($1, $2, $3, $4)', $lease, $id, [ $string, 'step' ], $document), '', 'job_step');
		is(run('select job_sleep($1, $2, $3, $4)', $lease, $id, [ $string, 'nap' ], $hours), 'f', 'job_sleep');
		is(run('select * from job_wait_for($1, $2, $3, $4)', $lease, $id, [ $string, 'never' ], $hours), 'waiting|', 'job_wait_for');
		is(run('select job_send($1, $2, $3, $4)', $queue, $id, [ $string, 'event' ], $document), 'sent', 'job_send');
		is(run('select string_agg(name || coalesce(result::text, ' . sprintf($in_two_hours, 'deadline') . q{::text), ' ' order by name) from job_steps($1, $2)}, $queue, $id),
			'event{"a": 1} nap02:00:00 never02:00:00 step{"a": 1}', 'they have stored their values');
		is(run('select job_ack($1, $2, $3, keep => $4, strict => true)', $lease, $id, $document, $hours), 1, 'job_ack');
		is(run('select job_ack_batch($1, $2, $3, $4, keep => $5)', $queue, $lease, [ 'uuid[]', "{$other->[1]}" ], [ "$json\[]", '{8}' ], $hours), 1, 'job_ack_batch');
		is(run('select result, ' . sprintf($in_two_hours, 'expires_at') . ' from job_outcomes where message_id = $1', $other), '8|02:00:00', 'which keeps the outcome so long');
		is(run('call job_wait($1, $2, $3)', $queue, $id, $hours), 'done|{"a": 1}|', 'job_wait');
		$c->query('call job_upkeep()');
		like(run('call flow_wait_up_to($1, $2)', $flow, $hours), qr/^finished\|\|/, 'flow_wait_up_to');
		is(run(q{select payload, headers->>'a' from queue_pop('after', auto_ack => true)}), '{"a": 1}|1', 'the follow-up has its payload and headers');
	};
}

like(run('select flow_open($1, $2)', [ 'varchar', 'after' ], [ 'varchar', '{a}' ]), qr/^22P02/, 'text that is not JSON is refused');
like(run('select flow_open($1, keep => $2)', [ 'varchar', 'after' ], [ 'varchar', 'soon' ]), qr/^22007/, 'and so is text that is no duration');

# A REVOKE that names a function without its types, and one that names only its first form.
$node->sql(q{create role app; select queue_grant('after', 'app', 'push'); revoke execute on function job_send from public;
	revoke execute on function flow_open(text, json, text, text, interval) from public});
is($node->sql(q{select count(*) from pg_proc where proname = 'job_send' and not has_function_privilege('app', oid, 'execute')}), 2, 'REVOKE finds both');
is($node->sqlstate(q{set role app; select flow_open('after', '1'::jsonb)}), '42501', 'an overload needs the privilege on the first form');
$c->close;
like($node->sql(q{select obj_description('job_long_jobs'::regproc)}), qr/^Lists a page/, 'a function that only returns a column queue_name is no overload');
$node->stop;

done_testing();
