/*
 * blame.h
 *		Deciding whether a rollback counts as a failure of the leased messages.
 *
 * The only evidence is the SQLSTATE of the error, and whether the process is exiting. ROLLBACK and
 * ROLLBACK TO come without any error, and are charged to the messages.
 *
 * An exception block of PL/pgSQL forgets the error before it rolls its subtransaction back, even if
 * no handler matches. A procedure's COMMIT that fails does the same. So the SQLSTATE is noted when
 * the error is raised, and the newest error since the last pop decides. That is the wrong one if a
 * handler catches a second error or pops, and then raises the first again. A notice with the
 * SQLSTATE of an error misleads us too, because a callback cannot ask for the level on all versions
 * of PostgreSQL. The price is one attempt more or less.
 *
 * The callers are xact_leases.c and the transactions of handlers.
 */
#ifndef QLOG_XACT_BLAME_H
#define QLOG_XACT_BLAME_H

#include "postgres.h"

/* Call this before each pop, so that errors are noted even if an exception block catches them. */
extern void qlog_blame_watch(void);

/* Treat any rollback as a conflict, or stop doing so. The next pop stops it too. */
extern void qlog_blame_spare(bool spare);

/* Is this a clash with another transaction, a lack of resources, an unavailable lock, a late answer or a lost node of Citus? */
extern bool qlog_blame_is_conflict(int sqlstate);

/* Is this one of the errors for a lost node that Citus raises as XX000, and are two phases on? The message may be NULL. */
extern bool qlog_blame_names_lost_node(int sqlstate, const char *message);

/* QC_RELEASE_* for leases of the (sub)transaction that is being rolled back.	 Never raises. */
extern uint8 qlog_blame(void);

#endif							/* QLOG_XACT_BLAME_H */
