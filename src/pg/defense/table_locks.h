/*
 * table_locks.h
 *		Refusing a LOCK that would stop the handlers, schedules and jobs of other roles.
 *
 * PostgreSQL lets a role that may change rows take any lock, and a lock on a view extends to its tables. All roles
 * may change their own rows through the views of qlog_jobs. So only the owner of a relation of qlog or qlog_jobs
 * may lock it in a stronger mode than a write takes.
 */
#ifndef QLOG_DEFENSE_TABLE_LOCKS_H
#define QLOG_DEFENSE_TABLE_LOCKS_H

#include "postgres.h"

#include "nodes/parsenodes.h"
#include "storage/lockdefs.h"

/* What the check after a LOCK needs to know. */
typedef struct QlogLockCheck
{
	LOCKMODE	mode;			/* NoLock if there is nothing to check */
	List	   *earlier;		/* the relations that were locked in this mode before */
} QlogLockCheck;

/* Call these before and after the statement runs. Both raise 42501, and the rollback releases the locks. */
extern QlogLockCheck qlog_table_locks_before(const LockStmt *statement);
extern void qlog_table_locks_after(const QlogLockCheck *check);

#endif							/* QLOG_DEFENSE_TABLE_LOCKS_H */
