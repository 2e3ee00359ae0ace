# An existing database gets a real Citus, as doc/operations/several-servers.md says. Which transactions then commit in two phases,
# and what do they need of other sessions and nodes?

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogCitus;
use Test::More;

my ($coordinator, @workers) = QlogCitus->grown_database;
my ($ann, $bob) = map { $coordinator->tenant_on($_, 10) } @workers[ 0, 1 ];
my $write = "insert into orders values ($ann, 1);";
my $push = q{select queue_push('mail', '1');};

sub checks { return $coordinator->sql(q{select string_agg(status, ' ') from qlog_check_setup() where name in ('preload_order', 'citus')}) }

# The number of transactions that a script of the application prepares on workers, or its error.
sub prepares
{
	my ($script) = @_;
	my (undef, undef, $said) = $coordinator->psql('shop', "set role app; set citus.log_remote_commands = on; $script");

	return $said =~ /((?:ERROR|WARNING): .*)/ ? $1 : scalar(() = $said =~ /issuing PREPARE TRANSACTION/g);
}

is(checks(), 'ok ok', 'the checks pass');
is($workers[0]->sql(q{select count(*) from pg_extension where extname ~ '^qlog'}), 3, 'the extensions have reached a worker');
is($coordinator->sql('select count(*) from qlog_messages'), 1, 'the message from before is there');
$coordinator->sql(
	qq{create role app login; create table plain (id int); grant all on orders, invoices, plain to app; select queue_owner('mail', 'app');
	   create function both_in_one() returns void language plpgsql as \$\$ begin $write perform queue_push('mail', '1'); end \$\$;
	   create function place(t int) returns int language plpgsql as 'begin insert into public.orders values (t, 1); return 1; end';
	   select create_distributed_function('place(int)', 't', colocate_with => 'orders', force_delegation => true);
	   create publication everything for all tables with (publish = 'insert')});

is(prepares($_), 1, "two phases: $_")
  foreach "begin; $write $push commit",
  "begin; $push $write commit",
  "begin; set local qlog.require_ack = on; $write select from queue_pop('mail', auto_ack => true); commit",
  "begin; $write delete from qlog_messages; commit",
  "begin isolation level serializable; $write $push set transaction read only; commit",
  "set citus.enable_local_execution = off; set constraint_exclusion = on; set synchronous_commit = off; begin; $write $push commit",
  "begin; select place($ann); $push commit",
  "begin; select * from place($ann); $push commit",
  "begin; with o as (insert into orders values ($ann, 1) returning id) select from o; $push commit",
  'select both_in_one()',
  q{do 'begin perform both_in_one(); commit; end'},
  "insert into orders values ($ann, 1, queue_push('mail', '1'))",
  "insert into orders select $ann, 1 from queue_pop('mail', auto_ack => true)";
is(prepares($_), 0, "one phase: $_")
  foreach "begin; $write commit", "$push $write", "begin; select from orders; insert into plain values (1); $push commit";
is($coordinator->sql(q{select count(*) from pg_publication_tables where schemaname = '_qlog_citus'}), 0, 'the table is not published');
$coordinator->sql('drop publication everything');
$coordinator->section_ok('Pushes that Citus sends to a worker');

subtest 'a hung worker' => sub {
	my $slow = $coordinator->session;
	my $pid = $slow->value('select pg_backend_pid()');

	$coordinator->sql('delete from qlog_messages');
	$slow->value("begin; $write $push");
	my $backend = $workers[0]->sql(q{select pid from pg_stat_activity where state = 'idle in transaction' and query ~ 'orders'});
	kill 'STOP', $backend;
	$slow->send_query('commit');
	$coordinator->poll_sql("select state = 'active' and wait_event_type in ('Client', 'Extension') from pg_stat_activity where pid = $pid");
	is(prepares("begin; insert into orders values ($bob, 1); $push select queue_push('mail', '1', 'bob'); commit"), 1, 'other commits go on');
	is($coordinator->sql(q{select partition from queue_pop('mail', 10)}), 'bob', "a tenant's own partition delivers");
	ok($coordinator->poll_sql("select detail ~ 'pid $pid .* 1 later message' from qlog_health where finding = 'commit_waiting'"), 'qlog_health names the commit');
	kill 'CONT', $backend;
	is($slow->result->{error}, undef, 'it ends with the hang');
};

$coordinator->sql(
	q{create function bill(job jsonb) returns void language plpgsql as 'declare n int := job; begin insert into invoices values (n, n); end';
	  select queue_create('billing', '{"retry_limit": 0}'), handler_set('billing', 'bill')});
foreach my $mode (qw(fast immediate))
{
	$coordinator->sql(q{truncate invoices; select count(queue_push('billing', to_jsonb(n))) from generate_series(1, 500) n});
	$workers[1]->stop($mode);
	$coordinator->sql(q{select count(queue_push('billing', to_jsonb(n))) from generate_series(501, 600) n});
	is(prepares("begin; $write $push commit"), 1, 'a commit needs no other worker');
	sleep 5;
	$workers[1]->revive;
	$coordinator->poll_sql(q{select count(*) = 0 from qlog_messages where queue = 'billing' and state <> 'dead'});
	$_->poll_sql('select count(*) = 0 from pg_prepared_xacts') foreach @workers[ 0, 1 ];
	is($coordinator->sql('select count(*), count(distinct order_id) from invoices'), '600|600', "a worker's $mode restart kills no job");
}

# The worker fails while a single job waits there at a gate, in its statement or in its commit.
$coordinator->sql(q{create function at_gate() returns trigger language plpgsql as 'begin perform pg_advisory_xact_lock_shared(1); return null; end'});
foreach my $timing (qw(immediate deferred))
{
	$coordinator->sql("create constraint trigger at_gate after insert on invoices initially $timing for each row execute function at_gate()");
	foreach my $failure (qw(stop kill9_everything))
	{
		my $gate = $workers[1]->session;

		$gate->value('select pg_advisory_lock(1)');
		$coordinator->sql("truncate invoices; select queue_push('billing', '$bob')");
		$workers[1]->poll_wait_event('advisory');
		$workers[1]->$failure;
		$workers[1]->revive;
		$coordinator->poll_sql(q{select count(*) = 0 from qlog_messages where queue = 'billing' and state <> 'dead'});
		$workers[1]->poll_sql('select count(*) = 0 from pg_prepared_xacts');
		is($coordinator->sql('select count(*) from invoices'), 1, "$failure at the $timing gate costs no attempt");
	}
	$coordinator->sql('drop trigger at_gate on invoices');
}

$coordinator->sql(
	qq{create table tenants (tenant int primary key); select create_distributed_table('tenants', 'tenant'); insert into tenants values ($ann);
	   create table notes (tenant int references tenants); select create_distributed_table('notes', 'tenant');
	   create role acker login; grant all on notes to acker; alter role acker set qlog.require_ack = on});
my $acker = $coordinator->session(user => 'acker');
$acker->value('set qlog.require_ack = off');
is($acker->query("insert into notes values ($ann)")->{error}, undef, 'a role that switches qlog.require_ack off can insert beside a foreign key');

my @dump = ('pg_dump', '--role=app', '--schema=_qlog_citus', $coordinator->connstr('shop'));
command_ok(\@dump, 'an ordinary role can dump the table');
$coordinator->sql('revoke all on schema _qlog_citus from public; revoke all on _qlog_citus.two_phase from public');
is($coordinator->sql('select qlog_citus_two_phase(); select qlog_citus_two_phase()'), "t\nf", 'a further call mends the setup of 1.8.0, once');
command_ok(\@dump, '... and the dump works');

$coordinator->sql('grant usage on schema _qlog_citus to app; grant all on all tables in schema _qlog_citus to app');
is($coordinator->sqlstate("set role app; begin; $_ _qlog_citus.two_phase"), '42501', "GRANT ALL allows no $_") foreach qw(lock truncate);
is($workers[0]->sqlstate('select qlog_citus_two_phase()'), '55000', 'the function refuses a worker');

QlogCitus::start_third_worker();
$coordinator->sql(q{select citus_add_node('127.0.0.1', } . $workers[2]->port . ')');
is(prepares("begin; $write $push commit"), 1, 'the setup outlasts a new worker');

my $old_session = $coordinator->session;
$old_session->value("begin; $write $push commit");
is($coordinator->sql('select qlog_citus_two_phase(false)'), 't', 'the setup is undone');
is(prepares("begin; $write $push commit") . ' ' . checks(), '0 ok warning', '... which the check reports');
is($old_session->query("begin; $write $push commit")->{error}, undef, '... and an open session notices');
$coordinator->sql('alter extension qlog update; create extension if not exists qlog');
is(prepares("begin; $write $push commit"), 0, '... and an update does not bring it back');

subtest 'a missing setup' => sub {
	my $counts = q{select (select count(*) from orders), (select count(*) from qlog_messages where queue = 'mail')};

	$coordinator->sql('drop schema _qlog_citus_one_phase');
	my $before = $coordinator->sql($counts);
	like(prepares($_), qr/^ERROR: +cannot commit distributed rows/, "refused: $_")
	  foreach "begin; $write $push commit",
	  "begin; $push $write commit",
	  "begin; select place($ann); $push commit",
	  "begin; $write delete from qlog_messages where queue = 'mail'; commit",
	  'select both_in_one()',
	  "insert into orders values ($ann, 1, queue_push('mail', '1'))",
	  "insert into orders select $ann, 1 from queue_pop('mail', auto_ack => true)";
	is($coordinator->sql($counts), $before, 'these have changed nothing');
	is(prepares($_), 0, "not refused: $_")
	  foreach "begin; $write commit", "$push $write", "begin; select from orders; insert into plain values (1); $push commit";

	my $refusal = $coordinator->session->query("begin; $write $push commit");
	is($refusal->{error}, '55000', 'the refusal has its SQLSTATE');
	$coordinator->sql($refusal->{fields}{H} =~ /run (SELECT .*) on the coordinator/);
	is(prepares("begin; $write $push commit"), 1, 'its hint helps');
	$coordinator->sql('select qlog_citus_two_phase(false)');
};
$workers[1]->sql(q{select queue_create('own')});
like(
	$coordinator->script("set citus.enable_schema_based_sharding = on; begin; select qlog_citus_two_phase(); $write $push commit"),
	qr/\A.*WARNING:  these workers have queues of their own: 127.0.0.1:${\ $workers[1]->port}\n\z/,
	'in a migration, the function warns of queues on a worker');
is(prepares("begin; $write $push commit"), 1, '... and works');
is($old_session->query("begin; $write $push commit")->{error}, undef, '... also for the open session');

$_->stop foreach $coordinator, @workers;
done_testing();
