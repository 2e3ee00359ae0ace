/*
 * transaction.c
 *		The transactions of a handler, in a background process and in a client's session (transaction.h).
 *
 * Each transaction pops a batch of messages and calls the handler's function for them (batch.c). A
 * job is one such message. A handler is "held" while it cannot run at all, for example because its
 * function or a privilege is missing. To "prepare" a handler is to read its row and check its
 * function (prepare.c).
 */
#include "pg/handler/transaction.h"

#include "access/xact.h"
#include "catalog/namespace.h"
#include "executor/spi.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/memutils.h"

#include "pg/base/pause.h"
#include "pg/catalog/lookup.h"
#include "pg/catalog/update_locks.h"
#include "pg/handler/batch.h"
#include "pg/handler/leftovers.h"
#include "pg/shared/gate.h"
#include "pg/shared/registry.h"
#include "pg/xact/blame.h"

#define PAUSE_MS_MAX			1000
#define SESSION_PAUSE_MS_MAX	10
#define XACT_MEMORY				(64 * 1024) /* is kept between transactions */

/* See transaction.h. */
struct QlogHandler
{
	MemoryContext context;		/* has this struct */
	MemoryContext prepared_context;
	QlogName	queue;
	QlogName	group;
	bool		in_session;
	bool		keeps_locks;

	QlogPrepared prepared;
	uint64		queue_id;		/* when it was prepared */
	char	   *activity;
	uint32		size;			/* of the next batch */
	int			pause_ms;		/* after the last transaction */
	int			last_failure;	/* see QlogBatch */
};

/*
 * Allocate a handler in a memory context of its own. The size PG_INT32_MAX means that only its
 * option "batch" limits the next batch.
 */
static QlogHandler *
transaction_open(MemoryContext parent, QlogName queue, QlogName group)
{
	MemoryContext context = AllocSetContextCreate(parent, "qlog handler", ALLOCSET_SMALL_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(context);
	QlogHandler *handler = palloc0(sizeof(QlogHandler));

	handler->context = context;
	handler->prepared_context = AllocSetContextCreate(context, "qlog prepared handler", ALLOCSET_SMALL_SIZES);
	handler->queue = (QlogName) {pnstrdup(queue.text, queue.len), queue.len};
	handler->group = (QlogName) {pnstrdup(group.text, group.len), group.len};
	handler->size = PG_INT32_MAX;
	MemoryContextSwitchTo(caller);
	return handler;
}

/* Allocate the state that a background process keeps for a handler between transactions. */
QlogHandler *
qlog_handler_open(QlogName queue, QlogName group)
{
	return transaction_open(TopMemoryContext, queue, group);
}

/* Free a handler that qlog_handler_open() has returned. */
void
qlog_handler_close(QlogHandler *handler)
{
	MemoryContextDelete(handler->context);
}

/* The error context callback of a handler's transaction: name its queue and consumer group. */
static void
transaction_error_context(void *arg)
{
	const QlogHandler *handler = arg;

	if (handler->group.len == 0)
		errcontext("handler of queue \"%s\"", handler->queue.text);
	else
		errcontext("handler of queue \"%s\", consumer group \"%s\"", handler->queue.text, handler->group.text);
}

/* Read and check the handler anew. Returns false if the current role has no such handler. */
static bool
transaction_prepare(QlogHandler *handler, const QlogQueue *queue)
{
	MemoryContext caller;
	bool		found;

	MemoryContextReset(handler->prepared_context);
	caller = MemoryContextSwitchTo(handler->prepared_context);
	found = qlog_prepare_handler(handler->queue, handler->group, &handler->prepared);
	if (found)
		handler->activity = psprintf("%s for queue \"%s\"", handler->prepared.name, handler->queue.text);
	handler->queue_id = queue->id;
	MemoryContextSwitchTo(caller);
	return found;
}

/* Return the result of a transaction whose batch has stopped for this reason. */
static QlogHandlerEnd
transaction_end_after(const QlogHandler *handler, QlogBatchStop stop)
{
	if (stop == QLOG_BATCH_MISSING_SCHEMA)
		return QLOG_HANDLER_MISSING_SCHEMA;

	/* In handler_run() the message comes again at once. */
	if (handler->in_session)
		return QLOG_HANDLER_TRANSIENT_FAILURE;
	return stop == QLOG_BATCH_CONFLICT ? QLOG_HANDLER_CONFLICT : QLOG_HANDLER_WORKED;
}

/*
 * Do the work of one transaction, which the caller has opened: check the handler, and pop and run
 * one batch. Returns how that has ended. *commits tells the caller whether to commit or to roll
 * back.
 */
static QlogHandlerEnd
transaction_work(QlogHandler *handler, QlogBatch *batch, bool *commits)
{
	QlogPrepared *prepared = &handler->prepared;

	*commits = true;
	qlog_enter("a handler");
	if (!qlog_queue_find(handler->queue, &batch->queue))
		return QLOG_HANDLER_GONE;

	/* Prepare the handler again if the catalogs, the queue or the current role have changed. */
	if (!qlog_prepare_is_current(prepared) ||
		batch->queue.id != handler->queue_id ||
		prepared->owner != GetUserId())
	{
		if (!transaction_prepare(handler, &batch->queue))
			return QLOG_HANDLER_GONE;

		/*
		 * Preparing has taken a snapshot. At REPEATABLE READ and above the jobs would have to use
		 * it, and could miss rows that were committed with their messages. So pop in the next
		 * transaction, which QLOG_HANDLER_WORKED makes the caller start.
		 */
		if (IsolationUsesXactSnapshot())
			return QLOG_HANDLER_WORKED;
	}
	qlog_acl_check(&batch->queue, QLOG_POP, handler->queue);

	/*
	 * Set the handler's search path. A background process keeps it after the transaction, so that
	 * the next one need not set it and revalidate its cached plans.
	 */
	if (strcmp(namespace_search_path, prepared->search_path) != 0)
		(void) set_config_option("search_path", prepared->search_path, PGC_USERSET, PGC_S_SESSION,
								 handler->in_session ? GUC_ACTION_LOCAL : GUC_ACTION_SET, true, 0, false);
	if (!handler->in_session)
		pgstat_report_activity(STATE_RUNNING, handler->activity);
	batch->queue_name = handler->queue;
	batch->group = handler->group;

	/*
	 * Run the batch. After one that was cut short, the size grows by only one message each time,
	 * because each message that is popped and left over must be released again.
	 */
	batch->size = Min(handler->size + 1, prepared->batch);
	batch->last_failure = handler->last_failure;
	batch->call = (QlogCall) {.prepared = prepared, .in_session = handler->in_session, .keeps_locks = handler->keeps_locks};
	*commits = qlog_batch_work(batch);
	handler->size = batch->size < prepared->batch ? batch->size : PG_INT32_MAX;
	handler->last_failure = batch->last_failure;

	/* Tell the caller how the batch has ended. */
	if (batch->stop != QLOG_BATCH_NO_STOP)
		return transaction_end_after(handler, batch->stop);
	if (!*commits)
		return QLOG_HANDLER_TRANSIENT_FAILURE;
	return batch->njobs > 0 ? QLOG_HANDLER_WORKED : QLOG_HANDLER_IDLE;
}

/*
 * Report that a job cannot run, because its function needs a schema that is left out of its
 * search path.
 */
static void
transaction_report_held(const QlogBatch *batch, int level)
{
	ereport(level,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("the handler is held, because %s", batch->call.why_held),
			 errhint("Qualify the name, revoke CREATE on the schema, or use ALTER FUNCTION ... SET search_path.")));
}

/*
 * After a transaction, copy the batch's counts and error to *result, and compute the pause, which
 * doubles with each transient failure in a row. The caller has set result->end.
 */
static void
transaction_sum_up(QlogHandler *handler, const QlogBatch *batch, bool committed, QlogHandlerResult *result)
{
	result->done = committed ? batch->done : 0;
	result->failed = batch->nacked + (committed ? batch->rejected : 0);
	strlcpy(result->text, batch->error, sizeof(result->text));

	/* Jobs that were done show that the handler is not stuck. */
	if (result->end != QLOG_HANDLER_TRANSIENT_FAILURE || result->done > 0)
		handler->pause_ms = 0;
	if (result->end == QLOG_HANDLER_TRANSIENT_FAILURE)
		handler->pause_ms = Min(2 * handler->pause_ms + 1, PAUSE_MS_MAX);
	result->pause_ms = handler->pause_ms;
	result->is_first_conflict = result->end == QLOG_HANDLER_CONFLICT && batch->spared == 0;
	result->keeps_failing = batch->fails_again;
	result->needs_new_process = batch->stop == QLOG_BATCH_STALE_PROCESS;
}

/*
 * Classify an error that has aborted a background transaction outside the calls of the function,
 * for example at COMMIT, and return the result of that transaction. The error's text is kept in
 * the batch, and is logged unless it only repeats. `held` is the reason for which the handler has
 * been held so far, or "".
 */
static QlogHandlerEnd
transaction_judge_error(const QlogHandler *handler, QlogBatch *batch, ErrorData *error, const char *held)
{
	QlogHandlerEnd end;
	bool		is_news;

	/*
	 * After a conflict the rollback has delayed the messages. If no message was popped, any error
	 * but a cancel means that the handler cannot run.
	 */
	if (batch->njobs > 0 && qlog_blame_is_conflict(error->sqlerrcode))
		end = QLOG_HANDLER_CONFLICT;
	else if (batch->njobs > 0 || error->sqlerrcode == ERRCODE_QUERY_CANCELED)
		end = QLOG_HANDLER_TRANSIENT_FAILURE;
	else
		end = QLOG_HANDLER_HELD;
	qlog_batch_note_error(batch, error, false);

	/*
	 * Log a new reason for being held, and the first transient failure in a row. Log a message's
	 * first conflict, and those that come after its free retries are used up.
	 */
	if (end == QLOG_HANDLER_HELD)
		is_news = strcmp(batch->error, held) != 0;
	else if (end == QLOG_HANDLER_TRANSIENT_FAILURE)
		is_news = handler->pause_ms == 0;
	else
		is_news = batch->spared == 0 || batch->spared >= QC_SPARED_MAX;
	if (is_news)
		qlog_batch_note_error(batch, error, true);
	return end;
}

/* Return an empty batch. Its memory lasts until the next batch, and becomes the current context. */
static QlogBatch *
transaction_new_batch(void)
{
	static MemoryContext context;

	if (context == NULL)
		context = AllocSetContextCreate(TopMemoryContext, "qlog handler transaction", XACT_MEMORY, XACT_MEMORY, ALLOCSET_DEFAULT_MAXSIZE);
	MemoryContextReset(context);
	MemoryContextSwitchTo(context);
	return palloc0(sizeof(QlogBatch));
}

/*
 * Run one transaction of a handler in a background process, from its start to its commit or
 * rollback, and describe it in *result. Errors are caught. `held` is the reason for which the
 * handler has been held so far, or "", and keeps that reason from being logged again.
 */
void
qlog_handler_transaction(QlogHandler *handler, const char *held, QlogHandlerResult *result)
{
	MemoryContext caller = CurrentMemoryContext;
	QlogBatch  *batch = transaction_new_batch();
	MemoryContext context = CurrentMemoryContext;
	ErrorContextCallback callback = {.previous = error_context_stack, .callback = transaction_error_context, .arg = handler};
	volatile bool committed = false;

	error_context_stack = &callback;
	PG_TRY();
	{
		bool		commits;

		SetCurrentStatementStartTimestamp();
		StartTransactionCommand();
		MemoryContextSwitchTo(context);
		qlog_update_give_way();
		result->end = transaction_work(handler, batch, &commits);
		if (commits)
			CommitTransactionCommand();
		else
			AbortCurrentTransaction();
		committed = commits;

		/* The function needs a schema that is left out of its search path. Warn only once. */
		if (result->end == QLOG_HANDLER_MISSING_SCHEMA)
		{
			strlcpy(batch->error, batch->call.why_held, sizeof(batch->error));
			transaction_report_held(batch, strcmp(batch->error, held) == 0 ? DEBUG1 : WARNING);
		}

		/* A job that has called job_suspend() is suspended once its work has committed. */
		if (commits && batch->suspends)
		{
			StartTransactionCommand();
			qlog_call_suspend(&batch->call);
			CommitTransactionCommand();
		}
	}
	PG_CATCH();
	{
		ErrorData  *error;

		MemoryContextSwitchTo(context);
		error = CopyErrorData();

		/*
		 * Abort before flushing the error. The rollback reads its SQLSTATE to decide whether the
		 * leased messages lose an attempt.
		 */
		AbortOutOfAnyTransaction();
		FlushErrorState();
		MemoryContextSwitchTo(context);
		HOLD_INTERRUPTS();
		result->end = transaction_judge_error(handler, batch, error, held);
		RESUME_INTERRUPTS();
	}
	PG_END_TRY();
	error_context_stack = callback.previous;
	transaction_sum_up(handler, batch, committed, result);
	MemoryContextSwitchTo(caller);
}

/*
 * Commit a batch in handler_run(). Returns false if the COMMIT has failed. SPI has then rolled
 * back and started a new transaction, and the error's text is in batch->error.
 */
static bool
transaction_commit_in_session(QlogBatch *batch)
{
	MemoryContext context = CurrentMemoryContext;
	ErrorData  *volatile error = NULL;

	PG_TRY();
	{
		SPI_commit();
	}
	PG_CATCH();
	{
		/*
		 * Pass on a cancel, and an error that no message has caused, since a retry would meet it
		 * again.
		 */
		if (batch->njobs == 0 || geterrcode() == ERRCODE_QUERY_CANCELED)
			PG_RE_THROW();
		MemoryContextSwitchTo(context);
		error = CopyErrorData();
		FlushErrorState();
	}
	PG_END_TRY();

	/* A conflict, such as a serialization failure, is retried without a warning. */
	if (error != NULL)
		qlog_batch_note_error(batch, error, !qlog_blame_is_conflict(error->sqlerrcode));
	return error == NULL;
}

/*
 * Raise the error of handler_run() for a handler that belongs to another role, or does not exist.
 */
static void
transaction_refuse_missing(const QlogHandler *handler)
{
	Oid			owner = handler->prepared.owner;

	if (OidIsValid(owner) && owner != GetUserId())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("must be owner of the handler"),
				 errhint("Run SET ROLE %s first.", quote_identifier(GetUserNameFromId(owner, false)))));
	ereport(ERROR,
			(errcode(ERRCODE_UNDEFINED_OBJECT),
			 errmsg("the handler does not exist"),
			 errhint("Create it with handler_set().")));
}

/*
 * The body of handler_run(): run transactions of a handler in the client's session until no
 * message is due. Raises an error if the current role has no such handler, or if it is held.
 */
void
qlog_handler_run(QlogName queue, QlogName group)
{
	QlogHandler *handler = transaction_open(CurrentMemoryContext, queue, group);
	ErrorContextCallback callback = {.callback = transaction_error_context, .arg = handler};
	QlogHandlerResult result;

	/* Commit the caller's work first, because a pop finds only messages that have committed. */
	(void) SPI_connect_ext(SPI_OPT_NONATOMIC);
	SPI_commit();
	handler->in_session = true;

	/* Advisory locks are released after each job, unless the client has some of its own. */
	handler->keeps_locks = qlog_leftovers_has_locks();
	callback.previous = error_context_stack;
	error_context_stack = &callback;
	do
	{
		QlogBatch  *batch = transaction_new_batch();
		bool		commits;

		/* Run one batch, and end its transaction. */
		result.end = transaction_work(handler, batch, &commits);
		if (result.end == QLOG_HANDLER_GONE)
			transaction_refuse_missing(handler);
		if (!commits)
			SPI_rollback();
		else if (!transaction_commit_in_session(batch))
		{
			commits = false;
			result.end = QLOG_HANDLER_TRANSIENT_FAILURE;
		}

		/* A job that has called job_suspend() is suspended once its work has committed. */
		if (commits && batch->suspends)
		{
			qlog_call_suspend(&batch->call);
			SPI_commit();
		}

		/* Update the counts of the view qlog_handlers, and pause after a transient failure. */
		transaction_sum_up(handler, batch, commits, &result);
		qlog_registry_count(handler->queue_id, handler->group, result.done, result.failed, result.text);
		if (result.end == QLOG_HANDLER_MISSING_SCHEMA)
			transaction_report_held(batch, ERROR);
		if (result.pause_ms > 0)
			qlog_pause(Min(result.pause_ms, SESSION_PAUSE_MS_MAX), QLOG_PAUSE_INTERRUPTIBLE, QLOG_WAIT_EVENT("QlogHandlerSetback"));
	} while (result.end != QLOG_HANDLER_IDLE);
	error_context_stack = callback.previous;
	(void) SPI_finish();
}
