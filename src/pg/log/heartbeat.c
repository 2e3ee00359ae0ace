/*
 * heartbeat.c
 *		Commit records that give queue work a time in the WAL.
 *
 * A point-in-time restore can stop only at a commit record, and queue work alone writes none. So
 * such work must follow a recent commit record, its "heartbeat". Any transaction's commit will do,
 * and an empty one is made if necessary. "Destructive" work, such as acking very many messages,
 * needs a new heartbeat, so that a restore to a time just before it does not include it.
 */
#include "pg/log/heartbeat.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "storage/latch.h"
#include "utils/timestamp.h"

#include "pg/base/compat.h"
#include "pg/shared/shmem.h"

/* Commits renew the heartbeat early, so that statements on a busy server never wait for one. */
#define RENEW_MS	(QLOG_HEARTBEAT_MS / 2)
#define NOTE_MS		10			/* commits share one cache line, so not each of them is noted */
#define PATIENCE_MS 5			/* for the timer's process, before all others are asked */

static bool leased;				/* this transaction has popped from a replicated queue */

/*
 * Was the last heartbeat at most `ms` milliseconds ago? One that lies in the future, because the
 * clock was set back, does not count.
 */
static bool
heartbeat_is_fresh(int ms)
{
	TimestampTz at = (TimestampTz) pg_atomic_read_u64(&qlog_shared->heartbeats.at);
	int64		age = GetCurrentTimestamp() - at;

	return age >= 0 && age <= (int64) ms * 1000;
}

/* Assign an xid to the current transaction, so that PostgreSQL writes a commit record for it. */
static void
heartbeat_take_xid(void)
{
	(void) GetTopTransactionId();

	/*
	 * Make PostgreSQL believe that the transaction has written no WAL. It then neither flushes the
	 * commit record nor waits for standbys. qlog flushes its own records itself (carry.h).
	 */
	XactLastRecEnd = InvalidXLogRecPtr;
}

/*
 * Commit an empty transaction, so that the WAL gets a timestamp. An error is only logged. Near a
 * wraparound PostgreSQL refuses new xids. The work then goes on without a heartbeat, since no
 * table can change either, and the background process must survive.
 */
bool
qlog_heartbeat_commit_empty(void)
{
	MemoryContext caller = CurrentMemoryContext;
	volatile bool is_committed = false;

	Assert(!IsTransactionState() && !qlog_holds_state());
	PG_TRY();
	{
		StartTransactionCommand();
		heartbeat_take_xid();
		CommitTransactionCommand();
		is_committed = true;
	}
	PG_CATCH();
	{
		HOLD_INTERRUPTS();
		EmitErrorReport();
		AbortCurrentTransaction();
		FlushErrorState();
		RESUME_INTERRUPTS();
	}
	PG_END_TRY();
	MemoryContextSwitchTo(caller);
	return is_committed;
}

/* Does work on this queue go into the WAL, so that it needs heartbeats? */
static bool
heartbeat_concerns(const QcOptions *queue)
{
	return qlog_state->replicating && queue->value[QC_OPT_REPLICATION] != QC_REPLICATION_NONE;
}

/* Is the queue replicated, and the last heartbeat too old for further work on it? */
bool
qlog_heartbeat_is_due(const QcOptions *queue)
{
	return heartbeat_concerns(queue) && !heartbeat_is_fresh(QLOG_HEARTBEAT_MS);
}

/*
 * Within a statement, before logging work on a queue with these options: make sure that the WAL
 * has a heartbeat. A backend cannot commit in mid-statement, so it asks a background process and
 * waits.
 */
void
qlog_heartbeat_await(const QcOptions *queue, bool destructive)
{
	QlogHeartbeats *heartbeats = &qlog_shared->heartbeats;
	bool		is_needed;
	uint64		request;

	/*
	 * On a replicated queue, destructive work always needs a new heartbeat, and other work only if
	 * the last one is too old.
	 */
	is_needed = destructive ? heartbeat_concerns(queue) : qlog_heartbeat_is_due(queue);
	if (!is_needed)
		return;

	/* Take a request number, and wake the timer's process to serve it. */
	request = pg_atomic_add_fetch_u64(&heartbeats->asked, 1);
	ConditionVariablePrepareToSleep(&heartbeats->cv);
	qlog_worker_wake(QLOG_WORKER_TIMER);
	while (pg_atomic_read_u64(&heartbeats->served) < request)
	{
		if (!ConditionVariableTimedSleep(&heartbeats->cv, PATIENCE_MS, QLOG_WAIT_EVENT("QlogStamp")))
			continue;

		/* The sleep has timed out, so that process may be busy. Ask all background processes. */
		for (int duty = 0; duty < QLOG_WORKER_COUNT; duty++)
			qlog_worker_wake((QlogWorkerKind) duty);
	}
	ConditionVariableCancelSleep();

	/* We may have consumed a wake-up that was meant for a wait for messages. */
	SetLatch(MyLatch);
}

/*
 * In a background process, commit a heartbeat if queues are replicated and the last one is too
 * old.
 */
void
qlog_heartbeat_duty(void)
{
	if (qlog_state->replicating && !heartbeat_is_fresh(QLOG_HEARTBEAT_MS))
		(void) qlog_heartbeat_commit_empty();
}

/*
 * In a background process: if backends are waiting in qlog_heartbeat_await, commit one heartbeat
 * for all of them, and wake them.
 */
void
qlog_heartbeat_serve(void)
{
	QlogHeartbeats *heartbeats = &qlog_shared->heartbeats;
	uint64		asked = pg_atomic_read_u64(&heartbeats->asked);
	uint64		served = pg_atomic_read_u64(&heartbeats->served);

	if (served >= asked)
		return;
	(void) qlog_heartbeat_commit_empty();

	/* Advance `served` to `asked`, unless another process has advanced it further meanwhile. */
	while (served < asked && !pg_atomic_compare_exchange_u64(&heartbeats->served, &served, asked))
		;
	ConditionVariableBroadcast(&heartbeats->cv);
}

/*
 * Note that this transaction has popped from a replicated queue, so that its commit may need a
 * heartbeat.
 */
void
qlog_heartbeat_commit_too(void)
{
	leased = true;
}

/*
 * At PRE_COMMIT, make the transaction its own heartbeat if it needs one: give it an xid, and thus
 * a commit record with a timestamp. `plan` is the log entry that it will write, or NULL if it has
 * none.
 */
void
qlog_heartbeat_pre_commit(const QcPlan *plan, bool destructive)
{
	bool		is_replicated = leased;

	/* No heartbeat is needed without queue work, or if no queue work goes into the WAL. */
	if (plan == NULL && !leased)
		return;
	if (!qlog_state->replicating)
		return;

	/* A transaction with an xid gets a commit record anyway. */
	if (TransactionIdIsValid(GetTopTransactionIdIfAny()))
		return;

	/* A recent heartbeat is enough, unless the work is destructive. */
	if (!destructive && heartbeat_is_fresh(RENEW_MS))
		return;

	/* The work must be replicated: a pop from a replicated queue, or an entry for the WAL. */
	if (!is_replicated)
	{
		qlog_lock_state_shared();
		is_replicated = qc_plan_would_travel(qlog_state, plan);
		qlog_unlock_state();
	}
	if (is_replicated)
		heartbeat_take_xid();
}

/*
 * At the end of any transaction: if it has written a commit record, publish the record's time as
 * that of the last heartbeat.
 */
void
qlog_heartbeat_end_xact(bool committed)
{
	bool		has_commit_record = committed && TransactionIdIsValid(GetTopTransactionIdIfAny());

	leased = false;

	/* All backends share this value, so it is updated only about once in NOTE_MS. */
	if (has_commit_record && !heartbeat_is_fresh(NOTE_MS))
		pg_atomic_write_u64(&qlog_shared->heartbeats.at, (uint64) GetCurrentTransactionStopTimestamp());
}
