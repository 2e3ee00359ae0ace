# A queue on the coordinator of a real Citus is as atomic with distributed rows as a local table, and its guards count those rows.
# What doc/examples/citus_worker_queues.sql lists as failing does fail, and the ways round it work.
# Needs: python3-psycopg
# Needs from npm: pg@8

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogCitus;
use QlogPage;
use Test::More;

my ($coordinator, @workers) = (QlogCitus->cluster)[ 0 .. 2 ];
my ($ann, $bob) = map { $coordinator->tenant_on($_, 10) } @workers;

sub rows { return $coordinator->sql("select count(*) from invoices where order_id = $_[0]") }
sub messages { return ($_[1] // $coordinator)->sql("select count(*) from qlog_messages where queue = '$_[0]'") }
sub insert { my ($id, @tenants) = @_; return 'insert into invoices values ' . join(', ', map { "($_, $id, $id)" } @tenants) . ';' }
sub await_commits { $_->poll_sql('select count(*) = 0 from pg_prepared_xacts') foreach @workers; return }
sub new_lease { return $coordinator->sql(q{select queue_push('jobs', '1'); select lease_id from queue_pop('jobs')}) =~ s/.*\n//r }

$coordinator->section_ok($_) foreach 'Consume on each worker', "Push with a tenant's rows";
$coordinator->sql(q{create extension qlog_jobs schema qlog; create table twin (id int); select queue_create('mail'), queue_create('jobs')});
is( $_->sql(q{select string_agg(extname || ' in ' || extnamespace::regnamespace, ', ' order by extname) from pg_extension where extname in ('qlog', 'qlog_jobs')}),
	'qlog in qlog, qlog_jobs in qlog',
	"the README's installation reaches " . $_->name) foreach $coordinator, @workers;

# Runs a transaction, and kills the coordinator at a stop point after its commit record. Returns false if this kind of commit lacks the point.
sub crash_at
{
	my ($point, $work) = @_;
	my $session = $coordinator->session;
	my $mark = -s $coordinator->logfile;
	my $has_stopped;

	$coordinator->sql('checkpoint');
	$session->send_query("set qlog.debug_stop = '$point'; begin; $work; commit");
	$coordinator->wait_until(sub { ($has_stopped = $coordinator->log_contains("stopped at \"$point\"", $mark)) || !$session->busy }, $point);
	$coordinator->kill9_everything;
	$coordinator->revive;
	await_commits();
	return $has_stopped;
}

my ($id, %stops) = (100);
foreach my $point (qw(commit-event-before-append commit-event-before-settle))
{
	# The first push of a queue also creates its partition, which is another kind of commit.
	$coordinator->sql(q{select queue_push('mail', '0'); select queue_purge('mail')});
	$stops{push}++ if crash_at($point, insert(++$id, $ann, $bob) . q{select queue_push('mail', '1')});
	is(rows($id) . ' ' . messages('mail'), '2 1', "a crash at $point keeps the push with the rows");

	my $lease = new_lease();
	$stops{ack}++ if crash_at($point, insert(++$id, $ann, $bob) . "select queue_ack($lease)");
	is(rows($id) . ' ' . messages('jobs'), '2 0', '... and the ack');
	$coordinator->sql('delete from qlog_messages');
}
ok($stops{$_}, "a crash has interrupted the commit of the $_") foreach qw(push ack);

# The coordinator dies before its commit record. The result is the number of rows, of messages, and of rows in a local table.
foreach my $case (
	[ 'one worker', '0 0 0', sub { insert($id, $ann) } ],
	[ 'one worker in one phase', '1 0 0', sub { insert($id, $ann) }, 'select qlog_citus_two_phase(false)' ],
	[ 'one worker and two_phase', '0 0 0', sub { insert($id, $ann) . 'update two_phase set id = 1;' } ],
	[ 'two workers', '0 0 0', sub { insert($id, $ann, $bob) }, 'select qlog_citus_two_phase()' ])
{
	my ($name, $result, $writes, $setup) = @$case;
	my $session = $coordinator->session;

	$coordinator->sql($setup) if $setup;
	$id++;
	$coordinator->kill_in_remote_commit($workers[0],
		sub { $session->send_query('begin;' . $writes->() . "insert into twin values ($id); select queue_push('mail', '1'); commit") });
	await_commits();
	is(join(' ', rows($id), messages('mail'), $coordinator->sql('select count(*) from twin')), $result, "with $name, a push ends as a local row does");
}

foreach my $tenants ([$ann], [ $ann, $bob ])
{
	my $where = 'on ' . @$tenants . ' workers';

	foreach my $setting (qw(require_ack job_transaction))
	{
		is($coordinator->sqlstate("begin; set local qlog.$setting = on;" . insert(++$id, @$tenants) . 'commit'), 'QL003', "$setting counts rows $where");
		is(rows($id), 0, '... and they are rolled back');
	}

	my $lease = new_lease();
	my @states = map { $coordinator->sqlstate('begin; set local qlog.require_ack = on;' . insert(++$id, @$tenants) . "select queue_ack($lease); commit") } 1, 2;
	is_deeply([ @states, rows($id - 1), rows($id) ], [ undef, 'QL002', scalar @$tenants, 0 ], "a repeated ack does not commit rows $where again");
}
is($coordinator->sqlstate('begin; set local qlog.require_ack = on; select count(*) from invoices; commit'), undef, 'a read of distributed rows is no change');

subtest 'a push that Citus sends to the workers' => sub {
	my $push = q{select queue_push('mail', to_json(i)) from invoices i where order_id = 101};

	# The page turns this setting off, but its default must not lose the messages either.
	$_->sql('alter system set qlog.auto_create = on; select pg_reload_conf()') foreach @workers;
	$_->poll_sql('show qlog.auto_create', 'on') foreach @workers;
	is($coordinator->sqlstate($push), '42704', 'it fails');
	is($_->sql(q{select count(*) from qlog_queues where queue = 'mail'}), 0, 'it creates no queue on ' . $_->name) foreach @workers;
	$coordinator->sql(q{do $$ declare i record; begin for i in select * from invoices where order_id = 101 loop perform queue_push('mail', to_json(i)); end loop; end $$});
	is(messages('mail'), 2, 'in a loop, the coordinator pushes');
};

subtest 'a push in a SELECT, if the workers have the queue' => sub {
	my $push = q{select queue_push('reads', '1', 'customer-17') from invoices where order_id = 101};
	my $pushed = sub { join ' ', map { messages('reads', $_) } @workers };

	$coordinator->sql(q{select run_command_on_workers($$select queue_create('reads')$$)});
	is($coordinator->sqlstate("begin; $push; commit") . ' ' . $pushed->(), '0A000 0 0', 'inside BEGIN it is refused');
	like($coordinator->script("$push and tenant = $ann"), qr/WARNING: .* commits there at once/, 'a single statement draws a warning');
	is($pushed->(), '1 0', '... and works');
	is($coordinator->script('begin;' . insert(++$id, $bob) . "$push and tenant = $bob; commit") . $pushed->(), '1 1', 'after a write it is silent');

	local @ENV{qw(PGHOST PGPORT PGDATABASE)} = ($coordinator->host, $coordinator->port, 'shop');
	ok(run_log([ 'bash', "$ENV{TEST_INPUTS}/doc/examples/erase_on_citus.sh" ]), 'the recipe for erasing runs');
	is($pushed->(), '0 0', '... on all nodes');
};

# Each consumer writes a row for both tenants on the coordinator, or for one on its worker. Its first attempt fails after the write.
my $inputs = $ENV{TEST_INPUTS};
my $dir = PostgreSQL::Test::Utils::tempdir;
my %runners = (
	python => [ [qw(python3 -B -)], <<'PYTHON' ],
from qlog_pg import Runner

def write(job):
    job.db.execute(job.payload)
    if job.attempt == 1:
        raise TimeoutError("the first attempt")

Runner("", {"writes": write}).drain()
PYTHON
	node => [ [qw(node --input-type=module)], <<'JS' ]);
import { Runner } from 'qlog-pg';

await new Runner({}, {
  async writes({ db, payload, attempt }) {
    await db.query(payload);
    if (attempt === 1) throw new Error('the first attempt');
  },
}).drain();
JS

mkdir "$dir/node_modules";
symlink "$inputs/doc/clients/node", "$dir/node_modules/qlog-pg" or die $!;
$coordinator->sql(
	q{create function write(job qlog_message) returns void language plpgsql as $$
	  begin execute job.payload #>> '{}'; if job.attempt = 1 then raise 'the first attempt'; end if; end $$});
foreach my $case ([ $coordinator, $ann, $bob ], [ $workers[0], $ann ])
{
	my ($node, @tenants) = @$case;
	my $push = sub { $node->sql(sprintf q{select queue_push('writes', '"%s"')}, insert(++$id, @tenants)) };
	my $result = sub { rows($id) . ' ' . $node->sql(q{select depth, dead from qlog_stat_queues where queue = 'writes'}) };
	local @ENV{qw(PGHOST PGPORT PGDATABASE PYTHONPATH)} = ($node->host, $node->port, 'shop', "$inputs/doc/clients/python");

	$node->sql(q{select queue_create('writes')});
	foreach my $language (sort keys %runners)
	{
		my ($command, $code) = @{ $runners{$language} };

		$push->();
		IPC::Run::run([ 'timeout', $PostgreSQL::Test::Utils::timeout_default, @$command ], '<', \$code, '>&', \my $output, init => sub { chdir $dir });
		is("$? " . $result->(), '0 ' . @tenants . ' 0|0', "the $language runner on " . $node->name . ' writes its rows once') or diag $output;
	}
	$push->();
	$node->sql(q{select handler_set('writes', 'write')});
	$node->poll_sql(q{select depth = 0 from qlog_stat_queues where queue = 'writes'});
	await_commits();
	is($result->(), @tenants . ' 0|0', '... and so does a handler');
}

subtest 'what fails at PREPARE TRANSACTION' => sub {
	my $orders = q{select count(*) from orders where id >= 500};
	my $refusal = $coordinator->session->query("begin; select place_order($ann, 500, 1); select place_order($bob, 500, 1); commit");

	is($refusal->{error}, '0A000', 'pushes on two workers');
	like($refusal->{fields}{H}, qr/Citus/, '... with a hint');
	is($coordinator->sqlstate("begin; select place_order($ann, 500, 1); $_ commit"), '0A000', "a push and $_")
	  foreach insert(500, $bob), 'update two_phase set id = 1;';
	is($coordinator->sql($orders) . rows(500), '00', 'they have changed nothing');
	is($coordinator->sqlstate("begin; select place_order($ann, 500, 1);" . insert(500, $ann) . "select place_order($ann, 501, 1); commit"),
		undef, 'a transaction for one tenant works');

	$_->sql(q{select queue_create('changes')}) foreach @workers;
	$coordinator->sql(q{create trigger publish after insert on orders for each row execute function queue_push_row('changes')});
	is($coordinator->sqlstate("insert into orders values ($ann, 502), ($bob, 502)"), '0A000', 'a trigger that pushes on two workers');
	like($coordinator->script("copy orders from stdin;\n$ann\t502\t1\n\\.\n"), qr/PREPARE|prepare/, 'a trigger that pushes in COPY');
	is($coordinator->sql($orders), 2, 'they have changed nothing');
	$coordinator->sql("insert into orders values ($ann, 502)");
	is(messages('changes', $workers[0]), 1, 'the trigger works for one tenant');

	$coordinator->sql('create role leaver');
	$workers[0]->sql(q{select queue_owner('changes', 'leaver')});
	is($coordinator->sqlstate($_), '0A000', $_) foreach 'drop owned by leaver', 'drop extension qlog cascade';
	$coordinator->sql(q{select on_worker(node_name, node_port::int, 'SELECT count(queue_drop(queue)) FROM qlog_queues') from citus_get_active_worker_nodes()});
	is($coordinator->sqlstate($_), undef, "$_, once the workers have no queues") foreach 'drop owned by leaver', 'drop extension qlog cascade';
};

$_->stop foreach $coordinator, @workers;
done_testing();
