/*
 * blame.h
 *		Deciding whether a rollback counts as a failure of the leased messages.
 *
 * The only evidence is the SQLSTATE of the error being handled, and whether the process is
 * exiting. A caught error (EXCEPTION in PL/pgSQL, PG_TRY with FlushErrorState) is already
 * forgotten by the time its subtransaction rolls back. ROLLBACK and ROLLBACK TO come without any
 * error. All these cases are charged to the messages.
 *
 * The caller is xact_leases.c.
 */
#ifndef QLOG_COMMIT_BLAME_H
#define QLOG_COMMIT_BLAME_H

#include "postgres.h"

/* QC_RELEASE_* for leases of the (sub)transaction that is being rolled back.	 Never raises. */
extern uint8 qlog_blame(void);

#endif							/* QLOG_COMMIT_BLAME_H */
