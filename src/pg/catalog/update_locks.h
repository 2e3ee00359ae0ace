/*
 * update_locks.h
 *		Taking all locks of an ALTER EXTENSION ... UPDATE before its script runs.
 *
 * A script locks the tables and views of an extension one by one, and applications use them in any
 * order. So either side could fail with a deadlock, and a released script cannot be changed.
 *
 * The update therefore locks them first, in rounds. A round waits for each relation only briefly, and otherwise releases
 * its locks, well before another session's deadlock_timeout is over. Beside busy sessions, some transaction is always in
 * the way. So each session that has a relation locked, and each new one, is "held back" before its next transaction.
 *
 * Sessions are held back only for a while, since the update may be behind one long transaction. It then lets them go,
 * and waits for the relation that it could not get. The next attempt takes twice as long.
 *
 * Only BEGIN and a handler can be held back. To get past other transactions, the brief waits grow too. Once they exceed
 * deadlock_timeout, another session can be the one that fails in a deadlock. The user's lock_timeout limits all of this.
 */
#ifndef QLOG_CATALOG_UPDATE_LOCKS_H
#define QLOG_CATALOG_UPDATE_LOCKS_H

#include "postgres.h"

#include "nodes/parsenodes.h"

/* Call this before the statement runs. It does nothing unless one of qlog's extensions is going to change. */
extern void qlog_update_lock(const AlterExtensionStmt *statement, bool is_top_level);

/* Call this at the start of a transaction, before it locks anything. It waits while an update holds this session back. */
extern void qlog_update_give_way(void);

#endif							/* QLOG_CATALOG_UPDATE_LOCKS_H */
