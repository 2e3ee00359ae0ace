/*
 * late_writes.c
 *		Noticing the rows that another library keeps (late_writes.h).
 *
 * Such a library replaces the plan of a statement by one of its own, which names no table to write, or carries out a
 * COPY itself. Either way it reports the number of rows, as PostgreSQL does. A lock would tell less: a statement that
 * finds no row holds the same lock as one that changes rows.
 */
#include "pg/xact/late_writes.h"

#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "tcop/utility.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"

#include "pg/base/citus.h"
#include "pg/base/compat.h"
#include "pg/base/settings.h"
#include "pg/base/sqlstates.h"
#include "pg/base/view_node.h"
#include "pg/xact/forwarded.h"
#include "pg/xact/seen_wal.h"
#include "pg/xact/stage.h"
#include "pg/xact/two_phase.h"

bool		qlog_has_late_writers;

static SubTransactionId rows_since; /* the subtransaction of the first rows, or invalid */
static bool has_sent_writes;	/* to another node, even if they have changed no row */
static bool has_open_writes;	/* ... and that node may still roll them back */
static int	depth;				/* running queries, procedures and DO blocks */

static ExecutorRun_hook_type previous_run;
static ProcessUtility_hook_type previous_utility;

bool
qlog_late_writes_has_rows(void)
{
	return rows_since != InvalidSubTransactionId;
}

bool
qlog_late_writes_are_possible(void)
{
	return qlog_has_late_writers && (qlog_late_writes_has_rows() || qlog_seen_holds_relation_lock());
}

/* A function that Citus calls here outside a transaction block is a whole transaction, whose rows only this node sees. */
bool
qlog_late_writes_is_part(void)
{
	return qlog_has_late_writers && (IsTransactionBlock() || qlog_forwarded_kind() == QLOG_FORWARDED_WRITE) && qlog_citus_owns_session();
}

static void
late_note_rows(void)
{
	if (!qlog_late_writes_has_rows())
		rows_since = GetCurrentSubTransactionId();
}

/* Count the tables or the functions that a statement names. The row EXCLUDED of ON CONFLICT is no table. */
static int
late_count_sources(const PlannedStmt *plan, RTEKind kind)
{
	int			n = 0;

	for (int i = 0; i < list_length(plan->rtable); i++)
	{
		const RangeTblEntry *entry = list_nth(plan->rtable, i);

		n += entry->rtekind == kind && entry->relkind != RELKIND_COMPOSITE_TYPE;
	}
	return n;
}

bool
qlog_late_writes_in_plan(const PlannedStmt *plan)
{
	if (!qlog_has_late_writers || QLOG_PLAN_HAS_TARGETS(plan))
		return false;

	/* A WITH clause that writes shows only in the lock that it needs. */
	for (int i = 0; i < list_length(plan->rtable); i++)
	{
		const RangeTblEntry *entry = list_nth(plan->rtable, i);

		if (entry->rtekind == RTE_RELATION && entry->rellockmode == RowExclusiveLock)
			return true;
	}
	return plan->commandType != CMD_SELECT;
}

/* Has a statement that a library has planned changed rows? */
static bool
late_has_changed_rows(const QueryDesc *query)
{
	const PlannedStmt *plan = query->plannedstmt;

	/* The number of rows of a SELECT says nothing about those that its WITH clause has changed. */
	if (qlog_late_writes_in_plan(plan))
		return plan->commandType == CMD_SELECT || query->estate->es_processed > 0;

	/*
	 * A custom scan of nothing calls a function on another node. In a transaction block, that
	 * function may have changed rows which commit with this transaction. Outside a block it has
	 * had a transaction of its own.
	 */
	return IsA(plan->planTree, CustomScan) && IsTransactionBlock() &&
		late_count_sources(plan, RTE_RELATION) == 0 && late_count_sources(plan, RTE_FUNCTION) == 0;
}

/* Will the client's statement commit by itself, with no ack so far? */
static bool
late_would_lack_ack(void)
{
	return !IsTransactionBlock() && qlog_stage.ndone == 0 && MyBackendType == B_BACKEND;
}

/*
 * Outside a transaction block, Citus lets the other node commit a write at once, and a refusal at our COMMIT would come
 * too late. So qlog.require_ack refuses such a statement before it runs.
 */
static void
late_require_ack_first(const PlannedStmt *plan)
{
	if (QLOG_PLAN_HAS_TARGETS(plan) || !late_would_lack_ack())
		return;

	/*
	 * Rows that come from a function here, such as queue_pop, are sent in a transaction which
	 * waits for ours.
	 */
	if (plan->commandType == CMD_INSERT && late_count_sources(plan, RTE_RELATION) == 1 && late_count_sources(plan, RTE_FUNCTION) > 0)
		return;
	ereport(ERROR,
			(errcode(QLOG_ERRCODE_NO_ACK),
			 errmsg("cannot commit changes without an acknowledgement"),
			 errdetail("\"qlog.require_ack\" is on, and outside a transaction block another node would commit the statement's rows at once."),
			 errhint("Send the statement and the ack between BEGIN and COMMIT. For other work, use SET LOCAL qlog.require_ack = off.")));
}

/*
 * The same for a SELECT whose WITH clause writes. It may have an ack of its own, so it cannot be refused in advance. If
 * no query within it has changed rows, Citus has sent it to one node as a whole, where it has committed by now.
 */
static void
late_require_ack_afterwards(void)
{
	if (!qlog_late_writes_has_rows() && late_would_lack_ack())
		ereport(ERROR,
				(errcode(QLOG_ERRCODE_NO_ACK),
				 errmsg("another node may have committed changes without an acknowledgement"),
				 errdetail("\"qlog.require_ack\" is on, but outside a transaction block that node commits a WITH clause at once."),
				 errhint("Do not repeat the statement. In future, send it and the ack between BEGIN and COMMIT.")));
}

/* Might the plan write on another node? A custom scan of no table may call a function there. */
static bool
late_may_send_writes(const PlannedStmt *plan)
{
	return qlog_late_writes_in_plan(plan) ||
		(IsA(plan->planTree, CustomScan) && !qlog_is_view_scan(plan->planTree) && late_count_sources(plan, RTE_RELATION) == 0);
}

/* The statement that asks for two phases is not the client's. */
static void
late_request_two_phases(QlogTwoPhaseMoment moment)
{
	depth++;
	PG_TRY();
	{
		qlog_two_phase_request(moment);
	}
	PG_FINALLY();
	{
		depth--;
	}
	PG_END_TRY();
}

void
qlog_late_writes_pre_commit(void)
{
	if (has_sent_writes)
		late_request_two_phases(QLOG_TWO_PHASE_AT_COMMIT);

	/* If the rows have committed already, a refusal would itself split them from the messages. */
	if (has_open_writes)
		qlog_two_phase_require();
}

/* Has Citus sent the statement that begins? AFTER triggers and the checks of foreign keys run when `depth` is 0 again. */
static bool
late_is_forwarded(void)
{
	return depth == 0 && qlog_citus_owns_session() && DatumGetInt32(OidFunctionCall0(F_PG_TRIGGER_DEPTH)) == 0;
}

static QlogForwarded
late_classify(const PlannedStmt *plan)
{
	if (plan->commandType != CMD_SELECT)
		return QLOG_FORWARDED_WRITE;
	return !plan->hasModifyingCTE && late_count_sources(plan, RTE_RELATION) > 0 ? QLOG_FORWARDED_READ : QLOG_FORWARDED_OTHER;
}

/* Take note of a statement that is about to run. */
static void
late_before_run(const PlannedStmt *plan)
{
	if (late_is_forwarded())
		qlog_forwarded_begin(late_classify(plan));
	if (plan->commandType != CMD_SELECT || plan->hasModifyingCTE)
		qlog_forwarded_note_write();
	if (depth == 0 && plan->commandType != CMD_SELECT && qlog_require_ack)
		late_require_ack_first(plan);
	if (!late_may_send_writes(plan))
		return;
	has_sent_writes = true;

	/*
	 * Outside a transaction block, the worker would commit this statement at once. There may be
	 * queue work already, such as a push among the values of an INSERT.
	 */
	if (depth == 0 && !IsTransactionBlock())
	{
		late_request_two_phases(QLOG_TWO_PHASE_BEFORE_WRITE);
		qlog_two_phase_require();
	}
	else
		has_open_writes = true;
}

/* The ExecutorRun_hook. */
static void
late_run_hook(QLOG_EXECUTOR_RUN_PARAMETERS)
{
	late_before_run(query->plannedstmt);
	depth++;
	PG_TRY();
	{
		(previous_run != NULL ? previous_run : standard_ExecutorRun) (QLOG_EXECUTOR_RUN_ARGUMENTS);
	}
	PG_FINALLY();
	{
		depth--;
	}
	PG_END_TRY();

	/*
	 * A statement that has used queues on this node was not sent to a worker as a whole, so the
	 * worker waits for our commit.
	 */
	if (has_sent_writes && late_may_send_writes(query->plannedstmt) && qlog_two_phase_has_work())
		has_open_writes = true;
	if (!late_has_changed_rows(query))
		return;
	if (depth == 0 && qlog_require_ack && query->operation == CMD_SELECT)
		late_require_ack_afterwards();
	late_note_rows();
}

/* The ProcessUtility_hook: notice the rows of a COPY, and the statements that run other statements. */
static void
late_utility_hook(PlannedStmt *planned, const char *text, bool read_only_tree, ProcessUtilityContext context,
				  ParamListInfo params, QueryEnvironment *environment, DestReceiver *receiver, QueryCompletion *completion)
{
	const Node *statement = planned->utilityStmt;
	const CopyStmt *copy = IsA(statement, CopyStmt) ? (const CopyStmt *) statement : NULL;
	bool		runs_code = IsA(statement, CallStmt) || IsA(statement, DoStmt);

	/* The table is looked up first, because the library may change the statement. */
	bool		fills_table = copy != NULL && copy->is_from &&
		get_rel_relkind(RangeVarGetRelid(copy->relation, NoLock, /* missing_ok */ true)) != RELKIND_FOREIGN_TABLE;

	if (late_is_forwarded())
		qlog_forwarded_begin(QLOG_FORWARDED_OTHER);
	if (fills_table)
		qlog_forwarded_note_write();
	depth += runs_code;
	PG_TRY();
	{
		(previous_utility != NULL ? previous_utility : standard_ProcessUtility)
			(planned, text, read_only_tree, context, params, environment, receiver, completion);
	}
	PG_FINALLY();
	{
		depth -= runs_code;
	}
	PG_END_TRY();
	if (fills_table && (completion == NULL || completion->nprocessed > 0))
		late_note_rows();
}

static void
late_on_xact(XactEvent event, void *arg)
{
	(void) arg;
	if (event == XACT_EVENT_COMMIT || event == XACT_EVENT_ABORT || event == XACT_EVENT_PREPARE)
	{
		rows_since = InvalidSubTransactionId;
		has_sent_writes = has_open_writes = false;
		qlog_forwarded_reset();
	}
}

/* The children of a subtransaction have higher ids. */
static void
late_on_subxact(SubXactEvent event, SubTransactionId mine, SubTransactionId parent, void *arg)
{
	(void) parent;
	(void) arg;
	if (event == SUBXACT_EVENT_ABORT_SUB && rows_since >= mine)
		rows_since = InvalidSubTransactionId;
}

void
qlog_late_writes_init(void)
{
	qlog_has_late_writers = qlog_late_writes || qlog_citus_is_loaded();
	if (!qlog_has_late_writers)
		return;
	qlog_two_phase_init();
	RegisterXactCallback(late_on_xact, NULL);
	RegisterSubXactCallback(late_on_subxact, NULL);
	previous_run = ExecutorRun_hook;
	ExecutorRun_hook = late_run_hook;
	previous_utility = ProcessUtility_hook;
	ProcessUtility_hook = late_utility_hook;
}
