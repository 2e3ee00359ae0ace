/*
 * call.c
 *		One call of a handler's function (call.h).
 *
 * A job is one leased message, and a call runs the function for one job or for a whole batch. The
 * call runs in a subtransaction. A timer cancels it when its time limit is over, and so does a
 * backend that deletes its message. If the function catches the cancels and goes on, a background
 * process is terminated. A nack returns a job to its queue as failed, which costs an attempt.
 *
 * The extension qlog_jobs adds two things. It can store a job's result, which is called its
 * outcome. And a "long job" records its steps there, and may ask to be suspended or rejected.
 */
#include "pg/handler/call.h"

#include <signal.h>

#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_type.h"
#include "commands/trigger.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/timeout.h"

#include "pg/base/acting.h"
#include "pg/base/jsonb_parse.h"
#include "pg/base/row.h"
#include "pg/base/sqlstates.h"
#include "pg/catalog/jobs_version.h"
#include "pg/handler/leftovers.h"
#include "pg/handler/missing_jobs.h"
#include "pg/handler/search_path.h"
#include "pg/jobs/tables.h"
#include "pg/answer/nack.h"
#include "pg/shared/calls.h"
#include "pg/shared/registry.h"
#include "pg/xact/stage_finish.h"

#include "core/delivery/lease.h"

#define CANCEL_EVERY_MS 200		/* once the time is over, or the message is deleted */
#define CANCELS_MAX		10		/* after which a background process exits */
#define CANCELS_AFTER_DELETE 2	/* the same after a delete, which frees the job's locks within a
								 * second */
#define RESULT_MAX		(1024 * 1024)	/* as in job_ack() */

/* PostgreSQL defines this code from version 17 on. */
#define TRANSACTION_TIMEOUT_CODE MAKE_SQLSTATE('2', '5', 'P', '0', '4')

/* The arguments of job_ack_batch(). Those from ACK_MESSAGE_IDS to ACK_ELAPSED are arrays. */
enum
{
	ACK_QUEUE,
	ACK_LEASE_ID,
	ACK_MESSAGE_IDS,
	ACK_RESULTS,
	ACK_ATTEMPTS,
	ACK_PARTITIONS,
	ACK_ELAPSED,
	ACK_CONSUMER_GROUP,
	ACK_KEEP,
	ACK_STRICT,
	ACK_NARGS
};

static QlogCall *volatile running;	/* the call in progress, or NULL */
static volatile sig_atomic_t cancels;	/* that the timer has sent to the running call */
static TimeoutId timer = MAX_TIMEOUTS;
static bool repeats_stop;		/* the timer follows up the cancel of a delete */
static int	last_sqlstate;		/* that was reported during the running call */
static const char *exit_reason;

/* Return the message ids of n jobs as a uuid[]. */
Datum
qlog_call_ids(const QlogJob *jobs, uint32 n)
{
	Datum	   *ids = palloc(n * sizeof(Datum));

	for (uint32 i = 0; i < n; i++)
		ids[i] = UUIDPGetDatum(&jobs[i].id);
	return PointerGetDatum(construct_array(ids, (int) n, UUIDOID, UUID_LEN, false, TYPALIGN_CHAR));
}

/*
 * Return the jobs of a call to their queue as failed, with `reason` as the error's text. They are
 * retried after the queue's usual delay.
 */
void
qlog_call_nack(const QlogCall *call, const char *reason)
{
	QcNack		nack = {.lease = call->pop->lease, .delay_us = QC_DELAY_RULE, .reason = qlog_reason(CStringGetTextDatum(reason))};

	(void) qlog_give_back(&nack, true, qlog_call_ids(call->jobs, call->njobs));
}

/* Return the error text for a call that has exceeded the handler's time limit. */
static char *
call_timeout_text(const QlogCall *call)
{
	return psprintf("the handler exceeded its time limit of %s", qlog_interval_text(call->prepared->timeout_ms * INT64CONST(1000)));
}

/* Name the message of a call, or the first of several. */
static char *
call_name_messages(const QlogCall *call)
{
	const char *id = DatumGetCString(DirectFunctionCall1(uuid_out, UUIDPGetDatum(&call->jobs->id)));

	if (call->njobs == 1)
		return psprintf("message %s", id);
	return psprintf("message %s and %u more", id, call->njobs - 1);
}

/* Name the messages of a call and their queue, for a line in the server log. */
static char *
call_name_job(const QlogCall *call)
{
	return psprintf("%s of queue \"%.*s\"", call_name_messages(call), (int) call->pop->name.len, call->pop->name.text);
}

/*
 * Report the error of a call as a WARNING. In a background process, the text also names the
 * message and its queue.
 */
void
qlog_call_warn(const QlogCall *call, ErrorData *error)
{
	ErrorContextCallback *callbacks = error_context_stack;
	ErrorData	warning = *error;

	warning.elevel = WARNING;
	if (call->jobs != NULL && !call->in_session)
		warning.message = psprintf("%s failed: %s", call_name_job(call), error->message != NULL ? error->message : "");

	/* The error has its context already. */
	error_context_stack = NULL;
	ThrowErrorData(&warning);
	error_context_stack = callbacks;
}

/*
 * Cancel the running call when its timer fires. This runs in a signal handler. A function can
 * catch a cancel, so the timer goes on. As for statement_timeout, a real signal is sent, because
 * the programs that the function has started and some languages notice nothing else.
 */
static void
call_on_timeout(void)
{
	bool		message_was_deleted = qlog_calls_is_stopped();
	int			max_cancels = message_was_deleted ? CANCELS_AFTER_DELETE : CANCELS_MAX;
	int			signo = SIGINT;

	/* A background process that has ignored too many cancels is terminated. */
	cancels++;
	if (cancels > max_cancels && !running->in_session)
		signo = SIGTERM;

	/* Signal our process group, and ourselves too in case we do not lead one. */
	(void) kill(-MyProcPid, signo);
	(void) kill(MyProcPid, signo);
}

/*
 * The error context callback of a call: name its messages, and remember the SQLSTATE. If a delete
 * has cancelled the call, also start the timer that repeats the cancel, because the function may
 * catch this error.
 */
static void
call_error_context(void *arg)
{
	last_sqlstate = geterrcode();
	errcontext("%s", call_name_messages(arg));
	if (running != NULL && !repeats_stop && qlog_calls_is_stopped())
	{
		repeats_stop = true;
		enable_timeout_every(timer, TimestampTzPlusMilliseconds(GetCurrentTimestamp(), CANCEL_EVERY_MS), CANCEL_EVERY_MS);
	}
}

/*
 * Clean up after the handler's function has returned or failed, undoing call_begin_function().
 * call->is_stopped is set if a delete of the message has cancelled the call.
 */
static void
call_end_function(QlogCall *call)
{
	disable_timeout(timer, false);
	call->is_stopped |= qlog_calls_end();

	/* A cancel from the timer or from a delete must not hit the code that runs next. */
	if (cancels > 0 || call->is_stopped)
		QueryCancelPending = false;
	qlog_lease_of_handler = 0;
	qlog_jobs_run = NULL;
}

/* Log that a call was cancelled because its message was deleted. */
static void
call_log_stop(const QlogCall *call)
{
	ereport(LOG,
			(errmsg("stopped the handler's function for %s, because of a delete", call_name_job(call))));
}

/*
 * The before_shmem_exit callback: nack the running call's jobs if the process exits because they
 * took too long. The rollback alone would cost them no attempt, so they would run again forever.
 */
static void
call_on_exit(int code, Datum arg)
{
	QlogCall   *call = running;
	bool		outlasts_transaction;
	const char *reason;

	(void) code;
	(void) arg;
	if (call == NULL)
		return;
	call_end_function(call);
	running = NULL;

	/* If the message was deleted, there is nothing to nack. */
	if (call->is_stopped)
	{
		if (cancels > CANCELS_AFTER_DELETE)
			exit_reason = "the handler went on after its message was deleted";
		call_log_stop(call);
		return;
	}

	/*
	 * Blame the jobs only if the function has ignored the cancels of its time limit, or if a
	 * single job has exceeded transaction_timeout. If the transaction had other jobs, those may
	 * have used up its time, and the rollback lets each be retried alone.
	 */
	outlasts_transaction = last_sqlstate == TRANSACTION_TIMEOUT_CODE && call->ncalls == 1 && call->njobs == 1;
	if (!outlasts_transaction && cancels <= CANCELS_MAX)
		return;

	/* Undo the call, and record its failure. A nack survives the rollback that follows. */
	while (IsSubTransaction())
		RollbackAndReleaseCurrentSubTransaction();
	reason = outlasts_transaction ? "the handler exceeded transaction_timeout" : call_timeout_text(call);
	ereport(LOG,
			(errmsg("ending the process of handler %s, and %s failed: %s", call->prepared->name, call_name_job(call), reason)));
	qlog_call_nack(call, reason);
	qlog_registry_count(call->pop->queue->id, call->pop->group, 0, call->njobs, reason);
	exit_reason = MemoryContextStrdup(TopMemoryContext, reason);
}

/* Return why a call has forced this process to exit, or NULL if none has. */
const char *
qlog_call_exit_reason(void)
{
	return exit_reason;
}

/*
 * Register the timer and the exit callback of calls, unless this process has done so already.
 *
 * call_on_exit() must run before anything rolls the transaction back. Once a session has a
 * temporary schema, PostgreSQL adds an exit callback that does roll back, and callbacks run in
 * reverse order. So ours is registered a second time when that schema has appeared.
 */
static void
call_watch_exit(void)
{
	static bool follows_temporary;
	Oid			schema;
	Oid			toast_schema;

	if (timer == MAX_TIMEOUTS)
	{
		timer = RegisterTimeout(USER_TIMEOUT, call_on_timeout);
		before_shmem_exit(call_on_exit, (Datum) 0);
	}
	GetTempNamespaceState(&schema, &toast_schema);
	if (OidIsValid(schema) && !follows_temporary)
	{
		follows_temporary = true;
		before_shmem_exit(call_on_exit, (Datum) 0);
	}
}

/*
 * Does the lease still have all messages of the call? It does not if one of them has been deleted,
 * or the queue dropped. Takes the state lock in shared mode.
 */
static bool
call_has_messages(const QlogCall *call)
{
	const QcQueue *queue;
	const QcLease *lease;
	bool		has_all;

	qlog_lock_state_shared();
	lease = qc_lease_by_id(qlog_state, call->pop->lease);
	queue = qc_queue_by_id(qlog_state, call->pop->queue->id);
	has_all = lease != NULL && queue != NULL && queue->state != QC_QUEUE_DEAD;
	for (const QlogJob *job = call->jobs; has_all && job < call->jobs + call->njobs; job++)
	{
		const QcPartition *partition = qc_resident_by_id(qlog_state, job->loc.partition);

		has_all = partition != NULL && qc_lease_flight(qlog_state, lease, partition, job->loc.position) != NULL;
	}
	qlog_unlock_state();
	return has_all;
}

/*
 * Raise a cancel error if the call's message was deleted or its time limit has passed. The call
 * must be rolled back even if the function has caught the cancel, or has not noticed it.
 */
static void
call_check_interrupted(const QlogCall *call)
{
	if (call->is_stopped || cancels > 0)
		ereport(ERROR,
				(errcode(ERRCODE_QUERY_CANCELED),
				 errmsg("canceling the call of the handler")));
}

/*
 * Get ready to run the handler's function: make the call known to the exit callback, to qlog_jobs
 * and to other backends, and start the timer for its time limit, which counts from `now`. Raises
 * an error if the message has been deleted already.
 */
static void
call_begin_function(QlogCall *call, TimestampTz now)
{
	uint64		partition = call->njobs == 1 ? call->jobs->loc.partition : QLOG_WHOLE_LEASE;
	QlogLeased	message = {call->pop->lease, partition, call->jobs->loc.position, call->pop->queue->id};

	if (call->ncalls++ == 0)
		call_watch_exit();
	running = call;

	/*
	 * Keep the function from answering its own lease. If it takes a single qlog_message, it can
	 * ask qlog_jobs for an answer instead, which is recorded in call->run.
	 */
	qlog_lease_of_handler = call->pop->lease;
	if (call->prepared->takes == QLOG_TAKES_MESSAGE)
		qlog_jobs_run_begin(&call->run, UUIDPGetDatum(&call->jobs->id), &call->jobs->loc);

	/*
	 * Show the call in shared memory, so that a backend that deletes the message cancels the call.
	 * An earlier delete could not do that, so look for one if there may have been any.
	 */
	if (qlog_calls_begin(message) && !call_has_messages(call))
		call->is_stopped = true;
	call_check_interrupted(call);
	enable_timeout_every(timer, TimestampTzPlusMilliseconds(now, call->prepared->timeout_ms), CANCEL_EVERY_MS);
}

/*
 * Should the transaction commit instead of making another call? That is so once it has used a
 * quarter of transaction_timeout. The setting is read by its name, because it exists only from
 * PostgreSQL 17 on.
 */
bool
qlog_call_is_late(void)
{
	const char *setting = GetConfigOption("transaction_timeout", true, false);
	int			timeout_ms = setting == NULL ? 0 : pg_strtoint32(setting);

	return timeout_ms > 0 && TimestampDifferenceExceeds(GetCurrentTransactionStartTimestamp(), GetCurrentTimestamp(), timeout_ms / 4);
}

/*
 * Return the argument for the handler's function, in the type that the function takes. Raises an
 * error if a binary payload is not valid as that type.
 */
static Datum
call_argument(const QlogCall *call)
{
	QlogTakes	takes = call->prepared->takes;
	const QlogJob *job = call->jobs;
	const char *bytes = VARDATA(DatumGetPointer(job->value));
	int			len = VARSIZE(DatumGetPointer(job->value)) - VARHDRSZ;
	bool		takes_json = takes == QLOG_TAKES_JSON || takes == QLOG_TAKES_JSONB;
	Jsonb	   *parsed;

	if (takes == QLOG_TAKES_MESSAGES)
	{
		Datum	   *messages = palloc(call->njobs * sizeof(Datum));

		for (uint32 i = 0; i < call->njobs; i++)
			messages[i] = job[i].value;
		return PointerGetDatum(construct_array(messages, (int) call->njobs, call->prepared->message_type->tdtypeid, -1, false, TYPALIGN_DOUBLE));
	}

	/* A payload that is not binary was checked when it was pushed. */
	if (job->binary && (takes_json || takes == QLOG_TAKES_TEXT))
		(void) pg_verifymbstr(bytes, len, false);
	if (job->binary && takes_json)
		qlog_json_check(bytes, len);

	/* Only jsonb needs a conversion. Our own parser returns NULL if it cannot handle the text. */
	if (takes != QLOG_TAKES_JSONB)
		return job->value;
	parsed = qlog_jsonb_parse(bytes, (size_t) len);
	return parsed != NULL ? JsonbPGetDatum(parsed) : DirectFunctionCall1(jsonb_in, CStringGetDatum(bytes));
}

/* Call the handler's function with the call's payload or messages, and return its result. */
static NullableDatum
call_function(const QlogCall *call)
{
	LOCAL_FCINFO(fcinfo, 1);
	PgStat_FunctionCallUsage usage;
	NullableDatum result;
	int			nargs = call->prepared->takes == QLOG_TAKES_NOTHING ? 0 : 1;
	Oid			collation = call->prepared->takes == QLOG_TAKES_TEXT ? DEFAULT_COLLATION_OID : InvalidOid;

	InitFunctionCallInfoData(*fcinfo, &call->prepared->function, nargs, collation, NULL, NULL);
	fcinfo->args[0] = (NullableDatum) {call_argument(call), false};
	pgstat_init_function_usage(fcinfo, &usage);
	result.value = FunctionCallInvoke(fcinfo);
	result.isnull = fcinfo->isnull;
	pgstat_end_function_usage(&usage, true);
	return result;
}

/* Split the array that the function of a whole batch has returned into one result for each job. */
static void
call_split_results(const QlogCall *call, Datum result, Datum **results, bool **nulls)
{
	ArrayType  *array = DatumGetArrayTypeP(result);
	int16		len;
	bool		by_value;
	char		align;
	int			nresults;

	get_typlenbyvalalign(ARR_ELEMTYPE(array), &len, &by_value, &align);
	deconstruct_array(array, ARR_ELEMTYPE(array), len, by_value, align, results, nulls, &nresults);
	if ((uint32) nresults != call->njobs)
		ereport(ERROR,
				(errcode(QLOG_ERRCODE_REJECT),
				 errmsg("the handler must return a result for each of its %u messages, not %d", call->njobs, nresults)));
}

/* Convert the result of one job to JSON, and check its size. */
static Datum
call_result_as_json(const QlogCall *call, Datum result)
{
	Datum		json = FunctionCall1(&call->prepared->to_json, result);

	if (VARSIZE_ANY_EXHDR(DatumGetPointer(json)) > RESULT_MAX)
		ereport(ERROR,
				(errcode(QLOG_ERRCODE_REJECT),
				 errmsg("the result has more than %d bytes", RESULT_MAX)));
	return json;
}

/*
 * Turn the function's result into the five array arguments of job_ack_batch(), and store them in
 * arrays[0] to arrays[4]: message ids, results as JSON, attempts, partitions, and seconds since
 * `started_at`. Each array has an element for every job whose outcome is to be stored. Returns
 * false, and leaves `arrays` alone, if there is no such job.
 */
static bool
call_collect_outcomes(const QlogCall *call, NullableDatum result, TimestampTz started_at, NullableDatum *arrays)
{
	static const Oid types[] = {UUIDOID, TEXTOID, INT4OID, TEXTOID, FLOAT8OID};
	ArrayBuildState *columns[lengthof(types)] = {NULL};
	bool		has_results = !result.isnull && OidIsValid(call->prepared->to_json.fn_oid);
	bool		has_outcomes = false;
	Datum	   *results = &result.value;
	bool	   *nulls = &result.isnull;

	for (uint32 i = 0; i < call->njobs; i++)
		has_outcomes |= call->jobs[i].has_outcome;
	if (!has_outcomes)
		return false;

	/* A function that takes an array of messages returns an array with a result for each. */
	if (call->prepared->takes != QLOG_TAKES_MESSAGES)
		Assert(call->njobs == 1);
	else if (has_results)
		call_split_results(call, result.value, &results, &nulls);

	/* Form each job's five values, and append one to each array. */
	for (uint32 i = 0; i < call->njobs; i++)
	{
		const QlogJob *job = &call->jobs[i];
		bool		has_result = has_results && !nulls[i];
		QlogRow		row = {0};

		if (!job->has_outcome)
			continue;
		qlog_row_add(&row, UUIDPGetDatum(&job->id));
		qlog_row_add_if(&row, has_result, has_result ? call_result_as_json(call, results[i]) : (Datum) 0);
		qlog_row_add(&row, Int32GetDatum(job->attempt));
		qlog_row_add(&row, job->partition);
		qlog_row_add(&row, Float8GetDatum((double) (GetCurrentTimestamp() - started_at) / USECS_PER_SEC));
		for (size_t k = 0; k < lengthof(types); k++)
			columns[k] = accumArrayResult(columns[k], row.values[k], row.nulls[k], types[k], CurrentMemoryContext);
	}
	for (size_t k = 0; k < lengthof(types); k++)
		arrays[k] = (NullableDatum) {makeArrayResult(columns[k], CurrentMemoryContext), false};
	return true;
}

/*
 * Acknowledge the call's jobs that have an outcome, and store their results, by calling
 * job_ack_batch() of qlog_jobs. call_collect_outcomes() has already filled in the array arguments
 * of `ack`.
 */
static void
call_store_outcomes(const QlogCall *call, FunctionCallInfo ack)
{
	const Pop  *pop = call->pop;

	/* This call passes no hook. A plain ack in its place would lose a member of a flow. */
	qlog_jobs_refuse_outdated();
	InitFunctionCallInfoData(*ack, &call->prepared->job_ack_batch, ACK_NARGS, DEFAULT_COLLATION_OID, NULL, NULL);
	ack->args[ACK_QUEUE] = (NullableDatum) {qlog_text_datum(pop->name.text, pop->name.len), false};
	ack->args[ACK_LEASE_ID] = (NullableDatum) {Int64GetDatum((int64) pop->lease), false};
	ack->args[ACK_CONSUMER_GROUP] = (NullableDatum) {qlog_text_datum(pop->group.text, pop->group.len), false};
	ack->args[ACK_KEEP] = call->prepared->outcomes;
	ack->args[ACK_STRICT] = (NullableDatum) {BoolGetDatum(true), false};
	(void) FunctionCallInvoke(ack);
}

/*
 * Let qlog_jobs finish a long job's run, by calling _qlog_jobs.end_run(). `ending` is "ack",
 * "reject" or "suspend" to answer the job's message. After an ack, it is "keep" or "forget" to say
 * what becomes of the job's recorded steps.
 */
static void
call_end_run(const QlogCall *call, const char *ending)
{
	static const Oid types[] = {INT8OID, UUIDOID, TEXTOID, TEXTOID};
	const NullableDatum args[] = {{Int64GetDatum((int64) call->pop->lease), false}, {call->run.id, false},
		{CStringGetTextDatum(ending), false}, {CStringGetTextDatum(call->run.text), false}};

	(void) qlog_jobs_call("end_run", lengthof(types), types, args);
}

/*
 * Suspend the job whose function has called job_suspend(). This runs in a new transaction, after
 * that of the call has committed.
 */
void
qlog_call_suspend(const QlogCall *call)
{
	PushActiveSnapshot(GetTransactionSnapshot());
	call_end_run(call, "suspend");
	PopActiveSnapshot();
}

/*
 * Raise an error if the function has rescheduled one of its own messages, because the ack would
 * silently undo that.
 */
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
		if (request != NULL && request->dies)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_IN_USE),
					 errmsg("a handler cannot make a dead letter of its own message with an UPDATE"),
					 errhint("Raise SQLSTATE QL005 instead.")));
	}
}

/*
 * Raise an error if a job that suspends or gives up has written anything after its last step. That
 * write would commit without an ack, and be repeated in each later run.
 */
static void
call_refuse_writes_outside_steps(const QlogJobsRunState *run)
{
	if (run->has_written && (run->is_rejected || run->is_suspended))
		ereport(ERROR,
				(errcode(QLOG_ERRCODE_REJECT),
				 errmsg("a handler's function that calls %s() must not write outside a step", run->is_rejected ? "job_give_up" : "job_suspend"),
				 errhint("Call job_step() after the write, and skip both if job_records() has that step.")));
}

/*
 * Could the function gain more privileges than the handler's owner has, by RESET ROLE or SET ROLE?
 * That is possible only in handler_run(), if the client has connected as another role and the
 * owner is no superuser. A background process has connected as the owner.
 */
static bool
call_has_stronger_session(const QlogCall *call)
{
	Oid			owner = call->prepared->owner;

	if (!call->in_session)
		return false;
	if (GetSessionUserId() == owner && GetAuthenticatedUserId() == owner)
		return false;
	return !superuser_arg(owner);
}

/*
 * The body of qlog_call's subtransaction: run the function and its deferred triggers, undo its
 * changes to the session, and store its outcome.
 */
static void
call_in_subtransaction(QlogCall *call)
{
	LOCAL_FCINFO(ack, ACK_NARGS);
	TimestampTz started_at = GetCurrentTimestamp();
	int			guc_nest_level = NewGUCNestLevel();
	QlogActing	caller;
	NullableDatum result;
	bool		has_outcomes;
	int			commit_level;

	/*
	 * If the function could return to a stronger role, forbid changes of the role, as in a
	 * SECURITY DEFINER function.
	 */
	GetUserIdAndSecContext(&caller.role, &caller.context);
	if (call_has_stronger_session(call))
		(void) qlog_act_as(caller.role);

	/* Run the function, and convert its result if that is to be stored. */
	PushActiveSnapshot(GetTransactionSnapshot());
	call_begin_function(call, started_at);
	result = call_function(call);
	has_outcomes = call_collect_outcomes(call, result, started_at, &ack->args[ACK_MESSAGE_IDS]);

	/*
	 * Fire the deferred triggers now. At COMMIT they would run without the job's time limit and
	 * fixed role, and their errors would fail the whole batch. SET CONSTRAINTS ALL IMMEDIATE would
	 * fire them too, but would change the modes for the next job.
	 */
	AfterTriggerFireDeferred();

	/* Check what the job has done, drop its cursors and temporary objects, and stop the timer. */
	call_refuse_reschedule(call);
	call_refuse_writes_outside_steps(&call->run.now);
	qlog_leftovers_drop();
	call_end_function(call);
	call_check_interrupted(call);

	/* Undo the job's settings, but remember how durable it wants its commit to be. */
	commit_level = synchronous_commit;
	AtEOXact_GUC(false, guc_nest_level);

	/*
	 * Let qlog_jobs answer a long job, or one with an outcome. The caller acknowledges the other
	 * jobs. A job that is to be suspended gets no answer until the transaction has committed.
	 */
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

	/*
	 * The answer may have queued triggers too. None may be left for the next call, because firing
	 * discards the events, and the rollback of that call could not bring them back.
	 */
	AfterTriggerFireDeferred();
	PopActiveSnapshot();
	qlog_stop_acting(caller);
	call->synchronous_commit = Max(call->synchronous_commit, commit_level);
}

/*
 * Call the handler's function for call->jobs in a subtransaction. Returns NULL on success, or the
 * error after which the subtransaction was rolled back. A cancel by the client of handler_run() is
 * raised instead of returned.
 */
ErrorData *
qlog_call(QlogCall *call)
{
	MemoryContext context = CurrentMemoryContext;
	ResourceOwner resources = CurrentResourceOwner;
	ErrorContextCallback callback = {.previous = error_context_stack, .callback = call_error_context, .arg = call};
	ErrorData  *volatile error = NULL;

	/* Forget the previous call. Of the long buffer run.text, only the first byte is cleared. */
	cancels = 0;
	last_sqlstate = 0;
	repeats_stop = false;
	call->is_stopped = false;
	memset(&call->run, 0, offsetof(QlogJobsRun, text) + 1);

	BeginInternalSubTransaction(NULL);
	MemoryContextSwitchTo(context);
	PG_TRY();
	{
		error_context_stack = &callback;
		call_in_subtransaction(call);
		ReleaseCurrentSubTransaction();
	}
	PG_CATCH();
	{
		if (running != NULL)
			call_end_function(call);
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

	/*
	 * Find the cause of the error: a delete of the message, the time limit, a client's cancel, or
	 * else the function. In the last case, call->why_held is set if the function has only missed a
	 * schema that is left out of its search path, or qlog_jobs.
	 */
	if (call->is_stopped)
		call_log_stop(call);
	else if (cancels > 0)
	{
		error->sqlerrcode = ERRCODE_QUERY_CANCELED;
		error->message = call_timeout_text(call);
	}
	else if (error->sqlerrcode == ERRCODE_QUERY_CANCELED && call->in_session)
		ReThrowError(error);
	else
	{
		call->why_held = qlog_search_path_explain(call->prepared->left_out, error);
		if (call->why_held == NULL)
			call->why_held = qlog_missing_jobs_explain(call->prepared, error);
	}
	return error;
}
