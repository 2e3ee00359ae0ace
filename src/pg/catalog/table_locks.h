/*
 * table_locks.h
 *		Refusing a LOCK that would stop the handlers, schedules and jobs of other roles.
 *
 * PostgreSQL lets a role that may change rows take any lock, and a lock on a view extends to its tables. All roles
 * may change their own rows through the views of qlog_jobs. So only the owner of a relation of qlog or qlog_jobs
 * may lock it in a stronger mode than a write takes.
 */
#ifndef QLOG_CATALOG_TABLE_LOCKS_H
#define QLOG_CATALOG_TABLE_LOCKS_H

#include "postgres.h"

#include "nodes/parsenodes.h"

/* Call this before the statement runs. It takes no lock on the relations, and raises 42501. */
extern void qlog_table_locks_check(const LockStmt *statement);

#endif							/* QLOG_CATALOG_TABLE_LOCKS_H */
