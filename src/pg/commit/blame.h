/*
 * blame.h
 *		Whose failure is a rollback: of the messages that the transaction had taken, or of something else?
 *
 * What can be known is the SQLSTATE of the error that is being handled, and that the process ends.	 An error that somebody has
 * caught (EXCEPTION in PL/pgSQL, PG_TRY with FlushErrorState) is not known any more when the subtransaction is rolled back, and
 * ROLLBACK and ROLLBACK TO are what a client says of its own: all these are charged to the messages.
 *
 * Callers: xact_leases.c.
 */
#ifndef QLOG_COMMIT_BLAME_H
#define QLOG_COMMIT_BLAME_H

#include "postgres.h"

/* QC_RELEASE_* for leases of the (sub)transaction that is being rolled back.	 Never raises. */
extern uint8 qlog_blame(void);

#endif							/* QLOG_COMMIT_BLAME_H */
