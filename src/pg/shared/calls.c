/*
 * calls.c
 *		The calls of handlers' functions in shared memory (calls.h).
 *
 * Each backend publishes ("shows") the message for which it is running a handler's function. A
 * transaction that deletes the message can then cancel ("stop") that call. A backend also
 * publishes the xid of a commit that has changed a catalog or a handler, so that handlers can wait
 * for its invalidations.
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
#define CALL_PHASE_MASK		3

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

/* Return this backend's entry in shared memory. */
static Shown *
calls_mine(void)
{
	return &calls->shown[QLOG_MY_BACKEND - 1];
}

/* Return the bytes of shared memory that this module needs. */
Size
qlog_calls_size(void)
{
	return add_size(offsetof(Calls, shown), mul_size((Size) MaxBackends, sizeof(Shown)));
}

/* Attach to this module's shared memory in `block`, and initialize it if it is new (`fresh`). */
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
 * call.
 *
 * Returns true if any qlog_calls_stop has run since this backend's previous call. That delete may
 * have come too early to see this call, so the caller must check that its lease still has the
 * message.
 */
bool
qlog_calls_begin(QlogLeased message)
{
	static uint32 stops_seen;
	Shown	   *mine = calls_mine();
	uint32		stops_before = stops_seen;

	Assert((pg_atomic_read_u32(&mine->state) & CALL_PHASE_MASK) == CALL_NONE);
	mine->pid = MyProcPid;
	mine->message = message;

	/*
	 * Set the phase to CALL_RUNNING, which is a full barrier, and then read the count of stops.
	 * qlog_calls_stop does the reverse. So either it sees this call, or we see its new count.
	 */
	(void) pg_atomic_fetch_add_u32(&mine->state, CALL_RUNNING);
	stops_seen = pg_atomic_read_u32(&calls->stops);
	return stops_seen != stops_before;
}

/* Has a delete of its message cancelled this backend's running call? */
bool
qlog_calls_is_stopped(void)
{
	return (pg_atomic_read_u32(&calls_mine()->state) & CALL_PHASE_MASK) >= CALL_STOPPING;
}

/* End this backend's published call, if there is one. Returns true if a delete has cancelled it. */
bool
qlog_calls_end(void)
{
	Shown	   *mine = calls_mine();
	uint32		state = pg_atomic_read_u32(&mine->state);

	/* The carry resets the phase bits to CALL_NONE, and advances the call counter above them. */
	uint32		next = (state | CALL_PHASE_MASK) + 1;

	if ((state & CALL_PHASE_MASK) == CALL_NONE)
		return false;

	/*
	 * This is the usual case. The exchange fails if another backend has just begun to stop the
	 * call.
	 */
	if ((state & CALL_PHASE_MASK) == CALL_RUNNING && pg_atomic_compare_exchange_u32(&mine->state, &state, next))
		return false;

	/*
	 * The call was stopped. Wait until the other backend has sent its SIGINT. Then make one more
	 * system call, so that the signal arrives now, and not during the next job.
	 */
	while ((pg_atomic_read_u32(&mine->state) & CALL_PHASE_MASK) == CALL_STOPPING)
		pg_usleep(1000);
	pg_usleep(1);
	(void) pg_atomic_exchange_u32(&mine->state, next);
	return true;
}

/* Does the running call, whose message is `called`, work on any of the `n` deleted messages? */
static bool
calls_concerns(QlogLeased called, const QlogLeased *messages, uint32 n)
{
	for (const QlogLeased *message = messages; message < messages + n; message++)
	{
		bool		same_place = called.partition == message->partition && called.position == message->position;

		/* An element has its queue set only if it stands for all messages of that queue. */
		if (called.queue == message->queue)
			return true;

		/* A call with QLOG_WHOLE_LEASE works on all messages of its lease. */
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
		uint32		call_counter = state & ~CALL_PHASE_MASK;

		/* Read the message only after the state that has published it. */
		pg_read_barrier();
		if ((state & CALL_PHASE_MASK) != CALL_RUNNING || !calls_concerns(shown->message, messages, n))
			continue;

		/*
		 * Claim the call, so that its backend cannot end it before the signal is sent. This fails
		 * if the call has ended meanwhile, in which case we may have read a torn message too.
		 */
		if (!pg_atomic_compare_exchange_u32(&shown->state, &state, call_counter | CALL_STOPPING))
			continue;

		/* As pg_cancel_backend() does, signal the programs that the backend has started too. */
		(void) kill(-shown->pid, SIGINT);
		(void) pg_atomic_exchange_u32(&shown->state, call_counter | CALL_STOPPED);
	}
}

/*
 * Note that this transaction changes a catalog or a handler, for qlog_calls_show_change at commit.
 */
void
qlog_calls_note_change(void)
{
	has_change = true;
}

/*
 * At commit, before the transaction's messages become visible: if it has changed a catalog or a
 * handler, publish its xid. Handlers wait for that xid in qlog_calls_await_changes.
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
 * After a pop, wait until the committing transactions that have changed a catalog or a handler
 * have sent their invalidations. A message becomes visible before that, and its handler must not
 * run with definitions that are older than the message.
 */
void
qlog_calls_await_changes(void)
{
	static uint32 changes_seen;
	uint32		changes = pg_atomic_read_u32(&calls->changes);

	/*
	 * Usually nothing has changed since the last time. The count is at least as new as the popped
	 * messages, because the commit and the pop both take the state lock.
	 */
	if (changes == changes_seen)
		return;
	pg_read_barrier();
	for (Shown *shown = calls->shown; shown < calls->shown + MaxBackends; shown++)
	{
		TransactionId xid = pg_atomic_read_u32(&shown->changer);
		LOCKTAG		tag;

		if (!TransactionIdIsValid(xid))
			continue;

		/*
		 * Wait for the transaction's lock, which is released after the invalidations are sent.
		 * XactLockTableWait() would also look the xid up, and the xid may be too old for that.
		 */
		SET_LOCKTAG_TRANSACTION(tag, xid);
		(void) LockAcquire(&tag, ShareLock, false, false);
		(void) LockRelease(&tag, ShareLock, false);

		/* Nobody need wait for this xid again. Clear it, unless a newer one has replaced it. */
		(void) pg_atomic_compare_exchange_u32(&shown->changer, &xid, InvalidTransactionId);
	}
	pg_memory_barrier();
	changes_seen = changes;
}
