/*
 * calls.h
 *		The call of a handler's function that each backend is making, so that the delete of its message can cancel it.
 *
 * A backend shows its call without a lock. The deleting transaction sends SIGINT only while that call is shown, and the
 * backend has received the signal when it has ended the call. So the signal never reaches another job.
 *
 * A call must also see the functions and handlers that were committed with its message. But a message becomes visible
 * before PostgreSQL sends the invalidations of its transaction. So such a transaction shows its xid, whose lock is
 * released only after the invalidations, and the call waits for that lock. Only that wait can raise an error.
 */
#ifndef QLOG_SHARED_CALLS_H
#define QLOG_SHARED_CALLS_H

#include "postgres.h"

#define QLOG_WHOLE_LEASE 0		/* in the place of a partition: the call has all messages of its
								 * lease */

/* A message in a lease. For qlog_calls_stop, give either the queue alone, which means all its messages, or all but the queue. */
typedef struct QlogLeased
{
	uint64		lease;
	uint64		partition;
	uint64		position;
	uint64		queue;
} QlogLeased;

extern Size qlog_calls_size(void);
extern void qlog_calls_init(void *block, bool fresh);

/*
 * Show a call of this backend. Returns true if a delete may have come too early to see it. Then the caller must check
 * that the lease still has the message.
 */
extern bool qlog_calls_begin(QlogLeased message);

/* Has a delete stopped the call that is shown? A signal handler may ask. */
extern bool qlog_calls_is_stopped(void);

/* End the call, if one is shown. Returns true if it was stopped. */
extern bool qlog_calls_end(void);

/* Stop the calls for these messages, whose delete has committed and is settled. */
extern void qlog_calls_stop(const QlogLeased *messages, uint32 n);

/* Note that this transaction changes a catalog or a handler. A needless note is harmless. */
extern void qlog_calls_note_change(void);

/* Show a noted change. Call it when the transaction has committed, before its messages become visible. */
extern void qlog_calls_show_change(void);

/* After a pop, wait until the transactions that have shown a change have sent their invalidations. No lock may be held. */
extern void qlog_calls_await_changes(void);

#endif							/* QLOG_SHARED_CALLS_H */
