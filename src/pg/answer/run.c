/*
 * run.c
 *		The state of a handler's run through subtransactions (run.h).
 *
 * A "run" is one call of a handler's function for a single job. We track what the function asks
 * the handler to do with the job, and whether it has written anything since its last job_step(). A
 * function that suspends or gives up its job after such a write gets an error, because the write
 * would commit without an ack, and be repeated in the next run (pg/handler/call.c).
 */
#include "pg/answer/run.h"

#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/objectaccess.h"
#include "catalog/pg_class.h"
#include "catalog/pg_largeobject.h"
#include "executor/executor.h"
#include "parser/parsetree.h"
#include "tcop/utility.h"
#include "utils/fmgroids.h"
#include "utils/fmgrprotos.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

#include "pg/base/compat.h"
#include "pg/base/sqlstates.h"
#include "pg/xact/late_writes.h"

#define JOBS_SEARCH_PATH "_qlog_jobs, pg_temp"	/* as the functions of qlog_jobs set it */

QlogJobsRun *qlog_jobs_run;

/* Is a REFRESH MATERIALIZED VIEW running? To repeat one does no harm, so its own changes are no write of the job. */
static bool refreshes;

static ExecutorStart_hook_type previous_start;
static ProcessUtility_hook_type previous_utility;
static object_access_hook_type previous_access;

/*
 * Return the current run if the SQL arguments 0 and 1, a lease and a message id, name the job that
 * a handler is running in this process. Otherwise return NULL. Raises an error if the function has
 * already given up or suspended that job.
 */
QlogJobsRun *
qlog_jobs_run_find(FunctionCallInfo fcinfo)
{
	if (qlog_jobs_run == NULL || PG_ARGISNULL(0) || PG_ARGISNULL(1))
		return NULL;

	/* The function may also work on other jobs, which it has popped itself. */
	if (qlog_lease_id(PG_GETARG_DATUM(0)) != qlog_lease_of_handler)
		return NULL;
	if (!DatumGetBool(DirectFunctionCall2(uuid_eq, qlog_jobs_run->id, PG_GETARG_DATUM(1))))
		return NULL;
	if (qlog_jobs_run->now.is_rejected || qlog_jobs_run->now.is_suspended)
		ereport(ERROR,
				(errcode(QLOG_ERRCODE_REJECT),
				 errmsg("a handler's function must return after %s()", qlog_jobs_run->now.is_rejected ? "job_give_up" : "job_suspend")));
	return qlog_jobs_run;
}

/*
 * Return the running job's state for a change. The first change in a subtransaction saves a copy,
 * which run_on_subxact restores after an abort.
 */
QlogJobsRunState *
qlog_jobs_run_change(void)
{
	if (qlog_jobs_run->now.subxact != GetCurrentSubTransactionId())
	{
		MemoryContext caller = MemoryContextSwitchTo(qlog_jobs_run->memory);
		QlogJobsRunState *saved = palloc(sizeof(QlogJobsRunState));

		*saved = qlog_jobs_run->now;
		qlog_jobs_run->earlier = lappend(qlog_jobs_run->earlier, saved);
		qlog_jobs_run->now.subxact = GetCurrentSubTransactionId();
		MemoryContextSwitchTo(caller);
	}
	return &qlog_jobs_run->now;
}

/*
 * Subtransaction callback: when a subtransaction aborts, restore the running job's state from
 * before it.
 */
static void
run_on_subxact(SubXactEvent event, SubTransactionId mine, SubTransactionId parent, void *arg)
{
	(void) parent;
	(void) arg;
	if (event != SUBXACT_EVENT_ABORT_SUB || qlog_jobs_run == NULL)
		return;

	/* Undo the changes of this subtransaction and of its children, which have higher ids. */
	while (qlog_jobs_run->now.subxact >= mine)
	{
		qlog_jobs_run->now = *(QlogJobsRunState *) llast(qlog_jobs_run->earlier);
		qlog_jobs_run->earlier = list_delete_last(qlog_jobs_run->earlier);
	}
}

/*
 * Note that the running job has written something since its last step, unless this is inside a
 * trigger. What a trigger writes belongs to the statement that has fired it, which may lie before
 * the last step.
 */
void
qlog_jobs_run_note_write(void)
{
	if (qlog_jobs_run != NULL && !qlog_jobs_run->now.has_written && DatumGetInt32(OidFunctionCall0(F_PG_TRIGGER_DEPTH)) == 0)
		qlog_jobs_run_change()->has_written = true;
}

/*
 * The ExecutorStart_hook: note a job's statement that writes a table which is not temporary. The
 * statements inside the functions of qlog_jobs do not count. We know them by their search path.
 */
static void
run_start_hook(QueryDesc *query, int flags)
{
	const PlannedStmt *plan = query->plannedstmt;

	if (qlog_jobs_run != NULL && (flags & EXEC_FLAG_EXPLAIN_ONLY) == 0 && strcmp(namespace_search_path, JOBS_SEARCH_PATH) != 0)
	{
		if (qlog_late_writes_in_plan(plan))
			qlog_jobs_run_note_write();
		for (int i = -1; (i = QLOG_PLAN_NEXT_TARGET(plan, i)) >= 0 && !qlog_jobs_run->now.has_written;)
		{
			Oid			table = rt_fetch(QLOG_PLAN_TARGET(plan, i), plan->rtable)->relid;

			/* Only a concurrent refresh writes a materialized view. */
			if (get_rel_persistence(table) != RELPERSISTENCE_TEMP && get_rel_relkind(table) != RELKIND_MATVIEW)
				qlog_jobs_run_note_write();
		}
	}
	(previous_start != NULL ? previous_start : standard_ExecutorStart) (query, flags);
}

/*
 * The ProcessUtility_hook: note a job's COPY into a table that is not temporary. COPY FROM writes
 * rows without the executor. Its table is looked up afterwards, when it is locked.
 */
static void
run_utility_hook(PlannedStmt *planned, const char *text, bool read_only_tree, ProcessUtilityContext context,
				 ParamListInfo params, QueryEnvironment *environment, DestReceiver *receiver, QueryCompletion *completion)
{
	const CopyStmt *volatile copy = IsA(planned->utilityStmt, CopyStmt) ? (const CopyStmt *) planned->utilityStmt : NULL;
	volatile bool refreshed_before = refreshes;

	refreshes = refreshed_before || IsA(planned->utilityStmt, RefreshMatViewStmt);
	PG_TRY();
	{
		(previous_utility != NULL ? previous_utility : standard_ProcessUtility) (planned, text, read_only_tree, context, params, environment, receiver, completion);
	}
	PG_FINALLY();
	{
		refreshes = refreshed_before;
	}
	PG_END_TRY();
	if (qlog_jobs_run == NULL || copy == NULL || !copy->is_from)
		return;
	if (get_rel_persistence(RangeVarGetRelid(copy->relation, NoLock, false)) != RELPERSISTENCE_TEMP)
		qlog_jobs_run_note_write();
}

/*
 * Is the relation that is being created temporary? The relcache must tell, because its row in
 * pg_class is not visible yet.
 */
static bool
run_creates_temporary(Oid id)
{
	Relation	relation = RelationIdGetRelation(id);
	bool		is_temporary = relation->rd_rel->relpersistence == RELPERSISTENCE_TEMP;

	RelationClose(relation);
	return is_temporary;
}

/*
 * Does this event of the object_access_hook change a large object, or a relation that is not
 * temporary?
 */
static bool
run_access_writes(ObjectAccessType access, Oid class_id, Oid id)
{
	/*
	 * Writing to a large object has no event of its own, so we watch for the functions that do it.
	 */
	if (access == OAT_FUNCTION_EXECUTE)
		return id == F_LO_PUT || id == F_LOWRITE || id == F_LO_TRUNCATE || id == F_LO_TRUNCATE64;
	if (class_id != RelationRelationId)
		return class_id == LargeObjectRelationId;
	if (refreshes)
		return false;
	if (access == OAT_POST_CREATE)
		return !run_creates_temporary(id);
	return get_rel_persistence(id) != RELPERSISTENCE_TEMP;
}

/*
 * The object_access_hook: note a job's writes that bypass the executor. This sees TRUNCATE, CREATE
 * TABLE AS and other DDL. It is not called if IF NOT EXISTS has nothing to do.
 */
static void
run_access_hook(ObjectAccessType access, Oid class_id, Oid id, int sub_id, void *arg)
{
	if (qlog_jobs_run != NULL && run_access_writes(access, class_id, id))
		qlog_jobs_run_note_write();
	if (previous_access != NULL)
		previous_access(access, class_id, id, sub_id, arg);
}

/*
 * Begin to track a handler's job. The hooks that notice its writes are installed on first use, so
 * other processes do not pay for them.
 */
void
qlog_jobs_run_begin(QlogJobsRun *run, Datum id, const QlogLocation *loc)
{
	static bool has_hooks;

	if (!has_hooks)
	{
		RegisterSubXactCallback(run_on_subxact, NULL);
		previous_start = ExecutorStart_hook;
		ExecutorStart_hook = run_start_hook;
		previous_utility = ProcessUtility_hook;
		ProcessUtility_hook = run_utility_hook;
		previous_access = object_access_hook;
		object_access_hook = run_access_hook;
		has_hooks = true;
	}
	run->id = id;
	run->loc = loc;
	run->memory = CurrentMemoryContext;
	qlog_jobs_run = run;
}
