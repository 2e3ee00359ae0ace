/*
 * update_locks.h
 *		Taking all locks of an ALTER EXTENSION ... UPDATE before its script runs.
 *
 * A script locks the tables and views of an extension one by one, and applications use them in any
 * order. So either side could fail with a deadlock, and a released script cannot be changed.
 *
 * The update therefore locks them first, in rounds. It waits as long as needed for the first relation of a
 * round. For each further one it waits only briefly, and otherwise releases the locks of that round, well
 * before another session's deadlock_timeout is over. The next round begins with the relation that it could
 * not get. The user's lock_timeout applies to each wait.
 *
 * If several relations are never free of long transactions, brief waits would never succeed. So they grow.
 * Once they exceed deadlock_timeout, another session can be the one that fails in a deadlock.
 */
#ifndef QLOG_CATALOG_UPDATE_LOCKS_H
#define QLOG_CATALOG_UPDATE_LOCKS_H

#include "postgres.h"

#include "nodes/parsenodes.h"

/* Call this before the statement runs. It does nothing unless one of qlog's extensions is going to change. */
extern void qlog_update_lock(const AlterExtensionStmt *statement, bool is_top_level);

#endif							/* QLOG_CATALOG_UPDATE_LOCKS_H */
