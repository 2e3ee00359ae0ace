/*
 * namelock.h
 *		Heavyweight locks that serialize changes to queues, partitions and groups.
 *
 * A name is locked by its database and its hash until the transaction ends. Creating, dropping and
 * renaming take ExclusiveLock. Other changes take ShareUpdateExclusiveLock, which does not block
 * the brief RowShareLock of a lookup. An object that a push creates implicitly is locked only
 * during its creation.
 *
 * The tags have the class USERLOCK, which PostgreSQL has not used since contrib/userlock was
 * removed. They appear in pg_locks and take part in deadlock detection, but never conflict with
 * advisory locks or the server's own. Two names with the same hash merely wait for each other.
 */
#ifndef QLOG_CATALOG_NAMELOCK_H
#define QLOG_CATALOG_NAMELOCK_H

#include "pg/xact/stage.h"

#include "storage/lock.h"

/* Tags for brief locks. The order is: database, queue name, queue id, partition or group. */
extern LOCKTAG qlog_tag_database(Oid database);
extern LOCKTAG qlog_tag_queue(Oid database, QlogName name);
extern LOCKTAG qlog_tag_queue_id(uint64 queue);
extern LOCKTAG qlog_tag_partition(Oid database, uint64 queue, QlogName name);
extern LOCKTAG qlog_tag_group(Oid database, uint64 queue, QlogName name);

/* Wait for others that change this name; the lock is kept until the transaction ends. */
extern void qlog_lock_name(QlogName name, LOCKMODE mode);

/* Likewise, but return false instead of waiting. */
extern bool qlog_try_lock_name(QlogName name, LOCKMODE mode);

/* Before a drop, lock out qlog_queue_lock, by the queue's id, until the transaction ends. */
extern void qlog_lock_queue(const QlogQueue *queue);

/* Lock the name of a consumer group until the transaction ends or qlog_group_unlock is called. */
extern void qlog_group_lock(uint64 queue, QlogName name);
extern void qlog_group_unlock(uint64 queue, QlogName name);

/* Keep others from creating or dropping queues in the database until the transaction ends. */
extern void qlog_lock_database(Oid database);

/* Keep others from removing dead letters from the side queue until the transaction ends. */
extern void qlog_lock_side(uint64 side);

/* The same in a shared mode, for those who lock single letters. Returns false if it would have to wait, and may not. */
extern bool qlog_lock_side_shared(uint64 side, bool wait);

/* Keep others from dropping or replacing the queue until the transaction ends. Unlike qlog_queue_lock, it checks nothing. */
extern void qlog_keep_queue(uint64 queue);

/*
 * Until the transaction ends, declare that it adds messages to a numbered queue (RowExclusiveLock), or wait for
 * all that do and keep others from it (ExclusiveLock). Returns false if it would have to wait, and may not.
 */
extern bool qlog_lock_pushes(uint64 queue, LOCKMODE mode, bool wait);

/*
 * Until the transaction ends, declare that it sends events to dead jobs of the queue (ShareLock), or that it
 * redrives such jobs to another queue (RowExclusiveLock). Each kind waits only for the other.
 */
extern void qlog_lock_dead_jobs(uint64 queue, LOCKMODE mode);

/* The tag that the call of a purge locks briefly (RowExclusiveLock), and that a seek keeps from its check to its end (ShareLock). */
extern LOCKTAG qlog_tag_purge_calls(uint64 queue);

/* Lock a stripe of stored rows (record.c) until the transaction ends. Returns false if it would have to wait. */
extern bool qlog_lock_rows(uint32 stripe, bool wait);

/* Lock the restoring of this database's queues (restore.c) until the transaction ends. */
extern void qlog_lock_restore(LOCKMODE mode);

#endif							/* QLOG_CATALOG_NAMELOCK_H */
