/*
 * batch.c
 *		Popping a batch, and answering each message after its call (batch.h).
 *
 * A message that fails leaves the lease at once, in an ordered partition with all later ones. So the lease is asked
 * before each call whether it still holds the message. One ack at the end takes all that is left of the lease, and
 * that must be exactly the messages that have succeeded.
 *
 * A conflict ends the batch, because only a new transaction can get past it. The rollback gives the message back
 * at no cost, and with a delay, so that the other messages go on meanwhile.
 */
#include "pg/handler/batch.h"

#include "access/htup_details.h"
#include "access/xact.h"
#include "funcapi.h"
#include "mb/pg_wchar.h"
#include "storage/proc.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/syscache.h"

#include "pg/base/row.h"
#include "pg/base/settings.h"
#include "pg/base/sqlstates.h"
#include "pg/handler/leftovers.h"
#include "pg/message/columns.h"
#include "pg/message/nack.h"
#include "pg/message/ttl.h"
#include "pg/shared/calls.h"
#include "pg/shared/wait.h"
#include "pg/sql/pop_read.h"
#include "pg/xact/blame.h"
#include "pg/xact/xact_leases.h"

#define FLOW_HEADER "\"qlog_flow\""
#define BATCH_BYTES (32 * 1024 * 1024)	/* a batch ends with the message that reaches this size */
#define CONFLICT_DELAY_MIN_US	INT64CONST(10000)	/* doubles with each conflict of a message */
#define CONFLICT_DELAY_MAX_US	(2 * QC_SECOND)

/* qlog_jobs raises this for a long job that is held after a restore. */
#define JOB_HELD_CODE MAKE_SQLSTATE('Q', 'L', '0', '0', '4')

extern Datum queue_reject(PG_FUNCTION_ARGS);

/* Return the message as a qlog_message. */
static Datum
batch_form_message(const QlogBatch *batch, const QlogLocation *loc, const QcMessage *message, int64 created_at, QlogName partition)
{
	Datum		values[QLOG_COLUMN_COUNT + 2];
	bool		nulls[QLOG_COLUMN_COUNT + 2] = {false};
	QlogStrings strings;

	qlog_strings_init(&strings);
	qlog_message_row(loc, message, created_at, partition, &strings, values, nulls);
	values[QLOG_COLUMN_COUNT] = Int64GetDatum((int64) batch->pop.lease);
	values[QLOG_COLUMN_COUNT + 1] = TimestampTzGetDatum(qlog_timestamptz(batch->pop.created_at + batch->pop.lease_us));
	return HeapTupleGetDatum(heap_form_tuple(batch->call.prepared->message_type, values, nulls));
}

/*
 * The pop's callback (QlogPopEmit): copy one message into the QlogBatch at context, as a job. A
 * member of a flow is recognized by a plain search of its headers, because a false match only
 * stores a needless outcome.
 */
static void
batch_add_job(void *context, const QlogLocation *loc, const QcMessage *message, int64 created_at, QlogName partition)
{
	QlogBatch  *batch = context;
	const QlogPrepared *prepared = batch->call.prepared;
	QlogJob    *job = &batch->jobs[batch->njobs++];

	*job = (QlogJob) {.loc = *loc};
	job->binary = (message->flags & QC_FRAME_BINARY) != 0;
	job->has_outcome = !prepared->outcomes.isnull;
	memcpy(job->id.data, message->id, UUID_LEN);

	/* A job that does not fit into the batch is only released, so its id is enough. */
	if (batch->bytes >= BATCH_BYTES)
		return;
	batch->bytes += (uint64) message->data_len + message->headers_len;
	batch->ncopied++;

	/* With qlog_jobs, a member of a flow always has an outcome. */
	if (OidIsValid(prepared->job_ack_batch.fn_oid) && (message->flags & QC_FRAME_HEADERS) != 0)
		job->has_outcome |= memmem(message->headers, message->headers_len, FLOW_HEADER, strlen(FLOW_HEADER)) != NULL;
	if (job->has_outcome)
	{
		job->attempt = qc_message_attempts(message, loc->attempt);
		job->partition = qlog_text_datum(partition.text, partition.len);
	}

	/* The function takes either whole messages, or just the payload. */
	if (prepared->takes >= QLOG_TAKES_MESSAGE)
		job->value = batch_form_message(batch, loc, message, created_at, partition);
	else
	{
		char	   *payload = palloc(VARHDRSZ + message->data_len + 1);

		SET_VARSIZE(payload, VARHDRSZ + message->data_len);
		memcpy(payload + VARHDRSZ, message->data, message->data_len);
		payload[VARHDRSZ + message->data_len] = '\0';
		job->value = PointerGetDatum(payload);
	}
}

/* Lease and read the jobs, as queue_pop does. The lease cannot expire, because its transaction is open. */
static void
batch_pop(QlogBatch *batch)
{
	Pop		   *pop = &batch->pop;

	pop->name = batch->queue_name;
	pop->queue = &batch->queue;
	pop->group = batch->group;
	pop->waiter = qlog_waiter(0);
	pop->lease_us = batch->queue.options.value[QC_OPT_LEASE];
	pop->batch = pop->per_partition = Min(batch->size, (uint32) qlog_max_leases_per_cursor);
	pop->max_partitions = Min(pop->batch, POP_RUNS_MAX);
	qlog_pop_allocate(pop);
	while (batch->njobs == 0 && qlog_pop_take(pop))
	{
		batch->jobs = palloc(pop->nlocs * sizeof(QlogJob));
		qlog_pop_read(pop, batch_add_job, batch);
		if (batch->njobs == 0)
			qlog_ttl_sweep(pop->queue, pop->group_id, pop->group, 0);
	}
}

/*
 * Does the lease still hold the job? Also copy the job's counts of attempts and of uncharged
 * returns to batch->attempt and batch->spared. *crashed is set if a crash of the server has ended
 * the job's previous delivery, and must cost it an attempt. A crash in its first delivery costs
 * none.
 */
static bool
batch_has_job(QlogBatch *batch, const QlogJob *job, bool *crashed)
{
	const QcLease *lease;
	const QcFlight *flight = NULL;
	bool		untouched;

	qlog_lock_state_shared();
	lease = qc_lease_by_id(qlog_state, batch->pop.lease);

	/* Usually all messages are new, and the lease has lost none. */
	untouched = lease != NULL && lease->nflights == batch->pop.taken && !batch->pop.redelivers;
	if (lease != NULL && !untouched)
	{
		const QcPartition *partition = qc_resident_by_id(qlog_state, job->loc.partition);

		if (partition != NULL)
			flight = qc_lease_flight(qlog_state, lease, partition, job->loc.position);
	}

	*crashed = false;
	batch->spared = 0;
	batch->attempt = 0;
	if (flight != NULL)
	{
		bool		last_was_redelivery = flight->attempt + flight->spared > 2;
		bool		counted_by_start = flight->spared >= QC_SPARED_MAX;

		*crashed = flight->cause == QC_DEAD_LOST && last_was_redelivery && !counted_by_start;
		batch->spared = flight->spared;
		batch->attempt = flight->attempt;
	}
	qlog_unlock_state();

	/* An answer by id also takes a redriven copy with the same id. */
	return (untouched || flight != NULL) && !qlog_stage_is_done(batch->pop.lease, job->loc.partition, job->loc.position);
}

/* Hand the jobs from this one on back, at no cost to them or to the rate limit. */
static void
batch_release_from(QlogBatch *batch, uint32 first)
{
	QcNack		release = {.lease = batch->pop.lease, .spared = QC_NACK_POSTPONES};

	if (first < batch->njobs)
	{
		Datum		ids = qlog_call_ids(batch->jobs + first, batch->njobs - first);
		uint32		released = (uint32) qlog_give_back(&release, true, ids);

		qlog_pop_refund(&batch->pop, released);
	}
}

void
qlog_batch_note_error(QlogBatch *batch, ErrorData *error, bool warns)
{
	const char *message = error->message != NULL ? error->message : "";

	strlcpy(batch->error, message, pg_mbcliplen(message, (int) strlen(message), QLOG_HANDLER_TEXT_MAX - 1) + 1);
	if (warns)
		qlog_call_warn(&batch->call, error);
}

/*
 * Log the error of a call that has failed by its own fault, and nack its jobs. Two SQLSTATEs ask
 * to postpone or reject the job instead.
 */
static void
batch_fail(QlogBatch *batch, ErrorData *error)
{
	const QlogCall *call = &batch->call;

	qlog_batch_note_error(batch, error, true);

	/* A long job that is held after a restore has not failed. */
	if (error->sqlerrcode == JOB_HELD_CODE && call->run.is_long)
	{
		QcNack		release = {.lease = batch->pop.lease, .delay_us = 5 * QC_SECOND, .spared = QC_NACK_POSTPONES};

		(void) qlog_give_back(&release, true, qlog_call_ids(call->jobs, 1));
		return;
	}

	/* Only a single message is rejected. A larger call is nacked, and retried in halves. */
	if (error->sqlerrcode == QLOG_ERRCODE_REJECT && call->njobs == 1)
	{
		Datum		rejected = DirectFunctionCall3(queue_reject,
												   Int64GetDatum((int64) batch->pop.lease),
												   qlog_call_ids(call->jobs, call->njobs),
												   CStringGetTextDatum(error->message));

		batch->rejected += (uint32) DatumGetInt64(rejected);
		return;
	}
	qlog_call_nack(call, error->message);
	batch->nacked += call->njobs;
}

/* Has the function or qlog_jobs been dropped during the call? */
static bool
batch_has_lost_function(const QlogPrepared *prepared)
{
	Oid			job_ack = prepared->job_ack_batch.fn_oid;

	if (qlog_prepare_is_current(prepared))
		return false;
	if (!SearchSysCacheExists1(PROCOID, ObjectIdGetDatum(prepared->function.fn_oid)))
		return true;
	return OidIsValid(job_ack) && !SearchSysCacheExists1(PROCOID, ObjectIdGetDatum(job_ack));
}

/*
 * Should this error cost the call's messages no attempt? That is so for a conflict, for a dropped
 * function, and for a call with several messages, unless the queue retries in halves. After the
 * rollback, such messages are retried one by one.
 */
static bool
batch_spares(const QlogBatch *batch, const ErrorData *error)
{
	if (batch->call.njobs > 1 && batch->queue.options.value[QC_OPT_RETRY_IN_HALVES] == 0)
		return true;
	return qlog_blame_is_conflict(error->sqlerrcode) || batch_has_lost_function(batch->call.prepared);
}

/*
 * Is this a numbered queue without a retry limit? Such a queue neither counts a rolled-back
 * delivery nor delays the retry. See attempt_charge().
 */
static bool
batch_queue_forgets_rollbacks(const QlogBatch *batch)
{
	const int64_t *options = batch->queue.options.value;

	return options[QC_OPT_NUMBERED] != 0 && options[QC_OPT_RETRY_LIMIT] < 0;
}

/*
 * Return the microseconds for which the current message waits after a conflict, such as a
 * deadlock. The delay doubles with each uncharged return, which batch->spared counts.
 *
 * The special value QC_DELAY_RULE leaves the delay to the queue's usual rules. It is returned once
 * conflicts cost attempts, if the queue has a retry_delay, and always in handler_run(), where the
 * client waits for the message.
 */
static uint64
batch_conflict_delay(const QlogBatch *batch)
{
	bool		has_retry_delay = batch->queue.options.value[QC_OPT_RETRY_DELAY] > 0;

	if (batch->call.in_session || (batch->spared >= QC_SPARED_MAX && has_retry_delay))
		return QC_DELAY_RULE;
	return (uint64) Min(CONFLICT_DELAY_MIN_US << batch->spared, CONFLICT_DELAY_MAX_US);
}

/*
 * Classify an error that ends the batch: as a conflict of one message, a full queue, or a
 * transient failure that pauses the whole handler.
 */
QlogBatchStop
qlog_batch_stop_for(const QlogBatch *batch, int sqlstate)
{
	/* If the message is not delayed, the handler must pause instead. */
	if (batch->call.in_session || !qlog_blame_is_conflict(sqlstate))
		return QLOG_BATCH_TRANSIENT_FAILURE;
	if (sqlstate == ERRCODE_CONFIGURATION_LIMIT_EXCEEDED)
		return QLOG_BATCH_FULL_QUEUE;

	/* The rest of this class is a lack of disk space, memory or connections. */
	return strncmp(unpack_sql_state(sqlstate), "53", 2) == 0 ? QLOG_BATCH_TRANSIENT_FAILURE : QLOG_BATCH_CONFLICT;
}

/*
 * Note a failure that would cost the job an attempt, and return true if the job should be tried in a new process
 * instead. That is so if the job before it has failed too, but in another way: that job may have left something
 * behind, such as an open connection of dblink. The first failure in a process always counts, so this cannot repeat.
 */
static bool
batch_suspects_process(QlogBatch *batch, const ErrorData *error)
{
	int			previous = batch->last_failure;
	bool		is_deliberate = error->sqlerrcode == QLOG_ERRCODE_REJECT || error->sqlerrcode == JOB_HELD_CODE;

	if (batch->call.in_session || is_deliberate)
		return false;
	batch->last_failure = error->sqlerrcode;
	if (previous == 0)
		return false;
	batch->fails_again = true;

	/* A job that was cancelled, or has used up its time, must not run again for free. */
	return error->sqlerrcode != previous && error->sqlerrcode != ERRCODE_QUERY_CANCELED;
}

/* Count the jobs of a call that has raised no error. *unacked counts those that the batch must acknowledge. */
static void
batch_count_success(QlogBatch *batch, uint32 *unacked)
{
	const QlogCall *call = &batch->call;

	batch->last_failure = 0;
	if (call->run.now.is_rejected)
		batch->rejected++;
	else if (call->run.now.is_suspended)
		batch->suspends = true;
	else
	{
		batch->done += call->njobs;
		for (uint32 i = 0; i < call->njobs; i++)
		{
			bool		acked_by_call = call->jobs[i].has_outcome || call->run.is_long;

			if (!acked_by_call)
				(*unacked)++;
		}
	}
}

/*
 * Make the call that begins with this job, unless the job is gone. An error that costs the job no attempt is
 * returned, and sets batch->stop. Any other error is answered here.
 */
static ErrorData *
batch_call(QlogBatch *batch, uint32 first, uint32 *unacked)
{
	QlogCall   *call = &batch->call;
	bool		crashed = false;
	ErrorData  *error;

	call->jobs = batch->jobs + first;

	/*
	 * An earlier failure may have taken the job from the lease, and a redelivered job may have met
	 * a crash.
	 */
	if (first > 0 || batch->pop.redelivers)
	{
		bool		is_leased = batch_has_job(batch, call->jobs, &crashed);

		if (!is_leased && call->njobs == 1)
			return NULL;
	}

	/* The job may have caused the crash, so it loses an attempt instead of running. */
	if (crashed)
	{
		ErrorData	crash = {.message = pstrdup("the server crashed while the handler had the message")};

		qlog_batch_note_error(batch, &crash, true);
		qlog_call_nack(call, batch->error);
		batch->nacked += call->njobs;
		return NULL;
	}

	/* Set the delay that the job gets if a conflict rolls the transaction back. */
	qlog_xact_leases_delay_conflict(batch->pop.lease, batch_conflict_delay(batch));

	/* The function may have pops of its own, which are judged as usual. */
	qlog_blame_spare(false);
	error = qlog_call(call);
	qlog_blame_spare(true);

	/*
	 * Neither a delete nor the search path is a failure of the job. The rest of the batch goes
	 * back at no cost.
	 */
	if (call->is_stopped || call->why_held != NULL)
	{
		batch_release_from(batch, first);
		return NULL;
	}
	if (error == NULL)
	{
		batch_count_success(batch, unacked);
		return NULL;
	}

	/* An error that may not be the job's fault ends the batch. */
	if (batch_spares(batch, error))
	{
		batch->stop = qlog_batch_stop_for(batch, error->sqlerrcode);
		return error;
	}
	if (batch_suspects_process(batch, error))
	{
		batch->stop = QLOG_BATCH_STALE_PROCESS;
		return error;
	}

	batch_fail(batch, error);
	return NULL;
}

/*
 * Call the function for one job after another, until the batch must end, and return the index of
 * the first job that is left over. If an error that costs that job no attempt has ended the batch,
 * *spared_by has the error until the next batch.
 */
static uint32
batch_call_all(QlogBatch *batch, uint32 *unacked, ErrorData **spared_by)
{
	static MemoryContext each;
	MemoryContext caller = CurrentMemoryContext;
	uint32		next = 0;

	if (each == NULL)
		each = AllocSetContextCreate(TopMemoryContext, "qlog handler call", ALLOCSET_DEFAULT_SIZES);
	MemoryContextSwitchTo(each);
	while (next < batch->ncopied)
	{
		int			subxids_before = MyProc->subxidStatus.count;
		int			subxids_of_call;
		uint32		changes = qlog_stage.nfinishes + qlog_stage.nchanges;

		MemoryContextReset(each);
		qlog_leftovers_constraint_modes = false;
		*spared_by = batch_call(batch, next, unacked);
		if (*spared_by != NULL)
		{
			qlog_batch_note_error(batch, *spared_by, false);
			break;
		}
		next += batch->call.njobs;
		if (batch->suspends || batch->call.why_held != NULL)
			break;
		if (next < batch->ncopied && qlog_call_is_late())
			break;

		/* The next job must not inherit the effect of SET CONSTRAINTS. */
		if (qlog_leftovers_constraint_modes)
			break;

		/*
		 * A process with more subtransactions than its cache holds slows down the snapshots of all
		 * sessions. So stop if another call like the last one would overflow the cache.
		 */
		subxids_of_call = MyProc->subxidStatus.count - subxids_before;
		if (MyProc->subxidStatus.count + subxids_of_call > PGPROC_MAX_CACHED_SUBXIDS)
			break;

		/*
		 * The job may have deleted a later message, or paused the queue. That must commit before
		 * the next call.
		 */
		if (qlog_stage.nfinishes + qlog_stage.nchanges != changes || !qlog_prepare_is_current(batch->call.prepared))
			break;
	}
	MemoryContextSwitchTo(caller);
	return next;
}

/*
 * If the error is a conflict, decide what it costs the call's messages before the rollback. A
 * message's first QC_SPARED_MAX returns are free, and each further one costs an attempt. With
 * batch->spares_conflicts, it is postponed instead of losing its first attempt.
 *
 * A conflict is logged when it first hits a message, and whenever it costs an attempt.
 */
static void
batch_answer_conflict(QlogBatch *batch, ErrorData *error)
{
	const QlogCall *call = &batch->call;
	bool		is_used_up = batch->spared >= QC_SPARED_MAX;
	bool		is_first_charge = is_used_up && batch->attempt == 1 && batch->stop != QLOG_BATCH_TRANSIENT_FAILURE;
	bool		is_postponed = is_first_charge && batch->spares_conflicts;
	bool		counts = is_used_up && !is_postponed;
	QcNack		nack = {.lease = batch->pop.lease};

	if (!qlog_blame_is_conflict(error->sqlerrcode))
		return;
	batch->has_charged_conflict = is_first_charge && counts;
	if (batch->spared == 0 || counts)
		qlog_batch_note_error(batch, error, true);
	if (counts && call->njobs == 1)
	{
		/* Unlike a rollback, a nack keeps the text of the error, also for a dead letter. */
		nack.delay_us = batch_conflict_delay(batch);
		nack.reason = qlog_reason(CStringGetTextDatum(error->message));
		batch->nacked += (uint32) qlog_give_back(&nack, true, qlog_call_ids(call->jobs, 1));
	}
	else if (is_postponed || (batch_queue_forgets_rollbacks(batch) && !call->in_session))
	{
		/* Nothing counts these conflicts, so the delay cannot grow. */
		nack.delay_us = CONFLICT_DELAY_MAX_US;
		nack.spared = QC_NACK_POSTPONES;
		(void) qlog_give_back(&nack, true, qlog_call_ids(call->jobs, call->njobs));
	}
}

/*
 * Set synchronous_commit for this transaction to `level`, the strongest that any of its jobs has
 * had. The jobs' own settings were undone when they ended.
 */
static void
batch_set_synchronous_commit(int level)
{
	static const char *const names[] = {"off", "local", "remote_write", "on", "remote_apply"};

	if (level != synchronous_commit)
		(void) set_config_option("synchronous_commit", names[level], PGC_USERSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
}

/* Acknowledge what is left in the lease after `ncalled` jobs. Returns false unless that is `expected` messages. */
static bool
batch_ack(const QlogBatch *batch, uint32 ncalled, uint32 expected)
{
	const QlogChange *change = qlog_stage_find_queue_id(batch->queue.id);
	bool		queue_is_dropped = change != NULL && change->kind == QLOG_CHANGE_DROPPED;

	if (expected == 0 || queue_is_dropped)
		return true;

	/* A suspended job is the last that was called, and stays in the lease. */
	if (batch->suspends)
		return qlog_lease_ack(batch->pop.lease, true, qlog_call_ids(batch->jobs, ncalled - 1)) == expected;
	return qlog_lease_ack(batch->pop.lease, false, (Datum) 0) == expected;
}

bool
qlog_batch_work(QlogBatch *batch)
{
	uint32		unacked = 0;
	uint32		next;
	ErrorData  *spared_by = NULL;
	bool		has_finished_jobs;

	batch_pop(batch);
	if (batch->njobs == 0)
		return true;

	/*
	 * The messages may have committed with a change of the handler or of its function. Then they
	 * go back at no cost, and the next transaction prepares the handler again.
	 */
	qlog_blame_spare(true);
	qlog_calls_await_changes();
	if (!qlog_prepare_is_current(batch->call.prepared))
	{
		batch_release_from(batch, 0);
		return true;
	}
	batch->call.pop = &batch->pop;
	batch->call.njobs = batch->call.prepared->takes == QLOG_TAKES_MESSAGES ? batch->ncopied : 1;
	next = batch_call_all(batch, &unacked, &spared_by);

	/* Tell the caller how many jobs have fitted, if some are left over. */
	if (next < batch->njobs && next > 0)
		batch->size = next;

	/*
	 * A rollback spares a message only so many times, which ends a conflict that never passes. If
	 * that would undo earlier jobs, these commit, and the message begins the next batch.
	 */
	has_finished_jobs = batch->done + batch->rejected > 0;
	if (spared_by != NULL && !has_finished_jobs && batch->stop != QLOG_BATCH_STALE_PROCESS)
	{
		batch_release_from(batch, next + batch->call.njobs);
		batch_answer_conflict(batch, spared_by);
		return false;
	}
	batch_release_from(batch, next);

	if (!batch_ack(batch, next, unacked))
	{
		strlcpy(batch->error, "a message was deleted or rescheduled while the handler had it", sizeof(batch->error));
		return false;
	}
	if (batch->done > 0 || batch->suspends)
		batch_set_synchronous_commit(batch->call.synchronous_commit);

	/*
	 * If the COMMIT of several jobs fails, each comes again alone, and only then is the error its
	 * own.
	 */
	qlog_blame_spare(batch->done + batch->rejected + batch->suspends > 1);

	/* An error of the COMMIT is logged for all jobs that were called. */
	batch->call.jobs = batch->jobs;
	batch->call.njobs = Max(next, 1);
	return true;
}
