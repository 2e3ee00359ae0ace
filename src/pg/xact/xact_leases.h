/*
 * xact_leases.h
 *		The leases that the current transaction has taken, and the credits for ending them.
 *
 * A lease must be released if its (sub)transaction rolls back, and made to outlive it if it
 * commits. No error may be raised at either moment, so the credit for that entry is taken before
 * the delivery. The leases of one subtransaction share credits. A full credit is replaced by one of
 * twice the size, up to a limit.
 *
 * Pops add leases; stage.c and xact.c end them.
 */
#ifndef QLOG_XACT_XACT_LEASES_H
#define QLOG_XACT_XACT_LEASES_H

#include "pg/base/compat.h"

/*
 * Provide the memory for one more lease of the current subtransaction. below is the number of
 * credits of the outer subtransactions, as qlog_stage_enter returns it. May wait, may raise 53100,
 * 53200.
 */
extern void qlog_xact_leases_prepare(uint32 below);

/*
 * Make sure that this lease has its credit, with room to put back so many more messages in slices.
 * The first form runs in the pop's own hold of the state
 * lock, so a pop that finds nothing takes no credit. If it returns false, call the second form
 * without the lock. That may wait, and may raise 53100.
 */
extern bool qlog_xact_leases_credit_in_passing(uint32 messages);
extern void qlog_xact_leases_credit(uint32 messages);

/*
 * Hold this lease, once it has its credit, or count a further slice of it.
 * Cannot fail. May be called under the state lock.
 */
extern void qlog_xact_leases_add(uint64 lease, uint32 messages);

/*
 * The complete lease whose last entry is `seq` holds a message that has failed before. Unless commits are
 * asynchronous, wait until that entry is durable, and have the commit wait too (doc/internals/protocol.md, A2).
 * Hold no lock. A cancel ends the wait for the standbys with an error.
 */
extern void qlog_xact_leases_redelivered(uint64 seq, bool travels);

/* Return the number of credits in use, which marks the beginning of a subtransaction. */
extern uint32 qlog_xact_leases_count(void);

/*
 * Announce a ROLLBACK. All messages of the transaction then come back as one batch, whichever
 * savepoints they were popped in.
 */
extern void qlog_xact_leases_ending(void);

/*
 * If a conflict rolls this lease back, let its messages wait as core/delivery/conflict.h says. A handler needs this for
 * its COMMIT, after which it is too late for a nack. Only the newest call counts.
 */
extern void qlog_xact_leases_wait_after_conflict(uint64 lease);

/* Is this known to be a lease whose pop was rolled back, in any session? Older ones are forgotten. Takes the state lock. */
extern bool qlog_xact_leases_was_rolled_back(uint64 lease);

/* Release the leases of all credits from this one on.	Never raises. */
extern void qlog_xact_leases_abort(uint32 from);

/* After the commit, let the remaining leases run until they expire, even over a crash (A1). Never raises. */
extern void qlog_xact_leases_commit(void);

/* Forget the list, whose memory goes away; everything has ended before. */
extern void qlog_xact_leases_forget(void);

/* A wait for another transaction's commit, which itself waits for nobody. It begins as zeros. */
typedef struct QlogPause
{
	long		ms;
	int64		began;
} QlogPause;

/* Sleep a little longer than the last time. Raises 55P03 once lock_timeout is over. No lock may be held. */
extern void qlog_pause_for_commit(QlogPause *pause);

/* This process, as QcFlight.pinner names it. */
#define QLOG_MY_PINNER ((uint32) QLOG_PROC_NUMBER() + 1)

/*
 * Return the transaction of a process that has a pin. The caller holds the state lock since it saw
 * the pin. Without the lock, it can then wait in VirtualXactLock(), which returns once the pin has ended.
 */
extern VirtualTransactionId qlog_pinner_transaction(uint32 pinner);

#endif							/* QLOG_XACT_XACT_LEASES_H */
