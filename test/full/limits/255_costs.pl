# No call costs more than its job. Every function and view is measured on a usual server, then with ten times the contents, and then
# with ten times the queues as well. Its counts (QlogCost.pm) may grow only with what its line names. The calls that take many
# elements are then measured with ten times the elements.
#
# QLOG_COSTS (1000) is the usual number of objects of each kind. If it is set, all figures are printed.

use strict;
use warnings;

use QlogCost;
use QlogNode;
use Test::More;

my $n = $ENV{QLOG_COSTS} || 1000;

# Nothing spills to temporary files, whose reads would begin at some size and look like growth.
my $node = QlogNode->started('costs', conf => [ 'fsync = off', 'log_statement = none', 'jit = off', 'work_mem = 256MB',
	'qlog.transaction_memory = 256MB', 'max_locks_per_transaction = 512' ]);

prepare_costs($node);
$node->sql(q{
	create role other superuser;
	create table changes (id int);
	create trigger push after insert on changes for each row execute function queue_push_row('q');
	create foreign table feed (payload json, partition text) server queue_copy options (queue 'q');
	create table ledger (message_id uuid primary key);
	select queue_create(q, '{"lease": "1h", "trace_every": 16}') from unnest('{q,keys,retries,leased,dead,later,groups,done}'::text[]) q;

	-- Add n objects of each kind. The newest message of a kind is the one that a search from the beginning finds last.
	create procedure add_contents(n int) language plpgsql as $$
	declare
		tag text := n || '-';
	begin
		perform queue_push(q, i::text, dedup_id => tag || i) from generate_series(1, n) i, unnest('{q,retries,leased,dead}'::text[]) q;
		perform queue_push(q, '1', tag || i) from generate_series(1, n) i, unnest('{q,keys,groups,done}'::text[]) q;
		perform queue_push(q, '1', tag || i % (n / 5), delay => '1 day') from generate_series(1, n) i, unnest('{q,later}'::text[]) q;
		commit;
		perform queue_nack(min(lease_id), retry_after => '1 day') from generate_series(1, n / 100) i, queue_pop('retries', 100 + 0 * i) group by i;
		perform queue_reject(min(lease_id)) from generate_series(1, n / 100) i, queue_pop('dead', 100 + 0 * i) group by i;
		perform from generate_series(1, n) i, queue_pop('leased', 1 + 0 * i);
		perform from generate_series(1, n / 100) i, queue_pop('done', 100 + 0 * i, auto_ack => true);
	end $$;
	create procedure add_queues(n int) language sql as $$ select queue_push(n || '-' || i, '1') from generate_series(1, n) i $$;

	-- Push ten messages behind all others, and lease them.
	create function leased(q text, key text default 'own') returns bigint language sql as $$ select min(lease_id) from queue_pop(q, 10, partition => key) $$});

my $ten = q{array(select i::text from generate_series(1, 10) i)};
my $twin = q{select queue_push('q', '1', dedup_id => 'r', delay => '1 day')};
my $push_own = "select queue_push_batch('leased', $ten, array_fill('own'::text, '{10}'))";
my $lease = "select queue_cancel_delayed('leased', 'own'), queue_purge('leased', 'own'); $push_own; select leased('leased')";

# The first search after many pushes indexes their ids for all sessions, and the filler makes that worth saving.
my $indexed = q{select queue_push('q', to_json(string_agg(md5(i::text), ''))) from generate_series(1, 30000) i;
	select queue_peek_message('q', gen_random_uuid()); select queue_push('q', '1')};
my $letter = $indexed =~ s/'q'/'dead'/gr . q{; select queue_purge('dead', '');
	select queue_push('dead', '1', 'own'); select queue_reject(leased('dead')); select message_id from qlog_dead_letters order by died_at desc limit 1};

# [ STATEMENT, before => SQL, after => SQL, grows => 'contents queues' ]. The last value of `before` takes the place of each ? in the statement.
my @cases = (
	[q{select queue_create('new')}],
	[q{select queue_create('q', if_not_exists => true)}],
	[q{select queue_drop('new')}],
	[q{select queue_declare('q', '{"retry_limit": 3}')}],
	[q{begin; select queue_drop('q'); rollback}],
	[q{select queue_set('q', 'retry_limit', '7')}],
	[q{select queue_reset('q', 'retry_limit')}],
	[q{select queue_rename('q', 'r'); select queue_rename('r', 'q')}],
	[q{select queue_pause('q', 'both')}],
	[q{select queue_resume('q')}],
	[q{select queue_end_back_off('q')}],
	[q{select queue_owner('q', 'other'); select queue_owner('q', current_user::regrole)}],
	[q{select queue_grant('q', 'other', 'push')}],
	[q{select queue_revoke('q', 'other', 'push')}],
	[q{select has_queue_privilege('q', 'push'), has_queue_privilege('other', 'q', 'pop')}],

	[q{select queue_push('q', '1')}],
	[q{select queue_push('q', '1'::jsonb, gen_random_uuid()::text, dedup_id => 'first')}],
	[q{select queue_push('q', '1'::bytea, delay => '1 day', ttl => '1 day')}],
	["select queue_push_batch('q', $ten, $ten)"],
	["select queue_push_batch_bytea('q', ${ten}::bytea[])"],
	[q{select queue_push_batch_json('q', '[1, 2, 3]')}],
	[ q{select queue_push_1_1('q', '1', dedup_id => 'r', delay => '1 day', on_duplicate => 'replace')}, before => $twin ],
	[ q{select queue_push_batch_1_1('q', '{1}', dedup_ids => '{r}', delay => '1 day', on_duplicate => 'replace')}, before => $twin ],
	[ q{select queue_push_batch_bytea_1_1('q', '{a}', dedup_ids => '{r}', delay => '1 day', on_duplicate => 'replace')}, before => $twin ],
	[q{insert into changes values (1) -- queue_push_row()}],
	[q{insert into feed values ('1', 'p')}],
	[q{select queue_import('q', json_populate_record(null::qlog_export_row, json_build_object('payload', 1, 'message_id', overlay(gen_random_uuid()::text placing '7' from 15))), 'ledger')}],
	[ q{select queue_transaction('[{"op": "push", "queue": "q", "payload": 1}, {"op": "ack", "lease_id": ?}]')}, before => $lease ],

	[q{select queue_pop('q', 10, auto_ack => true)}],
	[q{select queue_pop('keys', 10, auto_ack => true)}],
	[q{select queue_pop('keys', partition => 'none')}],
	[q{select queue_pop('retries'), queue_pop('leased', partition => ''), queue_pop('later')}],
	[q{select queue_pop(array['retries', 'later', 'q'], 10, auto_ack => true)}],
	[q{select queue_pop_json('q', 10, auto_ack => true), queue_pop_json(array['later', 'q'], 10, auto_ack => true)}],
	[ q{call queue_next('q', ?, 10)}, before => $lease ],
	[q{call queue_wait(array['retries', 'later'], '0')}],
	[ q{select queue_ack(?)}, before => $lease ],
	[ q{select queue_ack(?, array[gen_random_uuid()]); select queue_ack_all(array[?])}, before => $lease ],
	[ q{select queue_fail(?, null, 'QL004', 'held')}, before => $lease ],
	[ q{select queue_back_off(?, retry_after => '1 day', only_partition => true)}, before => $lease,
		after => q{select queue_resume('leased')} ],
	[ q{select queue_renew(?), queue_nack(?, retry_after => '1 day')}, before => $lease ],
	[ q{select queue_release(?, delay => '1 day')}, before => $lease ],
	[ q{select queue_reject(?)}, before => "select queue_push('dead', '1', 'own'); select leased('dead')" ],

	[q{select queue_peek('q')}],
	[q{select queue_peek('keys')}],
	[q{select queue_peek('retries'), queue_peek('leased')}],
	[q{select queue_peek('dead'), queue_peek('done'), queue_export('done')}],
	[q{select queue_peek('q', 'p')}],
	[q{select queue_peek('q', '', 500)}],
	[ q{select queue_peek('q', '', from_time => '?')}, before => q{select queue_push('q', '1'); select now() - interval '1 ms'} ],
	[ q{select queue_peek_message('q', '?')}, before => $indexed ],
	[ q{select queue_message_leases('q', '?')}, before => $indexed ],
	[ q{select queue_restore('q', json_populate_record(null::qlog_export_row, '{"payload": 1, "message_id": "?"}'), null)}, before => $indexed ],
	[ q{select payload from qlog_messages where queue = 'q' and message_id = '?'}, before => $indexed ],
	[q{select payload from qlog_messages where queue = 'q' limit 10}],
	[q{select count(*) from qlog_messages where queue = 'done'}],
	[ q{select count(*) from qlog_messages}, grows => 'contents queues' ],
	[ q{select queue_cancel('q', '?')}, before => $indexed ],
	[ q{select queue_cancel('q', '?')}, before => q{select queue_push('q', '1', delay => '1 day')} ],
	[ q{select queue_delete('q', '{?}')}, before => $indexed ],
	[ q{select queue_reschedule('q', '{?}', now() + '1 day')}, before => $indexed ],
	[ q{select queue_cancel_delayed('later', 'own')}, before => q{select queue_push('later', '1', 'own', delay => '1 day')} ],
	[q{select queue_cancel_delayed('later', 'none')}],
	["select count(*) from queue_export('later', '$n-7')"],
	[ q{select count(*) from queue_export('q')}, grows => 'contents' ],
	[q{select queue_redrive_1_1('dead', batch => 10, only_group => true)}, after => q{select queue_reject(lease_id) from queue_pop('dead', 10) limit 1}],
	[q{select queue_redrive('dead', batch => 10)}, after => q{select queue_reject(lease_id) from queue_pop('dead', 10) limit 1}],
	[ q{select queue_redrive('dead', message_ids => '{?}')}, before => $letter ],
	[ q{select queue_purge_dead('dead', message_ids => '{?}')}, before => $letter ],

	[q{select queue_subscribe('groups', 'g', 'oldest')}],
	[q{select queue_seek('groups', 'g', to_time => now() - interval '1 day')}],
	[q{select queue_seek('groups', 'g', to_end => true)}],
	[q{select queue_unsubscribe('groups', 'g', force => true)}],
	[q{select queue_seek('q', '', '', 100)}],
	[q{select queue_purge('q', 'p')}],
	[q{select queue_purge('groups')}],

	[q{select handler_set('handled', 'md5(text)', workers => 0)}],
	[ q{call handler_run('handled')}, before => "select queue_push_batch('handled', $ten)" ],
	[q{select handler_drop('handled')}],
	[q{select schedule_set('q', 'rare', '100 days')}],
	[q{select schedule_run('q', 'rare')}],
	[q{select count(*) from qlog_schedules}],
	[ q{select count(state) from qlog_last_ticks}, before => $indexed ],
	[q{select count(state) from qlog_runner_ticks where queue = 'q'}],
	[q{select schedule_drop('q', 'rare')}],
	[q{select schedule_next('0 6 1 * *', 'Europe/London')}],

	[q{select queue_trace('q', gen_random_uuid(), 'note')}],
	[ q{select count(*) from queue_traces('q', batch => 10)}, grows => 'contents queues' ],
	(map { [ "select count(*) from $_", grows => 'contents queues' ] } q{queue_history('q', batch => 10)}, 'queue_history_totals()', 'queue_history_gaps()'),
	[ q{select * from qlog_stat_runnable('q', '')}, grows => 'contents' ],
	[ q{select count(*) from queue_definitions()}, grows => 'queues' ],
	[ q{select count(*) from qlog_upgrade_check()}, grows => 'queues' ],
	[ q{select qlog_finish_move()}, grows => 'queues' ],
	[ q{select count(*) from qlog_check_setup()}, grows => 'queues' ],
	[ q{select count(*) from qlog_remove_files()}, grows => 'queues' ],
	[ q{select count(*) from qlog_verify('q', true)}, grows => 'contents' ],
	[ q{select count(*) from qlog_repair('q')}, grows => 'contents' ],
	[ q{select qlog_state_digest('q')}, grows => 'contents' ],
	[q{select qlog_checkpoint(), qlog_stat_reset(), qlog_version()}],
	[q{select qlog_citus_two_phase(false)}],

	(map { ["select count(*) from $_"] } qw(qlog_stat_server qlog_stat_follower qlog_stat_replication qlog_stat_log qlog_stat_memory
		qlog_stat_workers qlog_stat_progress_reclaim qlog_stat_progress_verify qlog_stat_log_history qlog_stat_traces qlog_handlers qlog_devices)),
	(map { [ "select count(*) from $_", grows => 'queues' ] } qw(qlog_queues qlog_stat_queues qlog_stat_removals qlog_stat_consumer_groups qlog_damage
		qlog_stat_history qlog_stat_latency qlog_metrics qlog_limits qlog_health qlog_stat_backlog)),
	(map { [ "select count(*) from $_", grows => 'contents queues' ] } qw(qlog_stat_partitions qlog_blocked_partitions qlog_files qlog_disk_usage qlog_leases
		qlog_dead_letters qlog_delayed_messages)),
);

my $queue = q{select queue_drop('job', true); select queue_create('job', '{"lease": "1h"}');};
my $fill = "$queue select count(queue_push('job', i::text)) from generate_series(1, :n) i;";
my $leases = "$fill select array_agg(lease_id) from generate_series(1, :n) i, queue_pop('job', 1 + 0 * i)";
my $batch = "$fill select min(lease_id) || ', ' || quote_literal(array_agg(message_id) filter (where position % 2 = 0)) from queue_pop('job', :n)";
my $letters = "$fill select queue_reject(min(lease_id)) from queue_pop('job', :n);";
my $many = 'array(select i::text from generate_series(1, :n) i)';

# The same for calls with :n elements.
my @jobs = (
	[ "select count(*) from queue_push_batch('job', $many, $many, $many, $many)", before => $queue ],
	[ "select count(*) from queue_push_batch('job', $many, $many, delay => '1 day')", before => $queue ],
	[ "select count(*) from queue_push_batch_json('job', to_json($many))", before => $queue ],
	[ q{select queue_transaction(json_agg(json_build_object('op', 'push', 'queue', 'job', 'payload', i))) is null from generate_series(1, :n) i},
		before => $queue ],
	[ q{select queue_transaction(json_agg(json_build_object('op', 'ack', 'lease_id', l))) is null from unnest('?'::int8[]) l}, before => $leases ],
	[ q{select queue_ack_all('?')}, before => $leases ],
	[ q{select count(*) from queue_pop('job', :n)}, before => $fill ],
	[ q{select lease_id from queue_pop_json('job', :n)}, before => $fill ],
	[ q{select count(*) from queue_peek('job', batch => :n)}, before => $fill ],
	(map { [ "select $_(?)", before => $batch ] } qw(queue_ack queue_nack queue_release queue_reject)),
	[ q{select queue_fail(?, sqlstate => '40001')}, before => $batch ],
	(map { [ "select sum($_(lease_id, array[message_id])) from (select * from queue_pop('job', :n) order by message_id::text desc) m", before => $fill ] }
		qw(queue_ack queue_nack)),
	[ q{select queue_redrive('job')}, before => $letters ],
	[ q{select queue_purge_dead('job', message_ids => '?')}, before => "$letters select array_agg(message_id) from qlog_dead_letters where queue = 'job'" ],
	[ q{select queue_cancel_delayed('job', 'p')}, before => "$queue select count(queue_push('job', '1', 'p', delay => '1 day')) from generate_series(1, :n)" ],
	[ q{select count(queue_create(:n || 'new' || i)) from generate_series(1, :n / 50) i} ],
);

sub measure
{
	my ($case, $size) = @_;
	my ($sql, %params) = map { s/:n\b/$size/gr } @$case;

	if ($params{before})
	{
		my $value = $node->sql($params{before}) =~ s/.*\n//sr;
		$sql =~ s/\?/$value/g;
	}
	my $cost = cost_of($node, $sql);
	$node->sql($params{after}) if $params{after};
	return $cost;
}

sub report
{
	my ($sql, @costs) = @_;

	diag(sprintf('%-80.80s %s', $sql, join '; ', map { my $count = $_; "$count " . join '/', map { $_->{$count} } @costs } qw(steps calls bytes memory cpu_us)))
	  if $ENV{QLOG_COSTS};
	return;
}

# Searches in trees take more steps in larger ones, and the shape of a tree is random. The limits lie halfway to the next power of ten.
sub factor { return $_[0] ? 30 : 3 }

my @rounds;
foreach my $growth ("call add_contents($n); call add_queues($n / 50)", "call add_contents(9 * $n)", "call add_queues(9 * $n / 50)")
{
	$node->sql("$growth; select qlog_checkpoint()");
	push @rounds, [ map { measure($_, 0) } @cases ];
}
foreach my $i (0 .. $#cases)
{
	my ($sql, %params) = @{ $cases[$i] };
	my ($usual, $contents, $queues) = map { $_->[$i] } @rounds;
	my %grows = map { $_ => 1 } split ' ', $params{grows} // '';

	report($sql, $usual, $contents, $queues);
	is(join(', ', (map { "with the contents, $_" } outgrown($usual, $contents, factor($grows{contents}))),
			map { "with the queues, $_" } outgrown($contents, $queues, factor($grows{queues}))), '', $sql);
}

foreach my $job (@jobs)
{
	my ($usual, $large) = map { measure($job, $_) } 1000, 10_000;

	report($job->[0], $usual, $large);
	is(join(', ', outgrown($usual, $large, factor(1))), '', $job->[0]);
	cmp_ok($large->{memory} - $usual->{memory}, '<', 9000 * 2000, 'and an element takes less than 2 kB');
}

# Functions without a line are those that only PostgreSQL calls, and qlog_adopt, which needs the files of another cluster.
my $measured = join ' ', map { $_->[0] } @cases, @jobs;
my @names = split /\n/, $node->sql(q{
	select distinct coalesce(p.proname, c.relname) from pg_depend d join pg_extension e on e.oid = d.refobjid and e.extname = 'qlog'
	left join pg_proc p on (p.tableoid, p.oid) = (d.classid, d.objid) and obj_description(p.oid, 'pg_proc') !~ '^(I/O|Internal)'
	left join pg_class c on (c.tableoid, c.oid) = (d.classid, d.objid) and c.relkind in ('v', 'f') and obj_description(c.oid, 'pg_class') !~ '^Internal'
	where d.deptype = 'e' and coalesce(p.proname, c.relname) <> 'qlog_adopt'});
is(join(' ', grep { $measured !~ /\b$_\b/ } @names), '', 'each of the ' . @names . ' functions and views has a line above');

# As jsonb, each of these numbers would print as 131,072 digits.
my $numbers = q{'[' || repeat('1e131071,', 9000) || '1]'};
my $cost = cost_of($node, qq{select queue_transaction('[{"op": "push", "queue": "wide", "payload": ' || $numbers || '}]')});
cmp_ok($cost->{memory}, '<', 10e6, 'a small queue_transaction takes little memory');
is($node->sql("select payload::text = $numbers from queue_pop('wide')"), 't', 'and its payload arrives as it was sent');
foreach my $call ("queue_push('wide', ($numbers)::jsonb)", qq{queue_transaction(('[{"op": "push", "queue": "wide", "payload": ' || $numbers || '}]')::jsonb)})
{
	$cost = cost_of($node, "select $call", fails => 1);
	ok($cost->{value} eq '54000' && $cost->{memory} < 100e6, "as jsonb it is refused early: $cost->{value} after $cost->{memory} bytes");
}

# Sleeping partitions are roused only if they have something to show.
$node->sql(q{select count(queue_drop(queue)) from qlog_queues where queue <> 'done'});
$node->poll_sql(q{select objects = 1 from qlog_stat_memory where kind = 'queue'});    # or their sleepers would count too
$node->sql("select queue_push('done', '1', (9 * $n) || '-' || (9 * $n - 1)), queue_push('done', '2', '$n-7')");
$node->sleep_mode('always');
my $sleepers = q{select objects from qlog_stat_memory where kind = 'sleeping_partition'};
$node->poll_sql("select from qlog_checkpoint(); select ($sleepers) >= 10 * $n");
$node->sleep_mode('never');
is($node->sql(q{select string_agg(payload::text, ' ') from queue_peek('done')}), '2 1', 'a peek finds two messages among sleeping partitions');
cmp_ok($node->sql($sleepers), '>', 10 * $n - 100, 'and rouses few others');
$node->stop;

done_testing();
