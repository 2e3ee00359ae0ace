# An id gives no right beyond the role's privileges on that job's queue.
#
# The victim has a running long job, a finished job and an open flow, all full of secrets. An intruder knows their
# ids, and has one privilege on the job's queue or none. It also has a queue of its own, with a flow, and has leased
# a message there under the id of the running job.
#
# The catalog gives each routine and each writable view that takes an id. The intruder uses them all, with each mix
# of its own ids and the victim's. A use counts if it shows a secret, or if it changes or locks the victim's data.

use strict;
use warnings;

use List::Util 'uniq';
use QlogNode;
use QlogWire;
use Test::More;

QlogNode::without_upkeep();

# A vacuum may clear the xmax of a row that was locked, which would look like the work of the intruder.
my $node = QlogNode->started('main', conf => [ 'autovacuum = off', 'fsync = off', 'jit = off', 'client_min_messages = error' ]);
my $admin = QlogWire->to($node);

$node->sql(
	q{create extension qlog_jobs;
	create role stranger login; create role monitor login in role pg_monitor;
	create role push login; create role pop login; create role manage login;
	select queue_create(q, '{"lease": "1 h"}') from unnest('{payments, summaries, own}'::text[]) q;
	select queue_grant('payments', p, p) from unnest('{push, pop, manage}'::text[]) p;
	select queue_grant('own', 'public', 'all')});

sub rows_of
{
	my $result = $admin->query($_[0]);

	die "$_[0]: $result->{message}" if $result->{error};
	return @{ $result->{rows} };
}

# ---- The scene

# For each name of an argument or a column, the values to try.
my %values;

sub set_scene
{
	my ($intruder) = @_;

	# A call of queue_back_off may have paused a queue.
	rows_of(q{select queue_resume('payments'), queue_resume('own')});
	rows_of('delete from qlog_messages');
	rows_of(join ';', map { "delete from _qlog_jobs.$_" } qw(steps outcomes reports flows members));

	# A role with push may delete a message by its id, but not one that another role has pushed with a dedup id.
	my ($flow, $running, $finished) = map { @$_ } rows_of(
		q{select f, flow_push(f, 'payments', '"job secret"', 'a', gen_random_uuid()::text),
			queue_push('payments', '"job secret"', 'b'), flow_push(f, 'summaries', '"flow secret"')
		from flow_open('summaries', '"flow secret"') f});
	my $lease = $admin->value(q{select lease_id from queue_pop('payments', partition => 'a')});
	my $job = "$lease, '$running'";

	rows_of(
		qq{select job_fail_step($job, 'other', 'class', 'job secret', 1);
		select job_step($job, 'name', '"job secret"'), job_report('payments', '$running', '"job secret"'),
			job_send('payments', '$running', 'paid', '"job secret"');
		select job_step(lease_id, message_id, 'name', '"job secret"'), job_ack(lease_id, message_id, '"job secret"'),
			job_keep_steps(lease_id, message_id)
		from queue_pop('payments', partition => 'b')});

	$intruder->value(qq{select queue_import('own', json_populate_record(null::qlog_export_row,
		'{"message_id": "$running", "payload": 0}'), null)});
	my $own_lease = $intruder->value(q{select lease_id from queue_pop('own')});
	my $own_flow = $intruder->value(q{select f, flow_push(f, 'own', '0') from flow_open('own', '0', 'stop') f});
	rows_of('call job_upkeep()');

	# Upkeep would rewrite a report after 10 seconds, which would look like the work of the intruder.
	rows_of(q{update _qlog_jobs.reports set look_at = now() + '1 h'});

	my %queue = map { $_->[0] => $_ } rows_of('select queue, queue_id, qlog_id from _qlog_jobs.queues');
	my @queues = @queue{qw(payments summaries own)};
	%values = (
		queue => [qw(payments own)],
		lease => [ $lease, $own_lease ],
		job => [ $running, $finished ],
		flow => [ $flow, $own_flow ],
		queue_id => [ map { $_->[1] } @queues ],
		qlog_id => [ map { $_->[2] } @queues ]);
	return;
}

# Returns a digest of the victim's job, of its flow, and of what the intruder owns. xmax shows a row's locks.
sub digests
{
	my ($payments, $summaries, $own) = @{ $values{queue_id} };
	my ($flow, $own_flow) = @{ $values{flow} };
	my $rows = sub { "array(select row(xmax, t)::text from _qlog_jobs.$_[0] t where $_[1] order by 1)" };
	my $queue = sub {
		my ($name, $id, $which) = @_;
		return join ', ', (map { $rows->($_, "queue_id = $id") } qw(steps outcomes reports)),
		  "array(select (message_id, state, attempt, place)::text from qlog_messages
				where queue = '$name' and $which order by 1)",
		  "array(select (lease_id, leased_until > now() + '90 min')::text from qlog_leases where queue = '$name')";
	};
	my %parts = (
		job => $queue->('payments', $payments, q{payload::text ~ 'secret'}),
		flow => join(', ',
			$queue->('summaries', $summaries, 'true'),
			"(select (state, on_failure, deadline, headers, payload, expires_at)::text
				from _qlog_jobs.flows where flow_id = '$flow')",
			"(select count(*) from _qlog_jobs.members where flow_id = '$flow')"),
		lock => "(select xmax from _qlog_jobs.flows where flow_id = '$flow')",
		own => join(', ', $queue->('own', $own, 'true'), map { $rows->($_, "flow_id = '$own_flow'") } qw(flows members)));
	my @names = sort keys %parts;
	my %digests;

	@digests{@names} = map { @$_ } rows_of('select ' . join ', ', map { "md5(row($parts{$_})::text)" } @names);
	return \%digests;
}

# ---- The statements. Each has places such as <job>, which take each of the values above in turn.

my %place_of = (
	(map { $_ => '<queue>' } qw(queue queue_name)),
	(map { $_ => '<lease>' } qw(lease lease_id)),
	(map { $_ => '<job>' } qw(id message_id after_id follow_up_id)),
	(map { $_ => '{<job>}' } qw(ids message_ids only_ids)),
	(map { $_ => '<flow>' } qw(flow flow_id subject)),
	(map { $_ => '<queue_id>' } qw(queue_id own_id of_id)),
	(map { $_ => '<qlog_id>' } qw(of_queue only_queue qlog_id)));
my %sample_of = (
	queues => '{own}', queue_names => '{own}', consumer_group => '', group_name => '', wait => '0 s', kind => 'flow',
	of_kind => 'event', on_failure => 'stop', state => 'cancelled', ending => 'reject', privilege => 'pop',
	payloads => '{0}', events => '{name}', names => '{name}', states => '{pending}');
my %sample_of_type = (
	(map { $_ => '1' } qw(integer bigint json qlog_json)),
	(map { $_ => '2 h' } qw(interval qlog_interval)),
	'timestamp with time zone' => '2100-01-01', text => 'name', qlog_key => 'name', boolean => 'true');

sub value_for
{
	my ($name, $type) = @_;
	my $value = $name eq 'id' && $type eq 'integer' ? '<queue_id>' : $place_of{$name};

	# A routine takes its lease as a bigint, and the duration of a lease in other types.
	undef $value if $name eq 'lease' && $type ne 'bigint';
	$value //= $sample_of{$name} // $sample_of_type{$type};
	return (defined $value ? "'$value'" : 'null') . "::$type";
}

sub has_id { return $_[0] =~ /<(?:lease|job|flow|queue_id|qlog_id)>/ }

my $ours = q{in (select objid from pg_depend join pg_extension e on e.oid = refobjid where extname ~ '^qlog')};

# Returns a name and a statement for each routine. An optional argument is given only if it is an id or a wait.
sub calls
{
	my @calls;

	foreach my $routine (rows_of(qq{select oid, proname, oid::regprocedure::text as signature, prokind = 'p' from pg_proc
		where oid $ours and has_function_privilege('public', oid, 'execute') order by oid}))
	{
		my ($oid, $name, $signature, $is_procedure) = @$routine;
		my @arguments = rows_of(qq{select name, format_type(type, null), n > pronargs - pronargdefaults
			from pg_proc, unnest(proargnames[:pronargs], proargtypes::oid[]) with ordinality a (name, type, n)
			where oid = $oid and name <> ''});
		my @unknown = grep { $_->[1] =~ /^uuid/ && !$place_of{ $_->[0] } } @arguments;
		my @given =
		  grep { $_->[2] eq 'f' || $place_of{ $_->[0] } || $_->[0] =~ /^(?:wait|delay|deadline)$/ } @arguments;
		my $call = ($signature =~ s/\(.*//sr) . '(' . join(', ', map { qq{"$_->[0]" => } . value_for(@$_) } @given) . ')';

		die "$signature has an id that this test does not know" if @unknown;
		push @calls, [ $name, ($is_procedure eq 't' ? 'call' : 'select * from') . " $call" ] if has_id($call);
	}
	return @calls;
}

# Returns a name and a statement for each way in which all roles may write to a view or table with an id.
sub writes
{
	my @writes;

	foreach my $relation (map { @$_ } rows_of(qq{select oid::regclass as name from pg_class
		where oid $ours and relkind in ('v', 'r', 'f') and (has_any_column_privilege('public', oid, 'insert, update')
			or has_table_privilege('public', oid, 'delete')) order by oid}))
	{
		my @columns = rows_of(qq{select attname, format_type(atttypid, null) from pg_attribute
			where attrelid = '$relation'::regclass and attnum > 0 order by attnum});
		my %value = map { $_->[0] => value_for(@$_) } @columns;
		my @names = map { $_->[0] } @columns;
		my $key = join ', ', grep { /^(?:flow_id|subject|message_id|consumer_group)$/ } @names;
		my $insert = "insert into $relation as t values (" . join(', ', @value{@names}) . ')';

		next unless has_id($insert);
		$key .= ', queue_id' if $value{message_id} && $value{queue_id};
		push @writes, map { [ $relation =~ s/.*\.//r, $_ ] } $insert, "table $relation",
		  "delete from $relation returning *", "select from $relation for update",
		  map { ("update $relation set \"$_\" = $value{$_} returning *",
				"$insert on conflict ($key) do update set \"$_\" = $value{$_} where t::text::int = 0") } @names;
	}
	return @writes;
}

# Returns the statement with a number in each place, for each mix of the values.
sub mixes
{
	my ($statement) = @_;
	my ($place) = $statement =~ /<(\w+)>/ or return $statement;

	return map { mixes($statement =~ s/<$place>/<$place $_>/gr) } 0 .. $#{ $values{$place} };
}

# ---- The intrusion

# Returns what a statement has done: "reads job", "changes flow" and so on.
sub effects_of
{
	my ($intruder, $statement, $before) = @_;
	my $result = $intruder->query($statement =~ s/<(\w+) (\d)>/$values{$1}[$2]/gr);
	my $shown = join ' ', grep { defined } (map { @$_ } @{ $result->{rows} }), values %{ $result->{fields} // {} };
	my $after = digests();
	my @changed = grep { $after->{$_} ne $before->{$_} } sort keys %$after;

	# A statement that PostgreSQL cannot even parse would prove nothing.
	die "$statement: $result->{message}" if ($result->{error} // '') =~ /^(?:42601|42703|42725|42883|42804)$/;

	# What the intruder has stored may act only in upkeep, once its flow stops or its message is gone.
	if ("@changed" eq 'own')
	{
		rows_of(q{select queue_reject(lease_id) from qlog_leases where queue = 'own'});
		rows_of(q{delete from qlog_messages where queue = 'own'});
		rows_of('call job_upkeep()');
		$after = digests();
		@changed = uniq 'own', grep { $after->{$_} ne $before->{$_} } sort keys %$after;
	}
	return ((map { "reads $_" } uniq $shown =~ /(job|flow) secret/g), map { "changes $_" } @changed);
}

# Returns, for each effect on the victim, the names of the routines and views that have had it.
sub intrude
{
	my ($role, @uses) = @_;
	my $intruder = QlogWire->to($node, user => $role, settings => { search_path => '_qlog_jobs, public' });
	my (%names_of, $before);

	foreach my $use (@uses)
	{
		my ($name, $statement) = @$use;

		foreach my $mix (mixes($statement))
		{
			$before //= do { set_scene($intruder); digests() };
			my @effects = effects_of($intruder, $mix, $before);

			push @{ $names_of{$_} }, $name foreach @effects;
			undef $before if grep { /^changes/ } @effects;
		}
	}
	$intruder->close;
	ok(delete $names_of{'changes own'}, "$role can work on its own queue");
	return { map { $_ => join ' ', sort(uniq(@{ $names_of{$_} })) } keys %names_of };
}

set_scene($admin);
my @calls = calls();
my @writes = writes();
cmp_ok(scalar @calls, '>', 80, 'the catalog has routines with ids');
cmp_ok(scalar uniq(map { $_->[0] } @writes), '>', 6, 'and writable views');

is_deeply(intrude($_, @calls, @writes), {}, 'and neither reads nor changes anything of the victim')
  foreach qw(stranger monitor);
is_deeply(intrude('push', @calls, @writes), { 'changes job' => 'job_send' }, 'and can only send events to the job');
is_deeply(
	intrude('manage', @calls, @writes),
	{ 'changes job' => 'job_send qlog_messages queue_delete queue_reschedule remove remove_by_scan steps_to_delete' },
	'and can also reschedule or delete the job, or delete its steps, but reads nothing');

my $of_pop = intrude('pop', @calls, @writes);
like($of_pop->{'reads job'}, qr/\bjob_history job_records\b/, 'and reads the job, which shows that a leak would be seen');
is_deeply([ grep { !/job$/ } keys %$of_pop ], [], 'but nothing reaches the flow, which is in another queue');

# A comparison may run before a view's check. Then a right guess gives other row counts than a wrong one.
subtest 'EXPLAIN ANALYZE does not confirm a guess' => sub {
	my $stranger = QlogWire->to($node, user => 'stranger');
	my $probes = 0;

	set_scene($stranger);
	rows_of(q{update _qlog_jobs.steps set name = name || ' secret', error_class = 'secret', traceparent = 'secret';
		update _qlog_jobs.members set error = 'secret' where queue_id <> } . $values{queue_id}[2] . q{;
		update _qlog_jobs.flows set error = 'secret' where queue_id <> } . $values{queue_id}[2]);
	foreach my $column (rows_of(qq{select oid::regclass as name, attname from pg_class join pg_attribute on attrelid = oid
		where oid $ours and relkind = 'v' and atttypid = 'text'::regtype and has_table_privilege('public', oid, 'select')
			and oid::regclass::text ~ 'job'}))
	{
		my ($view, $name) = @$column;
		my $secret = $admin->value(qq{select min("$name") from $view where "$name" ~ 'secret'}) // next;
		my ($right, $wrong) = map {
			my $plan = $stranger->query(
				qq{explain (analyze, timing off, costs off, summary off) select from $view where "$name" = \$\$$_\$\$});
			join ' ', map { $_->[0] =~ /(actual rows=\S+ loops=\d+|Rows Removed .*|never executed)/ } @{ $plan->{rows} };
		} $secret, "$secret?";

		is($right, $wrong || 'a plan', "$view.$name");
		$probes++;
	}
	cmp_ok($probes, '>', 8, 'the views have secrets');
};

# PostgreSQL 15.18 lets ON CONFLICT DO UPDATE reach a row that the view hides, and later versions do not.
is( join(' ', map { @$_ } rows_of(q{select oid::regclass from pg_class c
		where relnamespace = '_qlog_jobs'::regnamespace and has_any_column_privilege('public', oid, 'insert')
			and has_any_column_privilege('public', oid, 'update')})),
	'_qlog_jobs.reports_to_write', 'only one view takes both inserts and updates');
is( $node->sqlstate(qq{set role stranger; insert into _qlog_jobs.reports_to_write
		values ('$values{job}[0]', $values{queue_id}[0], '', 1, now()) on conflict do nothing}),
	'42501', 'and that one checks the queue before it looks for a conflict');
$node->stop;

done_testing();
