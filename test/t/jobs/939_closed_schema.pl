# The schema _qlog_jobs is closed, except for the list in src/jobs/privileges.sql: after an installation, after an
# update from each release, and after a restore, whatever has been granted before.

use strict;
use warnings;

use List::Util 'uniq';
use PostgreSQL::Test::Utils;
use QlogHistory;
use QlogNode;
use QlogRelease qw(old_jobs with_old_jobs);
use QlogWire;
use Test::More;

QlogNode::without_upkeep();

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'jit = off', 'client_min_messages = error' ]);
local @ENV{qw(PGHOST PGPORT)} = ($node->host, $node->port);

my $list = slurp_file("$ENV{TEST_INPUTS}/src/jobs/privileges.sql");
my @listed = sort $list =~ /^\s+\('(\w+)', 'EXECUTE',/mg;
my $callable = q{select string_agg(proname, ' ' order by proname collate "C") from pg_proc
	where pronamespace = '_qlog_jobs'::regnamespace and has_function_privilege('app', oid, 'execute')};
my $grant_all = 'grant all on all functions in schema _qlog_jobs to app, public';

$node->sql('create role app login');

subtest 'only the listed functions are open' => sub {
	is($node->sql("begin; alter default privileges grant all on functions to app; create extension qlog_jobs; $callable"),
		"@listed", 'after an installation');
	is($node->sql("begin; @{[ old_jobs($node, $_) ]}; $grant_all; alter extension qlog_jobs update; $callable"),
		"@listed", "after an update from $_")
	  foreach QlogHistory::versions_from('1.3');

	my $may_create = q{select has_schema_privilege('app', '_qlog_jobs', 'create')};
	is($node->sql("begin; alter default privileges grant all on schemas to app; $_; $may_create"), 'f', "no CREATE after $_")
	  foreach 'create extension qlog_jobs', old_jobs($node, '1.6') . '; alter extension qlog_jobs update';

	my $dump = PostgreSQL::Test::Utils::tempdir . '/dump';
	$node->sql('create database old; create database restored');
	$node->safe_psql('old', old_jobs($node, '1.6', 'cascade') . "; $grant_all");
	system_or_bail('pg_dump', '-Fc', '-f', $dump, 'old');
	command_ok([ qw(pg_restore --exit-on-error -d restored), $dump ], 'a dump of 1.6 with grants restores');
	is($node->safe_psql('restored', $callable), "@listed", 'and opens no further function');
};

subtest "a role keeps the privileges that it has been given in the place of PUBLIC" => sub {
	my $dump = PostgreSQL::Test::Utils::tempdir . '/dump';

	$node->sql('create database hardened; create database hardened_copy');
	$node->safe_psql(
		'hardened', q{create extension qlog_jobs cascade; select queue_create('jobs'), queue_grant('jobs', 'app', 'all');
		revoke select on _qlog_jobs.leases from public; grant all on _qlog_jobs.leases to app});
	system_or_bail('pg_dump', '-Fc', '-f', $dump, 'hardened');
	system_or_bail(qw(pg_restore --exit-on-error -d hardened_copy), $dump);
	is( $node->safe_psql('hardened_copy', q{select string_agg(grantee::regrole || ' ' || privilege_type, ', ')
			from pg_class c, aclexplode(relacl) where c.oid = '_qlog_jobs.leases'::regclass and grantee <> relowner}),
		'app SELECT', 'and no others, after a restore');
};

subtest "each listed function is used with the caller's rights" => sub {
	my $db = QlogWire->to($node, dbname => 'restored');

	# These are the definitions of all views, and of the routines that are not SECURITY DEFINER.
	my %definition = map { @$_ } @{
		$db->query(q{
			select proname, string_agg(regexp_replace(pg_get_functiondef(oid), '^[^\n]*', ''), ' ') from pg_proc
			where not prosecdef and (pronamespace = '_qlog_jobs'::regnamespace or proname ~ '^(job|flow)_') group by 1
			union all
			select 'view ' || viewname, definition from pg_views where schemaname = '_qlog_jobs' or viewname ~ '^job_'})
		  ->{rows} };

	# The library calls these for the caller, and the packages call present_id.
	my @reached = (qw(ack_leniently check_adding check_event end_run is_id_of outcomes_of present_id qlog_id_for),
		grep { /^(?:job_|flow_|view )/ && $_ ne 'flow_in' && $_ ne 'flow_of' } sort keys %definition);
	for (my $i = 0; $i < @reached; $i++)
	{
		@reached = uniq @reached, ($definition{ $reached[$i] } // '') =~ /(\w+)\(/g;
	}
	my %is_reached = map { $_ => 1 } @reached;
	is(join(' ', grep { !$is_reached{$_} } @listed), '', 'none is called only by privileged code');
};

$node->sql(old_jobs($node, '1.6'));
with_old_jobs($node, 'postgres', q{select flow_open('poisoned'); update _qlog_jobs.flows set keep = '1000000 years -359999999 days'});
is($node->sql('alter extension qlog_jobs update; select keep from _qlog_jobs.flows; drop extension qlog_jobs'),
	'1 day', 'the update mends a flow that would make upkeep overflow');

# A PL/pgSQL function that has begun goes on with its old body, which must fit the new objects and privileges.
# Sleeps and waits are left out, because their own lock_timeout may end them first.
subtest 'calls of the last release that wait for the update succeed' => sub {
	$node->sql(old_jobs($node, (QlogRelease::names())[-1]) . q{;
		select queue_create(q, '{"lease": "1 h"}'), queue_grant(q, 'app', 'all') from unnest('{parts, after}'::text[]) q});
	my $admin = QlogWire->to($node);
	my $flow = sub { $admin->value(q{select f, flow_push(f, 'parts', '1') from flow_open('after') f}) };
	my $job = sub {
		$flow->();
		$admin->value(q{select format('%s, %L', lease_id, message_id) from queue_pop('parts')});
	};
	my $id = sub { $job->() =~ s/.*, //r };
	my @calls = (
		'job_report(\'parts\', ' . $id->() . ", '50')", 'job_send(\'parts\', ' . $id->() . ", 'paid')",
		'job_status(\'parts\', ' . $id->() . ')', 'job_history(\'parts\', ' . $id->() . ')',
		'job_records(' . $job->() . ')', 'job_step(' . $job->() . ", 'a')",
		'job_fail_step(' . $job->() . ", 'a', '', '')", 'job_ack(' . $job->() . ')',
		q{flow_open('after')}, "flow_push('" . $flow->() . "', 'parts', '1')",
		"flow_continue('" . $flow->() . "')", "flow_cancel('" . $flow->() . "')");
	my %session = map { $_ => QlogWire->to($node, user => 'app') } @calls;

	$admin->value('begin; alter extension qlog_jobs update');
	$session{$_}->send_query("select from $_") foreach @calls;
	$node->poll_sql('select count(*) = ' . @calls . q{ from pg_stat_activity where wait_event = 'relation'});
	$admin->value('commit');
	is($session{$_}->result->{message}, undef, s/\(.*//r) foreach @calls;
};
$node->stop;

done_testing();
