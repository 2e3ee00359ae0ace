# What qlog does for Citus, as far as a plain server can show it. qlog knows Citus by a setting, by the names of its sessions and
# by its SQL functions, so this test provides those. The commit in two phases itself needs a real Citus (citus_two_phase.pl).

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogCitusMock;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => [ QlogCitusMock::setting(), 'fsync = off' ]);

sub check { return $node->sql(q{select status from qlog_check_setup() where name = 'citus'}) }
sub stderr_of { return ($node->psql('postgres', $_[0]))[2] }
sub messages { return $node->sql("select count(*) from qlog_messages where queue = '$_[0]'") }

# The attempt that a job has after queue_fail with this SQLSTATE.
sub attempt_after
{
	my ($sqlstate, $reason) = (@_, 'some error');

	$node->sql(q{select queue_push('jobs', '1')});
	my $lease = $node->sql(q{select lease_id from queue_pop('jobs')});
	$node->sql("select queue_fail($lease, null, '$sqlstate', '$reason')");
	my $attempt;
	$node->wait_until(sub { $attempt = $node->sql(q{select attempt from queue_pop('jobs', auto_ack => true)}) }, 'the retry');
	return $attempt;
}

subtest 'the step of the setup' => sub {
	is(check(), 'skipped', 'the check skips a database without Citus');
	is($node->sqlstate('select qlog_citus_two_phase()'), '55000', '... in which the function fails');
	QlogCitusMock::install($node);
	is(check(), 'ok', 'a coordinator without queues has nothing to lose');
	$node->sql(q{select queue_create('jobs'); create role app login; grant create on database postgres to app});
	is(check(), 'warning', 'one with queues has');
	is(attempt_after('08006'), 2, 'a lost connection costs an attempt');

	$node->sql('update pg_dist_local_group set groupid = 1');
	is(check() . ' ' . $node->sqlstate('select qlog_citus_two_phase()'), 'skipped 55000', 'a worker is no coordinator');
	$node->sql('update pg_dist_local_group set groupid = 0');

	$node->sql('set role app; create schema _qlog_citus create table two_phase () create table two_phase_1 ()');
	is(check() . ' ' . $node->sqlstate('select qlog_citus_two_phase()'), 'warning 42P06', "an ordinary role's schema does not count");
	$node->sql('drop schema _qlog_citus cascade; create schema _qlog_citus create table two_phase ()');
	is(check(), 'warning', 'nor does the table of a dump, which has no shard');
	is($node->sql('select qlog_citus_two_phase(); select qlog_citus_two_phase(null)'), "t\nf", 'the function replaces it, once');
	is(check(), 'ok', 'the check passes');
	is(join(' ', map { attempt_after($_) } qw(08006 57P01 57014 08P01 XX000)), '1 1 2 2 2', 'only a lost node has become a conflict');
	is(attempt_after('XX000', 'server closed the connection unexpectedly'), 1, '... also if only its text tells');

	# The real Citus hides the shard from pg_dump.
	my @dump = ('pg_dump', '--schema-only', '--role=app', '--exclude-table=_qlog_citus.two_phase_1', $node->connstr('postgres'));
	command_ok(\@dump, 'an ordinary role can dump the schema');
	$node->sql('revoke all on schema _qlog_citus from public; revoke all on _qlog_citus.two_phase from public');
	command_fails_like(\@dump, qr/permission denied for schema _qlog_citus/, '... but not with the setup of 1.8.0');
	is($node->sql('select qlog_citus_two_phase(); select qlog_citus_two_phase()'), "t\nf", 'a further call mends that, once');
	command_ok(\@dump, '... and the dump works');

	$node->sql('grant all on schema _qlog_citus to app; grant all on all tables in schema _qlog_citus to app');
	foreach my $table (map { "_qlog_citus.$_" } qw(two_phase two_phase_1))
	{
		is($node->sqlstate("set role app; begin; $_"), '42501', "after GRANT ALL: $_")
		  foreach "lock $table", "truncate $table", "create trigger t before delete on $table execute function suppress_redundant_updates_trigger()";
	}
	is($node->sqlstate('insert into _qlog_citus.two_phase values (true)'), '23514', 'the table stays empty');

	$node->sql('select qlog_citus_two_phase(false)');
	is($node->sql(q{select to_regnamespace('_qlog_citus') is null}), 't', 'undoing the step drops the table');
};

subtest 'the setup comes with the extension' => sub {
	my $again = 'set client_min_messages = warning; create extension if not exists qlog';
	my $restoring = q{set check_function_bodies = off; select from set_config('search_path', '', false);};

	$node->sql('insert into pg_dist_node values (0), (1)');
	is(stderr_of($again) . check(), 'warning', 'the choice of one phase holds');
	$node->sql('drop schema _qlog_citus_one_phase; set role app; create schema _qlog_citus_one_phase');
	is(stderr_of("$restoring $again") . check(), 'warning', 'a restore makes no setup');
	$node->sql('update pg_dist_local_group set groupid = 1');
	is($node->sql("$again; select to_regnamespace('_qlog_citus') is null"), 't', 'nor does a worker');
	$node->sql('update pg_dist_local_group set groupid = 0; delete from pg_dist_node');
	is(stderr_of($again) . check(), 'warning', 'nor does a database that may yet become a worker');
	$node->sql('insert into pg_dist_node values (0), (1)');
	like(stderr_of("set role app; $again"), qr/could not set up commits in two phases.*run SELECT public.qlog_citus_two_phase\(\)/s, 'an ordinary role is warned');
	is(stderr_of('set client_min_messages = warning; alter extension qlog update') . check(), 'ok', "an update makes it, in spite of an ordinary role's schema");
	is(stderr_of("$restoring create schema _qlog_citus") . check(), 'warning', "it gives way to a dump's schema");
	is(stderr_of($again) . check(), 'ok', 'CREATE EXTENSION replaces that');
	$node->sql('drop schema _qlog_citus_one_phase; select qlog_citus_two_phase(false)');
};

my $forwarded = q{set application_name = 'citus_internal gpid=1';};
$node->sql(
	q{create table tenants (id int primary key); insert into tenants values (1), (2); create table orders (id int);
	  create table notes (id int references tenants); create table late_notes (id int references tenants initially deferred);
	  select queue_create('mail');
	  create function push_all() returns int language plpgsql as $$
	    begin perform queue_push('mail', '1') from tenants; return 1; exception when division_by_zero then return 0; end $$;
	  create function on_order() returns trigger language plpgsql as $$ begin perform queue_push('mail', '1') from tenants; return null; end $$;
	  create constraint trigger on_order after insert on orders initially deferred for each row execute function on_order()});

my $read = q{select queue_push('mail', '1') from tenants;};
foreach my $case (
	[ 'ERROR', 0, "begin; $read commit" ],
	[ 'ERROR', 0, 'begin; select push_all() from tenants; commit' ],
	[ 'ERROR', 0, "insert into notes values (1); begin; $read commit" ],
	[ 'WARNING', 2, $read ],
	[ 'WARNING', 4, 'select push_all() from tenants' ],
	[ '', 2, "begin; insert into notes values (1); $read commit" ],
	[ '', 2, 'begin; select from tenants; select push_all(); commit' ],
	[ '', 2, 'begin; insert into orders values (1); select from tenants; commit' ],
	[ '', 1, q{begin; with n as (insert into notes values (1) returning id) select queue_push('mail', '1') from n; commit} ],
	[ '', 2, "set application_name = 'citus_run_command gpid=1'; begin; $read commit" ])
{
	my ($level, $messages, $script) = @$case;

	$node->sql(q{select queue_purge('mail')});
	my $said = join ' ', stderr_of("$forwarded $script") =~ /(ERROR|WARNING): /g;
	is("$said " . messages('mail'), "$level $messages", "forwarded: $script");
}

is($node->sqlstate("$forwarded set qlog.require_ack = on; insert into $_ values (1)"), undef, "a forwarded INSERT into $_ needs no ack here")
  foreach qw(notes late_notes orders);
is($node->sqlstate("$forwarded set qlog.require_ack = on; select push_all()"), 'QL003', 'a delegated call still does');

subtest 'a commit that hides later messages' => sub {
	my $finding = q{select queue, detail from qlog_health(idle => '0 s') where finding = 'commit_waiting'};
	my $slow = QlogWire->to($node);
	my $pid = $slow->value('select pg_backend_pid()');

	$node->sql(q{select queue_push('mail', '0', p) from unnest('{a,b,c}'::text[]) p; delete from qlog_messages});
	$slow->value(q{set qlog.debug_stop = 'commit-event-before-settle'});
	$slow->send_query(q{insert into notes values (1); select queue_push('mail', '1', 'a'), queue_push('mail', '1', 'b')});
	$node->wait_for_log(qr/stopped at "commit-event-before-settle"/);
	is($node->sql($finding), '', 'it is no finding while nothing is behind it');
	$node->sql("begin; insert into notes values (1); select queue_push('mail', '2', '$_'); commit") foreach qw(a a b c);
	like($node->sql($finding), qr/^mail\|The commit of pid $pid has lasted .*, and hides 3 later messages\.$/, 'then it is');
	is($node->sql(q{select partition from queue_pop('mail', 10)}), 'c', 'no pop overtakes it');
	append_to_file($node->data_dir . '/pgsql_tmp.qlog_go_on', '');
	$slow->result;
	is($node->sql($finding) . messages('mail'), 6, 'its end shows the messages');
};

done_testing();
