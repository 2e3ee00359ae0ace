/*
 * call.c
 *		One call of a handler's function (call.h).
 */
#include "pg/handler/call.h"

#include "access/xact.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_type.h"
#include "commands/trigger.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
#include "utils/timeout.h"

#include "pg/base/acting.h"
#include "pg/base/jsonb_parse.h"
#include "pg/base/row.h"
#include "pg/base/sqlstates.h"
#include "pg/handler/leftovers.h"
#include "pg/jobs/tables.h"
#include "pg/message/nack.h"
#include "pg/xact/stage_finish.h"

#define CANCEL_EVERY_MS 200		/* once the time is over */
#define CANCELS_MAX		10		/* after which a background process exits */
#define RESULT_MAX		(1024 * 1024)	/* as in job_ack() */

static const QlogCall *volatile running;
static volatile sig_atomic_t cancels;	/* that the time limit has sent to the running call */
static TimeoutId timer = MAX_TIMEOUTS;

Datum
qlog_call_ids(const QlogJob *jobs, uint32 n)
{
	Datum	   *ids = palloc(n * sizeof(Datum));

	for (uint32 i = 0; i < n; i++)
		ids[i] = UUIDPGetDatum(&jobs[i].id);
	return PointerGetDatum(construct_array(ids, (int) n, UUIDOID, UUID_LEN, false, TYPALIGN_CHAR));
}

void
qlog_call_nack(const QlogCall *call, const char *reason)
{
	QcNack		nack = {.lease = call->pop->lease, .delay_us = QC_DELAY_RULE, .reason = qlog_reason(CStringGetTextDatum(reason))};

	(void) qlog_give_back(&nack, true, qlog_call_ids(call->jobs, call->njobs));
}

static char *
call_timeout_text(const QlogCall *call)
{
	return psprintf("the handler exceeded its time limit of %s", qlog_interval_text(call->prepared->timeout_ms * INT64CONST(1000)));
}

/* This runs in a signal handler. A function can catch a cancel, so the timer goes on. */
static void
call_on_timeout(void)
{
	if (++cancels > CANCELS_MAX && !running->in_session)
		ProcDiePending = true;
	else
		QueryCancelPending = true;
	InterruptPending = true;
}

/* Stop the timer, and take back a cancel of its that has not arrived. */
static void
call_end_function(void)
{
	disable_timeout(timer, false);
	if (cancels > 0)
		QueryCancelPending = false;
	qlog_lease_of_handler = 0;
	qlog_jobs_run = NULL;
}

/* The exit of a process costs no attempt. So a function that has forced it gets its nack here, before the rollback. */
static void
call_on_exit(int code, Datum arg)
{
	const QlogCall *call = running;

	(void) code;
	(void) arg;
	if (call == NULL)
		return;
	call_end_function();
	running = NULL;
	if (cancels <= CANCELS_MAX)
		return;
	while (IsSubTransaction())
		RollbackAndReleaseCurrentSubTransaction();
	ereport(LOG,
			(errmsg("ending the process of handler %s, which ignores its time limit", call->prepared->name)));
	qlog_call_nack(call, call_timeout_text(call));
}

static void
call_begin_function(QlogCall *call, TimestampTz now)
{
	if (timer == MAX_TIMEOUTS)
	{
		timer = RegisterTimeout(USER_TIMEOUT, call_on_timeout);
		if (!call->in_session)
			before_shmem_exit(call_on_exit, (Datum) 0);
	}
	running = call;
	qlog_lease_of_handler = call->pop->lease;
	if (call->prepared->takes == QLOG_TAKES_MESSAGE)
		qlog_jobs_run_begin(&call->run, UUIDPGetDatum(&call->jobs->id), &call->jobs->loc);
	enable_timeout_every(timer, TimestampTzPlusMilliseconds(now, call->prepared->timeout_ms), CANCEL_EVERY_MS);
}

/* Return the function's argument. A payload that does not fit raises an error. */
static Datum
call_argument(const QlogCall *call)
{
	QlogTakes	takes = call->prepared->takes;
	const QlogJob *job = call->jobs;
	const char *bytes = VARDATA(DatumGetPointer(job->value));
	int			len = VARSIZE(DatumGetPointer(job->value)) - VARHDRSZ;
	Jsonb	   *parsed;

	if (takes == QLOG_TAKES_MESSAGES)
	{
		Datum	   *messages = palloc(call->njobs * sizeof(Datum));

		for (uint32 i = 0; i < call->njobs; i++)
			messages[i] = job[i].value;
		return PointerGetDatum(construct_array(messages, (int) call->njobs, call->prepared->message_type->tdtypeid, -1, false, TYPALIGN_DOUBLE));
	}

	/* A payload that is not binary was checked when it was pushed. */
	if (job->binary && takes < QLOG_TAKES_BYTEA)
		(void) pg_verifymbstr(bytes, len, false);
	if (job->binary && takes < QLOG_TAKES_TEXT)
		qlog_json_check(bytes, len);
	if (takes != QLOG_TAKES_JSONB)
		return job->value;
	parsed = qlog_jsonb_parse(bytes, (size_t) len);
	return parsed != NULL ? JsonbPGetDatum(parsed) : DirectFunctionCall1(jsonb_in, CStringGetDatum(bytes));
}

static NullableDatum
call_function(const QlogCall *call)
{
	LOCAL_FCINFO(fcinfo, 1);
	PgStat_FunctionCallUsage usage;
	NullableDatum result;

	InitFunctionCallInfoData(*fcinfo, &call->prepared->function, 1,
							 call->prepared->takes == QLOG_TAKES_TEXT ? DEFAULT_COLLATION_OID : InvalidOid, NULL, NULL);
	fcinfo->args[0] = (NullableDatum) {call_argument(call), false};
	pgstat_init_function_usage(fcinfo, &usage);
	result.value = FunctionCallInvoke(fcinfo);
	result.isnull = fcinfo->isnull;
	pgstat_end_function_usage(&usage, true);
	return result;
}

/* Collect the arrays for job_ack_batch(), with an element for each job that has an outcome. Returns false if there is none. */
static bool
call_collect_outcomes(const QlogCall *call, NullableDatum result, TimestampTz started_at, NullableDatum *arrays)
{
	static const Oid types[] = {UUIDOID, TEXTOID, INT4OID, TEXTOID, FLOAT8OID};
	ArrayBuildState *columns[lengthof(types)] = {NULL};
	FmgrInfo   *to_json = &call->prepared->to_json;
	bool		has_results = !result.isnull && OidIsValid(to_json->fn_oid);
	Datum	   *results = &result.value;
	bool	   *nulls = &result.isnull;
	int			nresults = 1;

	for (uint32 i = 0; i < call->njobs; i++)
	{
		const QlogJob *job = &call->jobs[i];
		Datum		values[lengthof(types)] = {UUIDPGetDatum(&job->id), 0, Int32GetDatum(job->attempt), job->partition};
		bool		has_result;

		if (!job->has_outcome)
			continue;
		if (has_results && call->prepared->takes == QLOG_TAKES_MESSAGES && columns[0] == NULL)
		{
			ArrayType  *array = DatumGetArrayTypeP(result.value);
			int16		len;
			bool		by_value;
			char		align;

			get_typlenbyvalalign(ARR_ELEMTYPE(array), &len, &by_value, &align);
			deconstruct_array(array, ARR_ELEMTYPE(array), len, by_value, align, &results, &nulls, &nresults);
		}
		if (has_results && (uint32) nresults != call->njobs)
			ereport(ERROR,
					(errcode(QLOG_ERRCODE_REJECT),
					 errmsg("the handler must return a result for each of its %u messages, not %d", call->njobs, nresults)));
		has_result = has_results && !nulls[i];
		if (has_result)
			values[1] = FunctionCall1(to_json, results[i]);
		if (has_result && VARSIZE_ANY_EXHDR(DatumGetPointer(values[1])) > RESULT_MAX)
			ereport(ERROR,
					(errcode(QLOG_ERRCODE_REJECT),
					 errmsg("the result has more than %d bytes", RESULT_MAX)));
		values[4] = Float8GetDatum((double) (GetCurrentTimestamp() - started_at) / USECS_PER_SEC);
		for (size_t k = 0; k < lengthof(types); k++)
			columns[k] = accumArrayResult(columns[k], values[k], k == 1 && !has_result, types[k], CurrentMemoryContext);
	}
	for (size_t k = 0; columns[0] != NULL && k < lengthof(types); k++)
		arrays[k] = (NullableDatum) {makeArrayResult(columns[k], CurrentMemoryContext), false};
	return columns[0] != NULL;
}

/* Call job_ack_batch() strictly. Its arrays are in place. */
static void
call_store_outcomes(const QlogCall *call, FunctionCallInfo ack)
{
	const Pop  *pop = call->pop;

	InitFunctionCallInfoData(*ack, &call->prepared->job_ack_batch, 10, DEFAULT_COLLATION_OID, NULL, NULL);
	ack->args[0] = (NullableDatum) {qlog_text_datum(pop->name.text, pop->name.len), false};
	ack->args[1] = (NullableDatum) {Int64GetDatum((int64) pop->lease), false};
	ack->args[7] = (NullableDatum) {qlog_text_datum(pop->group.text, pop->group.len), false};
	ack->args[8] = call->prepared->outcomes;
	ack->args[9] = (NullableDatum) {BoolGetDatum(true), false};
	(void) FunctionCallInvoke(ack);
	AfterTriggerFireDeferred();
}

/* Let qlog_jobs end the run of a long job: by a reject, a suspend, or an ack after which its records go. */
static void
call_end_run(const QlogCall *call, const char *ending)
{
	static const Oid types[] = {INT8OID, UUIDOID, TEXTOID, TEXTOID};
	const NullableDatum args[] = {{Int64GetDatum((int64) call->pop->lease), false}, {call->run.id, false},
		{CStringGetTextDatum(ending), false}, {CStringGetTextDatum(call->run.text), false}};

	(void) qlog_jobs_call("end_run", lengthof(types), types, args);
}

void
qlog_call_suspend(const QlogCall *call)
{
	PushActiveSnapshot(GetTransactionSnapshot());
	call_end_run(call, "suspend");
	PopActiveSnapshot();
}

/* The ack would silently undo the reschedule of a job's own message. */
static void
call_refuse_reschedule(const QlogCall *call)
{
	for (const QlogJob *job = call->jobs; qlog_stage_finishes() > 0 && job < call->jobs + call->njobs; job++)
	{
		const QlogFinish *request = qlog_stage_find_finish(call->pop->queue->id, job->id.data, job->loc.partition, job->loc.position,
														   call->pop->group_id);

		if (request != NULL && request->due != QLOG_DELETE)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_IN_USE),
					 errmsg("a handler cannot reschedule its own message"),
					 errhint("Push a new message with a delay instead.")));
	}
}

/* What a run writes after its last step would commit without an ack, and again in each later run. */
static void
call_refuse_writes_outside_steps(const QlogJobsRunState *run)
{
	if (run->has_written && (run->is_rejected || run->is_suspended))
		ereport(ERROR,
				(errcode(QLOG_ERRCODE_REJECT),
				 errmsg("a handler's function that calls %s() must not write outside a step", run->is_rejected ? "job_give_up" : "job_suspend"),
				 errhint("Call job_step() after the write, and skip both if job_records() has that step.")));
}

/* Could RESET ROLE or SET ROLE give the function more than its owner has? A background process has connected as the owner. */
static bool
call_has_stronger_session(const QlogCall *call)
{
	Oid			owner = call->prepared->owner;

	return call->in_session && (GetSessionUserId() != owner || GetAuthenticatedUserId() != owner) && !superuser_arg(owner);
}

/* Do all that belongs into the subtransaction. */
static void
call_in_subtransaction(QlogCall *call)
{
	LOCAL_FCINFO(ack, 10);
	TimestampTz started_at = GetCurrentTimestamp();
	int			settings = NewGUCNestLevel();
	QlogActing	caller;
	bool		has_outcomes;
	int			level;

	/* As in a SECURITY DEFINER function, the role is then fixed. */
	GetUserIdAndSecContext(&caller.role, &caller.context);
	if (call_has_stronger_session(call))
		(void) qlog_act_as(caller.role);
	PushActiveSnapshot(GetTransactionSnapshot());
	call_begin_function(call, started_at);
	has_outcomes = call_collect_outcomes(call, call_function(call), started_at, ack->args + 2);

	/* At COMMIT, a deferred constraint would fail the whole batch. */
	AfterTriggerFireDeferred();
	call_refuse_reschedule(call);
	call_refuse_writes_outside_steps(&call->run.now);
	qlog_leftovers_drop();
	call_end_function();
	if (cancels > 0)
		ereport(ERROR,
				(errcode(ERRCODE_QUERY_CANCELED),
				 errmsg_internal("%s", call_timeout_text(call))));
	level = synchronous_commit;
	AtEOXact_GUC(false, settings);
	if (call->run.now.is_rejected)
		call_end_run(call, "reject");
	else if (!call->run.now.is_suspended)
	{
		if (has_outcomes)
			call_store_outcomes(call, ack);
		else if (call->run.is_long)
			call_end_run(call, "ack");
		if (call->run.is_long)
			call_end_run(call, call->run.now.keeps_steps ? "keep" : "forget");
	}
	PopActiveSnapshot();
	qlog_stop_acting(caller);
	call->synchronous_commit = Max(call->synchronous_commit, level);
}

ErrorData *
qlog_call(QlogCall *call)
{
	MemoryContext context = CurrentMemoryContext;
	ResourceOwner resources = CurrentResourceOwner;
	ErrorData  *volatile error = NULL;

	cancels = 0;
	memset(&call->run, 0, offsetof(QlogJobsRun, text) + 1);
	BeginInternalSubTransaction(NULL);
	MemoryContextSwitchTo(context);
	PG_TRY();
	{
		call_in_subtransaction(call);
		ReleaseCurrentSubTransaction();
	}
	PG_CATCH();
	{
		if (running != NULL)
			call_end_function();
		MemoryContextSwitchTo(context);
		error = CopyErrorData();
		FlushErrorState();
		RollbackAndReleaseCurrentSubTransaction();
	}
	PG_END_TRY();
	running = NULL;
	MemoryContextSwitchTo(context);
	CurrentResourceOwner = resources;
	qlog_leftovers_forget(call->in_session, call->keeps_locks);
	if (error == NULL)
		return NULL;
	if (cancels > 0)
	{
		error->sqlerrcode = ERRCODE_QUERY_CANCELED;
		error->message = call_timeout_text(call);
	}
	else if (error->sqlerrcode == ERRCODE_QUERY_CANCELED && call->in_session)
		ReThrowError(error);
	return error;
}
