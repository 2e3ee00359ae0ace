/*
 * calls.c
 *		The calls of handlers' functions in shared memory (calls.h).
 */
#include "pg/shared/calls.h"

#include <signal.h>

#include "access/xact.h"
#include "miscadmin.h"
#include "port/atomics.h"
#include "storage/lock.h"
#include "storage/shmem.h"

#include "pg/base/compat.h"

/* The low bits of Shown.state. The others count the calls, so that a stop cannot hit a later one. */
#define CALL_NONE		0
#define CALL_RUNNING	1
#define CALL_STOPPING	2		/* the signal is being sent */
#define CALL_STOPPED	3
#define CALL_PHASE		3

/* The call of one backend. Its pid and message change only while its phase is CALL_NONE. */
typedef struct Shown
{
	pg_atomic_uint32 state;
	pid_t		pid;
	QlogLeased	message;
	pg_atomic_uint32 changer;	/* the xid of its last change, until a handler has waited for it */
	char		padding[PG_CACHE_LINE_SIZE];	/* keeps busy backends out of each other's way */
} Shown;

/* The calls of all backends. */
typedef struct Calls
{
	pg_atomic_uint32 stops;		/* counts qlog_calls_stop */
	pg_atomic_uint32 changes;	/* counts the changes that were shown */
	char		padding[PG_CACHE_LINE_SIZE];
	Shown		shown[FLEXIBLE_ARRAY_MEMBER];	/* MaxBackends */
} Calls;

static Calls *calls;
static bool has_change;			/* that is not shown yet */

static Shown *
calls_mine(void)
{
	return &calls->shown[QLOG_MY_BACKEND - 1];
}

Size
qlog_calls_size(void)
{
	return add_size(offsetof(Calls, shown), mul_size((Size) MaxBackends, sizeof(Shown)));
}

void
qlog_calls_init(void *block, bool fresh)
{
	calls = block;
	if (!fresh)
		return;
	pg_atomic_init_u32(&calls->stops, 0);
	pg_atomic_init_u32(&calls->changes, 0);
	for (int i = 0; i < MaxBackends; i++)
	{
		pg_atomic_init_u32(&calls->shown[i].state, CALL_NONE);
		pg_atomic_init_u32(&calls->shown[i].changer, InvalidTransactionId);
	}
}

/*
 * Publish the message that this backend's handler is about to run, so that a delete can cancel the
 * call. Returns true if any qlog_calls_stop has run since the last call, and may have missed this
 * one.
 *
 * Both functions write first and read afterwards, with a barrier between. So either the stop sees
 * the call, or the call sees the new count of stops.
 */
bool
qlog_calls_begin(QlogLeased message)
{
	static uint32 stops_seen;
	Shown	   *mine = calls_mine();
	uint32		stops_before = stops_seen;

	Assert((pg_atomic_read_u32(&mine->state) & CALL_PHASE) == CALL_NONE);
	mine->pid = MyProcPid;
	mine->message = message;
	(void) pg_atomic_fetch_add_u32(&mine->state, CALL_RUNNING);
	stops_seen = pg_atomic_read_u32(&calls->stops);
	return stops_seen != stops_before;
}

/* Has a delete of its message cancelled this backend's running call? */
bool
qlog_calls_is_stopped(void)
{
	return (pg_atomic_read_u32(&calls_mine()->state) & CALL_PHASE) >= CALL_STOPPING;
}

/*
 * Withdraw this backend's published call, and return true if a delete has cancelled it. The
 * state's low bits return to CALL_NONE, and the call counter above them advances.
 */
bool
qlog_calls_end(void)
{
	Shown	   *mine = calls_mine();
	uint32		state = pg_atomic_read_u32(&mine->state);
	uint32		next = (state | CALL_PHASE) + 1;

	if ((state & CALL_PHASE) == CALL_NONE)
		return false;

	/* The exchange fails if another backend has just begun to stop the call. */
	if ((state & CALL_PHASE) == CALL_RUNNING && pg_atomic_compare_exchange_u32(&mine->state, &state, next))
		return false;

	/* Wait until the signal is sent. A system call after that lets it arrive. */
	while ((pg_atomic_read_u32(&mine->state) & CALL_PHASE) == CALL_STOPPING)
		pg_usleep(1000);
	pg_usleep(1);
	(void) pg_atomic_exchange_u32(&mine->state, next);
	return true;
}

/*
 * Is the running call's message among the n deleted ones? An entry has a queue only if that whole
 * queue was dropped. A call with QLOG_WHOLE_LEASE works on all messages of its lease.
 */
static bool
calls_concerns(QlogLeased called, const QlogLeased *messages, uint32 n)
{
	for (const QlogLeased *message = messages; message < messages + n; message++)
	{
		bool		same_place = called.partition == message->partition && called.position == message->position;

		if (called.queue == message->queue)
			return true;
		if (called.lease == message->lease && (same_place || called.partition == QLOG_WHOLE_LEASE))
			return true;
	}
	return false;
}

/* Send a cancel to each backend whose handler is running one of these deleted messages. */
void
qlog_calls_stop(const QlogLeased *messages, uint32 n)
{
	if (n == 0)
		return;
	(void) pg_atomic_fetch_add_u32(&calls->stops, 1);
	for (Shown *shown = calls->shown; shown < calls->shown + MaxBackends; shown++)
	{
		uint32		state = pg_atomic_read_u32(&shown->state);
		uint32		number = state & ~CALL_PHASE;

		pg_read_barrier();
		if ((state & CALL_PHASE) != CALL_RUNNING || !calls_concerns(shown->message, messages, n))
			continue;

		/* This fails if the call has ended, and then its message may have been read wrongly too. */
		if (!pg_atomic_compare_exchange_u32(&shown->state, &state, number | CALL_STOPPING))
			continue;

		/* As pg_cancel_backend() does, signal the programs that the backend has started too. */
		(void) kill(-shown->pid, SIGINT);
		(void) pg_atomic_exchange_u32(&shown->state, number | CALL_STOPPED);
	}
}

void
qlog_calls_note_change(void)
{
	has_change = true;
}

/*
 * If this transaction has changed a catalog or a handler, publish its xid, on which
 * qlog_calls_await_changes waits.
 */
void
qlog_calls_show_change(void)
{
	if (has_change && TransactionIdIsValid(GetTopTransactionIdIfAny()))
	{
		(void) pg_atomic_exchange_u32(&calls_mine()->changer, GetTopTransactionIdIfAny());
		(void) pg_atomic_fetch_add_u32(&calls->changes, 1);
	}
	has_change = false;
}

/*
 * Wait for the committing transactions that have changed a catalog or a handler, so that their
 * invalidations have been sent. The state lock, which the commit and the pop both take, makes the
 * count at least as new as the messages.
 */
void
qlog_calls_await_changes(void)
{
	static uint32 changes_seen;
	uint32		changes = pg_atomic_read_u32(&calls->changes);

	if (changes == changes_seen)
		return;
	pg_read_barrier();
	for (Shown *shown = calls->shown; shown < calls->shown + MaxBackends; shown++)
	{
		TransactionId xid = pg_atomic_read_u32(&shown->changer);
		LOCKTAG		tag;

		if (!TransactionIdIsValid(xid))
			continue;

		/* XactLockTableWait() would also look the xid up, which may be too old for that. */
		SET_LOCKTAG_TRANSACTION(tag, xid);
		(void) LockAcquire(&tag, ShareLock, false, false);
		(void) LockRelease(&tag, ShareLock, false);
		(void) pg_atomic_compare_exchange_u32(&shown->changer, &xid, InvalidTransactionId);
	}
	pg_memory_barrier();
	changes_seen = changes;
}
