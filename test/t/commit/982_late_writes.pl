# A library that is preloaded before qlog keeps the rows of the table "remote" until its own callback before the commit, as Citus does.
# With qlog.late_writes, these rows behave like those of the twin table "local": in a crash, for qlog.require_ack and for a repeated ack.

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogCitusMock;
use QlogNode;
use QlogPlatform;
use Test::More;

my $courier = QlogPlatform::library('courier', <<'C', "-I$ENV{PG_INCLUDEDIR_SERVER}");
#include "postgres.h"

#include <unistd.h>

#include "access/xact.h"
#include "executor/executor.h"
#include "executor/spi.h"
#include "optimizer/planner.h"
#include "parser/parsetree.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"

PG_MODULE_MAGIC;

#define FAILS 13				/* the callback before the commit refuses this row */
#define LINGERS 77				/* the callback of the commit waits for the file go_on */

#if PG_VERSION_NUM >= 190000
#define SINCE_19(argument) , argument
#define TARGETS resultRelationRelids
#else
#define SINCE_19(argument)
#define TARGETS resultRelations
#endif

static int	rows[100];
static SubTransactionId subxacts[100];
static int	nrows;

/* The plan of an INSERT into "remote" only computes the rows. */
static PlannedStmt *
plan(Query *query, const char *text, int options, ParamListInfo params SINCE_19(ExplainState *explain))
{
	PlannedStmt *planned = standard_planner(query, text, options, params SINCE_19(explain));

	if (query->commandType == CMD_INSERT && strcmp(get_rel_name(rt_fetch(query->resultRelation, query->rtable)->relid), "remote") == 0)
	{
		planned->planTree = outerPlan(planned->planTree);
		planned->TARGETS = NULL;
	}
	return planned;
}

static void
#if PG_VERSION_NUM >= 180000
run(QueryDesc *query, ScanDirection direction, uint64 count)
#else
run(QueryDesc *query, ScanDirection direction, uint64 count, bool once)
#endif
{
	bool		is_null;

	if (query->operation != CMD_INSERT || query->plannedstmt->TARGETS != NULL)
	{
#if PG_VERSION_NUM >= 180000
		standard_ExecutorRun(query, direction, count);
#else
		standard_ExecutorRun(query, direction, count, once);
#endif
		return;
	}
	for (TupleTableSlot *slot = ExecProcNode(query->planstate); !TupIsNull(slot); slot = ExecProcNode(query->planstate))
	{
		subxacts[nrows] = GetCurrentSubTransactionId();
		rows[nrows++] = DatumGetInt32(slot_getattr(slot, 1, &is_null));
		query->estate->es_processed++;
	}
}

static void
on_xact(XactEvent event, void *arg)
{
	for (int i = 0; i < nrows && event == XACT_EVENT_PRE_COMMIT; i++)
	{
		if (rows[i] == FAILS)
			elog(ERROR, "the courier has failed");
		PushActiveSnapshot(GetTransactionSnapshot());
		SPI_connect();
		SPI_execute(psprintf("insert into public.delivered values (%d)", rows[i]), false, 0);
		SPI_finish();
		PopActiveSnapshot();
	}
	if (event == XACT_EVENT_COMMIT && nrows > 0 && rows[0] == LINGERS)
	{
		elog(LOG, "the courier lingers");
		while (access("go_on", F_OK) != 0)
			pg_usleep(10000);
	}
	if (event == XACT_EVENT_COMMIT || event == XACT_EVENT_ABORT)
		nrows = 0;
}

static void
on_subxact(SubXactEvent event, SubTransactionId mine, SubTransactionId parent, void *arg)
{
	while (event == SUBXACT_EVENT_ABORT_SUB && nrows > 0 && subxacts[nrows - 1] >= mine)
		nrows--;
}

PGDLLEXPORT void
_PG_init(void)
{
	planner_hook = plan;
	ExecutorRun_hook = run;
	RegisterXactCallback(on_xact, NULL);
	RegisterSubXactCallback(on_subxact, NULL);
}
C

my $node = QlogNode->started('main', conf => [ "shared_preload_libraries = '$courier, qlog'", 'max_prepared_transactions = 1' ]);
my %stored_in = (local => 'local', remote => 'delivered');
my $ack = q{select queue_ack(lease_id) from queue_pop('jobs')};

$node->sql(q{create table local (n int); create table remote (n int); create table delivered (n int); create sequence numbers;
	create table locked as select 1 as n; select queue_create('mail'), queue_create('jobs')});

sub rows { return $node->sql("select count(*) from $stored_in{ $_[0] }") }
sub messages { return $node->sql("select count(*) from qlog_messages where queue = '$_[0]'") }

# Empties everything, and pushes one job.
sub begin_case
{
	$node->sql(q{delete from local; delete from delivered; select queue_purge('mail'), queue_purge('jobs')});
	$node->sql(q{select queue_push('jobs', '1')});
	return;
}

# A transaction writes a row, pushes and acknowledges. The server is killed at a point of its commit. Returns "rows mail jobs".
sub crash_at
{
	my ($table, $point) = @_;

	begin_case();
	my $session = $node->stop_at($point, "begin; insert into $table values (1); select queue_push('mail', '1'); $ack; commit");
	$node->kill9_everything;
	eval { $session->finish; 1 } or note 'the session has died with its server';
	$node->start;
	return join ' ', rows($table), messages('mail'), messages('jobs');
}

# Is this transaction a joint commit?
sub is_joint
{
	my ($sql) = @_;
	my $next = 'select pg_snapshot_xmax(pg_current_snapshot())';

	# The first push of a quiet server takes an id for its heartbeat, so only an id for each push shows a joint commit.
	my $before = $node->sql($next);
	$node->sql("$sql;" x 200);
	return $node->sql($next) - $before >= 200 ? 1 : 0;
}

is($node->sql('show qlog.late_writes'), 'off', 'the setting is off by default');
my $reads_and_pushes = q{begin; select from locked; select queue_push('mail', '1'); commit};
is(is_joint($reads_and_pushes), 0, 'and a push beside a read is queue-only');
is(crash_at('remote', 'commit-event-before-append'), '1 0 1', 'a crash then keeps the row of the library alone');

$node->append_conf('postgresql.conf', 'qlog.late_writes = on');
$node->restart;
is(is_joint($reads_and_pushes), 1, 'with the setting, a transaction that has used a table is joint');
is(is_joint(q{select queue_push('mail', '1')}), 0, 'and a push alone stays queue-only');
foreach my $table ('local', 'remote')
{
	is(crash_at($table, 'after-wal-insert'), '0 0 1', "$table: a crash before the commit record keeps nothing");
	is(crash_at($table, 'commit-event-before-settle'), '1 1 0', "$table: a crash after it keeps the row, the push and the ack");
}

begin_case();
is($node->sqlstate("begin; insert into remote values (13); select queue_push('mail', '1'); $ack; commit"), 'XX000', 'the library fails at COMMIT');
is(messages('mail') . messages('jobs'), '01', 'which takes back the push and the ack');

{
	begin_case();
	my $session = IPC::Run::start([ 'psql', '-XAtq', '-d', $node->connstr('postgres'), '-c', q{insert into remote values (77); select queue_push('mail', '1')} ],
		'>', \my $output);

	$node->wait_for_log(qr/the courier lingers/);
	is($node->sql(q{select count(*) from queue_pop('mail')}), 0, 'no pop gets the message while the library is still committing');
	append_to_file($node->data_dir . '/go_on', '');
	$session->finish;
	is($node->sql(q{select count(*) from queue_pop('mail')}), 1, 'it comes afterwards');
}

# Each script must end as it does with the twin table. LEASE has been acknowledged before.
my $guard = 'set qlog.require_ack = on;';
foreach my $case (
	[ 'QL003', 0, "$guard begin; insert into TABLE values (1); commit" ],
	[ 'QL003', 0, "$guard insert into TABLE values (1)" ],
	[ 'QL003', 0, "$guard do 'begin insert into TABLE values (1); end'" ],
	[ 'QL003', 0, "$guard begin; savepoint a; insert into TABLE values (1); release a; savepoint b; rollback to b; commit" ],
	[ 'QL003', 0, 'begin; set local qlog.job_transaction = on; insert into TABLE values (1); commit' ],
	[ 'QL002', 0, 'begin; insert into TABLE values (1); select queue_ack(LEASE); commit' ],
	[ '25001', 0, q{do 'begin insert into TABLE values (1); call queue_wait(''jobs''); end'} ],
	[ undef, 1, "$guard begin; insert into TABLE values (1); $ack; commit" ],
	[ undef, 1, "$guard insert into TABLE select 1 from queue_pop('jobs', auto_ack => true)" ],
	[ undef, 1, "$guard do \$\$begin insert into TABLE values (1); perform queue_ack(lease_id) from queue_pop('jobs'); end\$\$" ],
	[ undef, 1, "insert into TABLE values (1); $guard begin; select from locked; commit" ],
	[ undef, 0, "$guard begin; insert into TABLE select 1 where false; commit" ],
	[ undef, 0, "$guard begin; savepoint a; insert into TABLE values (1); rollback to a; commit" ],
	[ undef, 0, "$guard begin; explain insert into TABLE values (1); lock TABLE; commit" ],
	[ undef, 0, "$guard begin; select from locked for update; select nextval('numbers'); commit" ],
	[ undef, 0, 'begin; insert into TABLE select 1 where false; select from TABLE; select queue_ack(LEASE); commit' ])
{
	my ($state, $rows, $script) = @$case;

	foreach my $table ('local', 'remote')
	{
		begin_case();
		my $lease = $node->sql(q{select lease_id from queue_pop('jobs')});
		$node->sql("select queue_ack($lease); select queue_push('jobs', '2')");
		my $sql = $script =~ s/TABLE/$table/gr =~ s/LEASE/$lease/r;

		is_deeply([ scalar $node->sqlstate($sql), rows($table) ], [ $state, $rows ], $sql);
	}
}

$node->sql(q{create extension qlog_jobs;
	create function sleeps(job qlog_message) returns void language plpgsql as $$
	begin
		perform job_sleep(job.lease_id, job.message_id, 'nap', '1 hour');
		execute format('insert into %I values (1)', job.payload #>> '{}');
		perform job_suspend(job.lease_id, job.message_id, 'nap');
	end $$;
	select queue_create('long', '{"retry_limit": 0}'), handler_set('long', 'sleeps')});
begin_case();
$node->sql(q{select queue_push('long', '"local"'), queue_push('long', '"remote"')});
$node->poll_sql(q{select count(*) = 2 from qlog_messages where queue = 'long' and state in ('dead', 'delayed')});
is($node->sql(q{select count(*) from qlog_dead_letters}) . rows('local') . rows('remote'), '200', 'a handler may not sleep after a write outside a step');

# The temporary file has a resource owner of its own, which PostgreSQL releases before that of the transaction.
$node->sql(q{select queue_create('spilled'); create table customers as select generate_series(1, 20000) as n});
$node->sql(q{set qlog.transaction_memory = '1MB'; select count(queue_push('spilled', to_json(repeat('x', 200) || n))) from customers});
is($node->sql(q{select ready from qlog_stat_queues where queue = 'spilled'}), 20000, 'a transaction that has spilled commits');

my (undef, undef, $error) = $node->psql('postgres', q{begin; select queue_push('mail', '1'); prepare transaction 'x'});
like($error, qr/cannot PREPARE.*HINT:  For two-phase commit, put pushes into an outbox/s, 'the error at PREPARE TRANSACTION has a hint');

# On Citus, qlog asks for two phases by a DELETE. A trigger counts these.
$node->append_conf('postgresql.conf', QlogCitusMock::setting());
$node->restart;
QlogCitusMock::install($node);
$node->sql(q{select qlog_citus_two_phase(); create sequence requests; select nextval('requests');
	create function count_request() returns trigger language plpgsql as $$ begin perform nextval('public.requests'); return null; end $$;
	create trigger counts before delete on _qlog_citus.two_phase execute function count_request();
	create role app; grant all on remote, delivered to app; select queue_grant('mail', 'app', 'push')});
is($node->sql(q{select status from qlog_check_setup() where name = 'preload_order'}), 'ok', 'Citus may come before qlog');
my $push = q{select queue_push('mail', '1')};
foreach my $case (
	[ 1, "set role app; insert into remote values (1); $push" ],
	[ 1, "$guard $ack; insert into remote values (1)" ],
	[ 0, "insert into local values (1); select from remote; $push" ],
	[ 0, 'insert into remote values (1); select count(*) from qlog_queues' ])
{
	my ($requests, $script) = @$case;

	begin_case();
	my $before = $node->sql('select last_value from requests');
	$node->sql("begin; $script; commit");
	is($node->sql("select last_value - $before from requests"), $requests, "requests for two phases: $script");
}

# Without the table, a commit that would need it is refused.
$node->sql('drop schema _qlog_citus cascade; insert into pg_dist_node values (0), (1)');
foreach my $case (
	[ '55000', "insert into remote values (1); $push" ],
	[ '55000', "$ack; insert into remote values (1)" ],
	[ undef, "insert into local values (1); select from remote; $push" ],
	[ undef, 'insert into remote values (1)' ],
	[ undef, "select qlog_citus_two_phase(false); insert into remote values (1); $push" ])
{
	my ($state, $script) = @$case;

	begin_case();
	is($node->sqlstate("begin; $script; commit"), $state, "without the setup: $script");
}

done_testing();
