# What roles cannot do although they have EXECUTE or push, and what pg_read_all_data can.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => ['fsync = off']);

sub state_as { return $node->sqlstate("set role $_[0]; $_[1]") // 'ok' }
sub sql_as { return $node->sql("set role $_[0]; $_[1]") }

$node->sql(q{create role anon; create role blanket; create role chosen; create role member in role chosen;
	create role monitor in role pg_monitor; create role checkpointer in role pg_checkpoint;
	alter default privileges in schema public grant all on functions to anon;
	alter default privileges in schema public grant all on tables to anon;
	create extension qlog; grant execute on all functions in schema public to blanket; select queue_push('private', '1')});

# Each function that PUBLIC may not call is one for administrators.
my %calls = map { split /\|/ } split /\n/, $node->sql(q{
	select proname, format('select count(*) from %s(%s)', proname, case when pronargs > pronargdefaults then '''private''' end)
	from pg_proc where probin = '$libdir/qlog' and not has_function_privilege('public', oid, 'execute')});
sub allowed
{
	my ($role) = @_;
	my ($status, $out, $err) = $node->psql('postgres', join(";\n", "\\set VERBOSITY sqlstate\nset role $role",
		map { "$calls{$_} \\gset\n\\echo $_ :SQLSTATE\n" } sort keys %calls), on_error_stop => 0);

	return join ' ', $out =~ /^(\w+) (?!42501)/mg;
}
cmp_ok(scalar keys %calls, '>=', 20, 'the functions for administrators are found');
is(allowed('anon'), '', 'default privileges open none of them');
is(allowed('blanket'), '', 'nor does a grant on all functions');
is(state_as('anon', 'table qlog_metrics'), '42501', 'nor do the views');
is(allowed('checkpointer'), 'qlog_checkpoint', 'pg_checkpoint has its function');
is(allowed('monitor'), $node->sql(q{select string_agg(proname, ' ' order by proname) from pg_proc
	where probin = '$libdir/qlog' and proacl::text ~ 'pg_monitor='}), 'and pg_monitor has its own');
$node->sql('grant execute on function qlog_repair, qlog_stat_reset to chosen; grant execute on function qlog_files to public');
is(allowed('member'), 'qlog_files qlog_repair qlog_stat_reset', 'a grant of single functions counts');
$node->sql('revoke execute on function qlog_files from public; revoke execute on function qlog_repair from anon');
is(allowed('anon'), '', 'revoking one function does not make the other default privileges count');

# A REVOKE can make the rest of a grant on all functions look like single grants.
sub warning_of { return ($node->psql('postgres', $_[0]))[2] }
foreach my $case ([qw(qlog_repair blanket)], [qw(qlog_version blanket)], [qw(qlog_repair PUBLIC)])
{
	my ($function, $grantee) = @$case;
	my ($repair) = warning_of("grant execute on all functions in schema public to $grantee; revoke all on routine $function from $grantee")
	  =~ /WARNING: +$grantee can now call functions of qlog for administrators.*HINT: +Run: (.*)/s;

	ok($repair, "revoking $function from $grantee warns");
	is(warning_of($repair) . allowed('blanket'), '', 'and the statement in the hint closes all');
}
is(warning_of(q{grant execute on all functions in schema public to blanket; revoke execute on function qlog_files from blanket;
	revoke execute on all functions in schema public from blanket; revoke execute on function qlog_repair from chosen}),
	'', 'a REVOKE that opens nothing is silent');

$node->sql(q{create role shop; create role shop_login in role shop; create role pusher; create role manager; create role reader in role pg_read_all_data;
	select queue_create('q', '{"trace_every": 1}'), queue_grant('q', 'shop', 'push'), queue_grant('q', 'pusher', 'push'), queue_grant('q', 'manager', 'push, manage');
	select queue_push('q', '{"card": 4111}'); select queue_reject(lease_id, reason => 'row contains (4111)') from queue_pop('q')});
foreach my $delay ('0', '1 day')
{
	my $push = "queue_push('q', '1', dedup_id => 'order $delay', delay => '$delay')";
	my $id = sql_as('shop', "select $push");

	is(sql_as('pusher', "select $push"), $id, "delay $delay: a duplicate returns the first id");
	is(state_as('pusher', "select queue_cancel('q', $push)"), '42501', "delay $delay: which does not let another role cancel");
	is(sql_as('shop_login', "select queue_cancel('q', '$id')"), 't', "delay $delay: the message is still there for a member of the pusher");
	is(sql_as('pusher', "select $push as id \\gset\nselect queue_cancel('q', :'id')"), 't', "delay $delay: a role cancels its own");
	$id = sql_as('shop', "select $push");
	is(sql_as('manager', "select queue_cancel('q', '$id')"), 't', "delay $delay: and a manager that of anybody");
}
my $given = sql_as('shop', q{select queue_push('q', '1')});
is(sql_as('pusher', "select queue_cancel('q', '$given')"), 't', 'without a dedup id, knowing the id is enough');

# An imported id names no pusher, like those of version 1.0.
my $unnamed = $node->sql(q{select format('%s7000800000000000002a', lpad(to_hex((extract(epoch from now()) * 1000)::bigint - 60000), 12, '0'))::uuid});
$node->sql(qq{select queue_import('q', json_populate_record(null::qlog_export_row,
	'{"message_id": "$unnamed", "payload": 1, "dedup_id": "old"}'), null)});
is(state_as('pusher', "select queue_cancel('q', '$unnamed')"), '42501', 'a message of an unknown role is protected');
$node->sql(q{select queue_set('q', 'dedup_window', '0')});
is(sql_as('pusher', "select queue_cancel('q', '$unnamed')"), 't', 'unless deduplication is off');

is(sql_as($_, 'select count(*), count(reason), count(payload) from qlog_dead_letters'), '1|0|0', "$_ sees a dead letter, but not its reason")
  foreach qw(pusher manager monitor);

my $id = $node->sql(q{select queue_push('q', '"ready"')});
$node->sql(q{select queue_push('q', '"later"', delay => '1 day')});
foreach my $read (
	'select queue from qlog_queues order by 1', 'select queue, ready from qlog_stat_queues order by 1',
	'select count(*) from qlog_stat_partitions', 'select count(*) from qlog_stat_consumer_groups',
	'select message_id, reason, payload from qlog_dead_letters', 'select message_id, payload from qlog_delayed_messages',
	q{select payload from queue_peek('q')}, qq{select payload from queue_peek_message('q', '$id')},
	q{select payload from queue_export('q', dead_letters => true)}, q{select detail from queue_traces('q') where detail ~ '4111'},
	'select queue_definitions()')
{
	is(sql_as('reader', $read), $node->sql($read) || 'some rows', "pg_read_all_data: $read");
}
is(state_as('reader', "select $_"), '42501', "pg_read_all_data may not call $_")
  foreach q{queue_pop('q')}, q{queue_push('q', '1')}, q{queue_purge('q')}, q{queue_redrive('q')}, q{queue_cancel('q', gen_random_uuid())};
$node->stop;

done_testing();
