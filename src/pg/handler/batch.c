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
 *
 * A job is one popped message, and a call runs the handler's function for one job or for all of
 * them. A lease is the transaction's claim on the popped messages. An ack finishes a message. A
 * nack returns it as failed, which costs one of its limited attempts. A release returns it at no
 * cost. A failure that costs no attempt is called "spared", and a message gets at most
 * QC_SPARED_MAX of those.
 *
 * A "conflict" is any error for which qlog_blame_is_conflict() is true: a deadlock, a
 * serialization failure, a lock timeout, a lack of resources, or a late answer to a lease.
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
#define JOB_HELD_DELAY_US		(5 * QC_SECOND) /* until a job is tried again after JOB_HELD_CODE */

/* qlog_jobs raises this for a long job that is held after a restore. */
#define JOB_HELD_CODE MAKE_SQLSTATE('Q', 'L', '0', '0', '4')

extern Datum queue_reject(PG_FUNCTION_ARGS);

/*
 * Build the value of the SQL type qlog_message that is passed to the handler's function. It has
 * the usual columns of a message, followed by the lease's id and its time of expiry.
 */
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
 * Append one popped message to the jobs of the QlogBatch at `context`. This is the callback of
 * qlog_pop_read(), whose message is only borrowed, so whatever the call needs is copied.
 *
 * job->has_outcome is set if the extension qlog_jobs must store the job's result (its outcome).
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

	/*
	 * A job that belongs to a flow, a set of jobs that qlog_jobs tracks together, always has an
	 * outcome. Its headers then have the key FLOW_HEADER. A plain search is enough, because a
	 * false match only stores a needless outcome.
	 */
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

/*
 * Lease up to batch->size messages as queue_pop() does, and read them into batch->jobs.
 * batch->njobs stays 0 if none is due. The lease cannot expire while its transaction is open.
 */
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

	/*
	 * Reading drops the messages whose time to live is over. If that leaves none, end the expired
	 * messages that follow them too, and pop again.
	 */
	while (batch->njobs == 0 && qlog_pop_take(pop))
	{
		batch->jobs = palloc(pop->nlocs * sizeof(QlogJob));
		qlog_pop_read(pop, batch_add_job, batch);
		if (batch->njobs == 0)
			qlog_ttl_sweep(pop->queue, pop->group_id, pop->group, 0);
	}
}

/*
 * Return true if the job is still to be run: the lease still has its message, and this transaction
 * has not acknowledged or rejected it. Takes the state lock in shared mode.
 *
 * This also sets batch->attempt to the number of the message's current attempt, and batch->spared
 * to its failures that have cost no attempt. Both are 0 if the message was not looked up or not
 * found. *crashed is set if the message must lose an attempt, because the server has crashed
 * during its previous delivery.
 */
static bool
batch_has_job(QlogBatch *batch, const QlogJob *job, bool *crashed)
{
	const QcLease *lease;
	const QcFlight *flight = NULL;
	bool		untouched;

	qlog_lock_state_shared();
	lease = qc_lease_by_id(qlog_state, batch->pop.lease);

	/*
	 * Usually all messages are new and the lease has lost none, so no lookup is needed. Otherwise
	 * find the job's "flight", which is the state of its delivery.
	 */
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
		bool		charged_by_recovery = flight->spared >= QC_SPARED_MAX;
		bool		last_ended_in_crash = flight->cause == QC_DEAD_LOST;

		/*
		 * A crash during the first delivery is free. Once the free failures are used up, crash
		 * recovery itself has charged the attempt.
		 */
		*crashed = last_ended_in_crash && last_was_redelivery && !charged_by_recovery;
		batch->spared = flight->spared;
		batch->attempt = flight->attempt;
	}
	qlog_unlock_state();

	if (!untouched && flight == NULL)
		return false;

	/*
	 * A dead letter that was sent back to the queue keeps its id, so two jobs can share an id.
	 * Answering the earlier one by id has then answered this one too.
	 */
	return !qlog_stage_is_done(batch->pop.lease, job->loc.partition, job->loc.position);
}

/*
 * Take the messages of n jobs out of the lease, and return them to the queue as `nack` says.
 * Returns the number of messages that were given back.
 */
static uint32
batch_give_back(const QcNack *nack, const QlogJob *jobs, uint32 n)
{
	const bool	by_id = true;

	return (uint32) qlog_give_back(nack, by_id, qlog_call_ids(jobs, n));
}

/*
 * Return the jobs from index `first` on to the queue without running them. That costs them no
 * attempt, and they do not count against the consumer group's rate limit.
 */
static void
batch_release_from(QlogBatch *batch, uint32 first)
{
	QcNack		release = {.lease = batch->pop.lease, .spared = QC_NACK_POSTPONES};

	if (first < batch->njobs)
	{
		uint32		released = batch_give_back(&release, batch->jobs + first, batch->njobs - first);

		qlog_pop_refund(&batch->pop, released);
	}
}

/*
 * Copy an error's text to batch->error, cut at a character boundary. If `warns` is set, also
 * report the error as a WARNING.
 */
void
qlog_batch_note_error(QlogBatch *batch, ErrorData *error, bool warns)
{
	const char *message = error->message != NULL ? error->message : "";

	strlcpy(batch->error, message, pg_mbcliplen(message, (int) strlen(message), QLOG_HANDLER_TEXT_MAX - 1) + 1);
	if (warns)
		qlog_call_warn(&batch->call, error);
}

/*
 * Log the error of a call that has failed by its own fault, and nack its jobs, so that they are
 * retried. Two SQLSTATEs are requests instead: JOB_HELD_CODE postpones the job, and
 * QLOG_ERRCODE_REJECT makes it a dead letter without further attempts.
 */
static void
batch_fail(QlogBatch *batch, ErrorData *error)
{
	const QlogCall *call = &batch->call;

	qlog_batch_note_error(batch, error, true);

	/*
	 * After a restore, qlog_jobs may refuse to continue a long job, which is one that records its
	 * steps. That is no failure of the job, so it comes again later at no cost.
	 */
	if (error->sqlerrcode == JOB_HELD_CODE && call->run.is_long)
	{
		QcNack		release = {.lease = batch->pop.lease, .delay_us = JOB_HELD_DELAY_US, .spared = QC_NACK_POSTPONES};

		(void) batch_give_back(&release, call->jobs, 1);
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

/*
 * Has the handler's function, or job_ack_batch() of the extension qlog_jobs, been dropped since
 * the handler was prepared? The error of a call is then not the fault of its messages.
 */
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
 * Should the error of the current call cost its messages no attempt? That is so for a conflict,
 * and if the function has been dropped.
 *
 * It is also so if the call had several messages, because the guilty one is unknown. After the
 * rollback they are retried one by one. A queue with the option retry_in_halves finds the guilty
 * message by itself, so there such a call is nacked as usual.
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
 * deadlock. The delay doubles with each of its failures that have cost no attempt.
 *
 * The special value QC_DELAY_RULE leaves the delay to the queue's own retry options. It is always
 * returned in handler_run(), where a client waits for the message. It is also returned if the
 * message's free failures are used up and the queue has a retry_delay.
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
 * Classify an error that ends the batch and is not blamed on its messages. A conflict or a full
 * queue delays only the current message, while a transient failure pauses the whole handler.
 */
QlogBatchStop
qlog_batch_stop_for(const QlogBatch *batch, int sqlstate)
{
	/*
	 * Only a conflict in a background process delays its message. In the other cases the handler
	 * must pause, or it would pop the same message again at once.
	 */
	if (batch->call.in_session || !qlog_blame_is_conflict(sqlstate))
		return QLOG_BATCH_TRANSIENT_FAILURE;

	/* A push to a full queue raises this code. */
	if (sqlstate == ERRCODE_CONFIGURATION_LIMIT_EXCEEDED)
		return QLOG_BATCH_FULL_QUEUE;

	/* The rest of SQLSTATE class 53 is a lack of disk space, memory or connections. */
	if (strncmp(unpack_sql_state(sqlstate), "53", 2) == 0)
		return QLOG_BATCH_TRANSIENT_FAILURE;
	return QLOG_BATCH_CONFLICT;
}

/*
 * Return true if a failed job should run again in a new process, instead of losing an attempt. The
 * failure is also recorded in batch->last_failure and batch->fails_again.
 *
 * The process is suspected if its previous job has failed too, but with another SQLSTATE. That job
 * may have left something behind, such as an open connection of dblink. The first failure in a new
 * process is never excused in this way, so a job cannot be retried forever.
 */
static bool
batch_suspects_process(QlogBatch *batch, const ErrorData *error)
{
	int			previous = batch->last_failure;
	bool		is_deliberate = error->sqlerrcode == QLOG_ERRCODE_REJECT || error->sqlerrcode == JOB_HELD_CODE;

	/* A client's session cannot be replaced, and a deliberate error shows no defect. */
	if (batch->call.in_session || is_deliberate)
		return false;
	batch->last_failure = error->sqlerrcode;
	if (previous == 0)
		return false;
	batch->fails_again = true;

	/* A job that was cancelled, or has used up its time, must not run again for free. */
	return error->sqlerrcode != previous && error->sqlerrcode != ERRCODE_QUERY_CANCELED;
}

/*
 * Count the jobs of a call that has raised no error. The function may still have asked qlog_jobs
 * to reject or to suspend its job. *unacked is increased by the successful jobs that the call has
 * not acknowledged itself, and that batch_ack() must therefore acknowledge.
 */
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
 * Make one call of the handler's function, for the call->njobs jobs from index `first` on, and
 * deal with its result. A single job that has left the lease is skipped. *unacked counts the
 * successful jobs that still need an ack.
 *
 * Returns NULL unless the batch must end because of an error that is not blamed on the job. That
 * error is returned, with batch->stop set. Any other error is handled here, by batch_fail().
 */
static ErrorData *
batch_call(QlogBatch *batch, uint32 first, uint32 *unacked)
{
	QlogCall   *call = &batch->call;
	bool		crashed = false;
	ErrorData  *error;

	call->jobs = batch->jobs + first;

	/*
	 * The failure of an earlier job may have taken this job from the lease, and the server may
	 * have crashed during an earlier delivery. Neither can apply to the first job of a batch of
	 * new messages.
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

	/*
	 * Outside the call, a rollback is not the fault of the messages. During the call the usual
	 * rules apply, because the function may pop messages itself.
	 */
	qlog_blame_spare(false);
	error = qlog_call(call);
	qlog_blame_spare(true);

	/*
	 * The call was cancelled because its message was deleted, or it needed a schema that is left
	 * out of the handler's search path. Neither is a failure of the job, so it and the rest of the
	 * batch go back at no cost.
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
 * Call the function for one job after another, until all are done or the transaction should end.
 * Returns the index of the first job that is left over. *unacked counts the successful jobs that
 * still need an ack.
 *
 * If that leftover job has met an error that is not blamed on it, *spared_by is set to the error,
 * which stays valid until the next batch.
 */
static uint32
batch_call_all(QlogBatch *batch, uint32 *unacked, ErrorData **spared_by)
{
	static MemoryContext call_context;	/* reset before each call */
	MemoryContext caller = CurrentMemoryContext;
	uint32		next = 0;

	if (call_context == NULL)
		call_context = AllocSetContextCreate(TopMemoryContext, "qlog handler call", ALLOCSET_DEFAULT_SIZES);
	MemoryContextSwitchTo(call_context);
	while (next < batch->ncopied)
	{
		int			subxids_before = MyProc->subxidStatus.count;
		int			subxids_of_call;
		uint32		changes_before = qlog_stage.nfinishes + qlog_stage.nchanges;
		bool		has_changed_queues;

		MemoryContextReset(call_context);
		qlog_leftovers_constraint_modes = false;
		*spared_by = batch_call(batch, next, unacked);
		if (*spared_by != NULL)
		{
			qlog_batch_note_error(batch, *spared_by, false);
			break;
		}
		next += batch->call.njobs;

		/* Stop if the job is to be suspended, or if the handler cannot run any more. */
		if (batch->suspends || batch->call.why_held != NULL)
			break;

		/* Stop if transaction_timeout might leave the next call too little time. */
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
		 * Stop if the job has deleted or rescheduled a message, or changed a queue. It may have
		 * deleted a later job or paused this queue, and that must commit before the next call.
		 * Also stop if the handler must be checked again after a catalog change.
		 */
		has_changed_queues = qlog_stage.nfinishes + qlog_stage.nchanges != changes_before;
		if (has_changed_queues || !qlog_prepare_is_current(batch->call.prepared))
			break;
	}
	MemoryContextSwitchTo(caller);
	return next;
}

/*
 * Decide what a conflict costs the messages of the current call, just before the transaction is
 * rolled back. Does nothing if the error is no conflict.
 *
 * A message's first QC_SPARED_MAX conflicts are free, and the rollback alone returns it. Each
 * further conflict costs an attempt. The exception is batch->spares_conflicts, which is set while
 * all messages may be failing for one reason. A message that has not lost an attempt yet is then
 * postponed instead. That exception does not cover a transient failure, which pauses the whole
 * handler anyway.
 */
static void
batch_answer_conflict(QlogBatch *batch, ErrorData *error)
{
	const QlogCall *call = &batch->call;
	bool		no_free_failure_left = batch->spared >= QC_SPARED_MAX;
	bool		first_attempt_at_stake = no_free_failure_left && batch->attempt == 1 && batch->stop != QLOG_BATCH_TRANSIENT_FAILURE;
	bool		is_postponed = first_attempt_at_stake && batch->spares_conflicts;
	bool		costs_attempt = no_free_failure_left && !is_postponed;
	QcNack		nack = {.lease = batch->pop.lease};

	if (!qlog_blame_is_conflict(error->sqlerrcode))
		return;

	/* After such a charge, process.c sets spares_conflicts for a while. */
	batch->has_charged_conflict = first_attempt_at_stake && costs_attempt;

	/* Log a message's first conflict, and each one that costs an attempt. */
	if (batch->spared == 0 || costs_attempt)
		qlog_batch_note_error(batch, error, true);

	/*
	 * The rollback counts and delays the messages by itself, except in a queue that forgets
	 * rollbacks. There they would return at once, which suits only the waiting client of
	 * handler_run().
	 */
	if (costs_attempt && call->njobs == 1)
	{
		/* Unlike a rollback, a nack keeps the text of the error, also for a dead letter. */
		nack.delay_us = batch_conflict_delay(batch);
		nack.reason = qlog_reason(CStringGetTextDatum(error->message));
		batch->nacked += batch_give_back(&nack, call->jobs, 1);
	}
	else if (is_postponed || (batch_queue_forgets_rollbacks(batch) && !call->in_session))
	{
		/* These conflicts are not counted, so the delay cannot grow. Use the longest one. */
		nack.delay_us = CONFLICT_DELAY_MAX_US;
		nack.spared = QC_NACK_POSTPONES;
		(void) batch_give_back(&nack, call->jobs, call->njobs);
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

/*
 * Acknowledge the messages that are left in the lease, after the first `ncalled` jobs have had
 * their calls and the others were released. These should be exactly the `expected` jobs that have
 * succeeded and have no ack yet. Returns false if the number differs, because a message was
 * deleted or rescheduled meanwhile. The transaction must then be rolled back.
 */
static bool
batch_ack(const QlogBatch *batch, uint32 ncalled, uint32 expected)
{
	const QlogChange *change = qlog_stage_find_queue_id(batch->queue.id);
	bool		queue_is_dropped = change != NULL && change->kind == QLOG_CHANGE_DROPPED;

	/* There is nothing to do if no job needs an ack, or if a job has dropped the queue. */
	if (expected == 0 || queue_is_dropped)
		return true;

	/*
	 * A job that is to be suspended is the last that was called, and must stay in the lease. So
	 * acknowledge only the jobs before it, by their ids.
	 */
	if (batch->suspends)
		return qlog_lease_ack(batch->pop.lease, true, qlog_call_ids(batch->jobs, ncalled - 1)) == expected;

	/* Otherwise acknowledge the whole lease. */
	return qlog_lease_ack(batch->pop.lease, false, (Datum) 0) == expected;
}

/*
 * Pop a batch of messages in the open transaction, call the handler's function for them, and
 * answer each one. Returns true if the caller should commit, and false if it must roll back.
 */
bool
qlog_batch_work(QlogBatch *batch)
{
	uint32		unacked = 0;
	uint32		next;
	ErrorData  *spared_by = NULL;	/* has ended the batch, and is not blamed on its job */
	bool		has_finished_jobs;
	uint32		ncommitting;

	batch_pop(batch);
	if (batch->njobs == 0)
		return true;

	/* From here on, a rollback is not blamed on the messages. */
	qlog_blame_spare(true);

	/*
	 * The messages may have committed together with a change of the handler or of its function.
	 * Then they go back at no cost, and the next transaction prepares the handler again.
	 */
	qlog_calls_await_changes();
	if (!qlog_prepare_is_current(batch->call.prepared))
	{
		batch_release_from(batch, 0);
		return true;
	}

	/* Make the calls: a single one if the function takes an array, else one for each job. */
	batch->call.pop = &batch->pop;
	batch->call.njobs = batch->call.prepared->takes == QLOG_TAKES_MESSAGES ? batch->ncopied : 1;
	next = batch_call_all(batch, &unacked, &spared_by);

	/* Tell the caller how many jobs have fitted, if some are left over. */
	if (next < batch->njobs && next > 0)
		batch->size = next;

	/*
	 * After an error that is not blamed on its job, roll back. The rollback uses up one of the
	 * message's free failures, so a conflict that never passes cannot repeat forever. But if
	 * earlier jobs have finished, commit those instead, and leave the message to the next batch. A
	 * job that is to run in a new process is only released, too.
	 */
	has_finished_jobs = batch->done + batch->rejected > 0;
	if (spared_by != NULL && !has_finished_jobs && batch->stop != QLOG_BATCH_STALE_PROCESS)
	{
		batch_release_from(batch, next + batch->call.njobs);
		batch_answer_conflict(batch, spared_by);
		return false;
	}

	/* Release the jobs that are left over, and acknowledge those that have succeeded. */
	batch_release_from(batch, next);
	if (!batch_ack(batch, next, unacked))
	{
		strlcpy(batch->error, "a message was deleted or rescheduled while the handler had it", sizeof(batch->error));
		return false;
	}
	if (batch->done > 0 || batch->suspends)
		batch_set_synchronous_commit(batch->call.synchronous_commit);

	/*
	 * If the COMMIT of several jobs fails, the guilty one is unknown, so none is blamed. Each is
	 * then retried alone.
	 */
	ncommitting = batch->done + batch->rejected + (batch->suspends ? 1 : 0);
	qlog_blame_spare(ncommitting > 1);

	/* An error of the COMMIT is logged for all jobs that were called. */
	batch->call.jobs = batch->jobs;
	batch->call.njobs = Max(next, 1);
	return true;
}
