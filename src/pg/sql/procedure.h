/*
 * procedure.h
 *		Ending the transaction in a procedure that is going to sleep.
 *
 * A function cannot release the snapshot of its caller's statement, but a procedure can, by ending
 * the transaction. So its call is refused where it cannot commit, or would commit the caller's
 * work.
 */
#ifndef QLOG_SQL_PROCEDURE_H
#define QLOG_SQL_PROCEDURE_H

#include "pg/base/args.h"

#define QLOG_WAIT_DEFAULT (30 * USECS_PER_SEC)	/* if the argument wait is NULL */

/*
 * Raise 25001 or 2D000 unless this call may commit and the transaction has changed nothing. The
 * name of the procedure is for the message.
 */
extern void qlog_procedure_check(FunctionCallInfo fcinfo, const char *name);

/*
 * Commit, and begin a transaction that has no snapshot or lock. The current memory context
 * survives. Raises 25001 if a statement around the call keeps a snapshot.
 */
extern void qlog_procedure_commit(const char *name);

#endif							/* QLOG_SQL_PROCEDURE_H */
