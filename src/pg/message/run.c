/*
 * run.c
 *		The state of a handler's run through subtransactions (run.h).
 */
#include "pg/message/run.h"

#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "executor/executor.h"
#include "parser/parsetree.h"
#include "utils/fmgroids.h"
#include "utils/fmgrprotos.h"
#include "utils/lsyscache.h"

#include "pg/base/sqlstates.h"

#define JOBS_SEARCH_PATH "_qlog_jobs, pg_temp"	/* as the functions of qlog_jobs set it */

QlogJobsRun *qlog_jobs_run;

static ExecutorStart_hook_type previous_start;

QlogJobsRun *
qlog_jobs_run_find(FunctionCallInfo fcinfo)
{
	if (qlog_jobs_run == NULL || PG_ARGISNULL(0) || PG_ARGISNULL(1) || qlog_lease_id(PG_GETARG_DATUM(0)) != qlog_lease_of_handler ||
		!DatumGetBool(DirectFunctionCall2(uuid_eq, qlog_jobs_run->id, PG_GETARG_DATUM(1))))
		return NULL;
	if (qlog_jobs_run->now.is_rejected || qlog_jobs_run->now.is_suspended)
		ereport(ERROR,
				(errcode(QLOG_ERRCODE_REJECT),
				 errmsg("a handler's function must return after %s()", qlog_jobs_run->now.is_rejected ? "job_give_up" : "job_suspend")));
	return qlog_jobs_run;
}

QlogJobsRunState *
qlog_jobs_run_change(void)
{
	if (qlog_jobs_run->now.subxact != GetCurrentSubTransactionId())
	{
		MemoryContext caller = MemoryContextSwitchTo(qlog_jobs_run->memory);

		qlog_jobs_run->earlier = lappend(qlog_jobs_run->earlier, memcpy(palloc(sizeof(QlogJobsRunState)), &qlog_jobs_run->now, sizeof(QlogJobsRunState)));
		qlog_jobs_run->now.subxact = GetCurrentSubTransactionId();
		MemoryContextSwitchTo(caller);
	}
	return &qlog_jobs_run->now;
}

/* The ids of subtransactions grow, so each higher one lies within the one that ends. */
static void
run_on_subxact(SubXactEvent event, SubTransactionId mine, SubTransactionId parent, void *arg)
{
	(void) parent;
	(void) arg;
	while (event == SUBXACT_EVENT_ABORT_SUB && qlog_jobs_run != NULL && qlog_jobs_run->now.subxact >= mine)
	{
		qlog_jobs_run->now = *(QlogJobsRunState *) llast(qlog_jobs_run->earlier);
		qlog_jobs_run->earlier = list_delete_last(qlog_jobs_run->earlier);
	}
}

/* What a trigger writes belongs to the statement that has fired it, which may lie before the last step. */
void
qlog_jobs_run_note_write(void)
{
	if (qlog_jobs_run != NULL && !qlog_jobs_run->now.has_written && DatumGetInt32(OidFunctionCall0(F_PG_TRIGGER_DEPTH)) == 0)
		qlog_jobs_run_change()->has_written = true;
}

/* Note a statement that changes a table, unless that is temporary or the statement is one of qlog_jobs. */
static void
run_start_hook(QueryDesc *query, int flags)
{
	const PlannedStmt *plan = query->plannedstmt;

	if (qlog_jobs_run != NULL && (flags & EXEC_FLAG_EXPLAIN_ONLY) == 0 && strcmp(namespace_search_path, JOBS_SEARCH_PATH) != 0)
	{
		for (int i = 0; i < list_length(plan->resultRelations) && !qlog_jobs_run->now.has_written; i++)
			if (get_rel_persistence(rt_fetch(list_nth_int(plan->resultRelations, i), plan->rtable)->relid) != RELPERSISTENCE_TEMP)
				qlog_jobs_run_note_write();
	}
	(previous_start != NULL ? previous_start : standard_ExecutorStart) (query, flags);
}

/* Only a process that runs such a handler pays for the hooks. */
void
qlog_jobs_run_begin(QlogJobsRun *run, Datum id, const QlogLocation *loc)
{
	static bool has_hooks;

	if (!has_hooks)
	{
		RegisterSubXactCallback(run_on_subxact, NULL);
		previous_start = ExecutorStart_hook;
		ExecutorStart_hook = run_start_hook;
		has_hooks = true;
	}
	run->id = id;
	run->loc = loc;
	run->memory = CurrentMemoryContext;
	qlog_jobs_run = run;
}
