/*
 * xact_leases.h
 *		Leases that pops of the current transaction have taken, and the log credit with which they will end.
 *
 * A lease must be released when its (sub)transaction rolls back, and confirmed when it commits; at both moments nothing
 * may be raised any more.  So the credit is taken before the pop.	Leases of one subtransaction share credits, of which
 * the last is replaced by one of twice the size when it is used up, up to a limit.
 *
 * Callers: pg/sql/pop.c; stage.c and xact.c at the end of (sub)transactions.
 */
#ifndef QLOG_COMMIT_XACT_LEASES_H
#define QLOG_COMMIT_XACT_LEASES_H

#include "postgres.h"

/*
 * Make sure that one more lease of the current subtransaction can be held.  below is the number of credits
 * of the outer subtransactions, as qlog_stage_enter returns it.  May wait, may raise 53100, 53200.
 */
extern void qlog_xact_leases_prepare(uint32 below);

/* Hold this lease: cannot fail, after qlog_xact_leases_prepare. May be called under the state lock. */
extern void qlog_xact_leases_add(uint64 lease, uint32 messages);

/* Credits in use: where a subtransaction begins. */
extern uint32 qlog_xact_leases_count(void);

/* ROLLBACK: all that the transaction holds is about to come back, and comes back together, whatever savepoints it was taken in. */
extern void qlog_xact_leases_ending(void);

/* Release the leases of all credits from this one on.	Never raises. */
extern void qlog_xact_leases_abort(uint32 from);

/* The transaction has committed: what is still leased now runs for its time.  Never raises. */
extern void qlog_xact_leases_commit(void);

/* Forget the list, whose memory goes away; everything has ended before. */
extern void qlog_xact_leases_forget(void);

/* Is a transaction committing an answer to the lease?  State lock. */
extern bool qlog_lease_pinned(uint64 id);

/* Wait until no transaction is committing an answer to the lease.  No lock may be held; interrupts end the wait. */
extern void qlog_lease_await(uint64 id);

#endif							/* QLOG_COMMIT_XACT_LEASES_H */
