/*
 * lookup.h
 *		Finding, creating and dropping queues on behalf of SQL functions.
 *
 * A lookup tries the transaction's staged changes, then the backend's cache (names.h), then the
 * shared state. These functions take the state lock themselves, and may wait for the lock on a
 * name (namelock.h).
 */
#ifndef QLOG_CATALOG_LOOKUP_H
#define QLOG_CATALOG_LOOKUP_H

#include "pg/catalog/acl.h"
#include "pg/catalog/create.h"
#include "pg/catalog/stored.h"

/*
 * Fill in *queue if the name exists for this transaction. If the name is not cached, this waits
 * for any transaction that is creating, dropping or renaming it. No privilege is checked.
 *
 * A queue that only has a stored row is created from it at once. Raises 55000 for any missing name
 * while the database's queues are stranded (moved.h).
 */
extern bool qlog_queue_find(QlogName name, QlogQueue *queue);

/* The same for a view, which neither waits for a name nor creates a queue. */
extern bool qlog_queue_find_present(QlogName name, QlogQueue *queue);

/*
 * Lock a name for a new queue until the transaction ends. If the name is taken, return false and
 * keep no lock, so that the queue's users are not held up. Waits for a transaction that is
 * creating, dropping or renaming the queue.
 */
extern bool qlog_queue_lock_free_name(QlogName name);

/* What to do about stranded queues. */
typedef enum QlogStranded
{
	QLOG_STRANDED_WARN,
	QLOG_STRANDED_REFUSE,
	QLOG_STRANDED_CREATE		/* without their messages */
} QlogStranded;

/* Create all queues that only have a stored row. Returns false if some are left, or there is no table. */
extern bool qlog_queue_create_stored(QlogStranded stranded);

/* Is the queue of this row stranded? */
extern bool qlog_queue_is_stranded(const QlogStored *row);

/* Are this database's queues stranded? *row is then the first of them. It waits for no lock, and works on a standby. */
extern bool qlog_queue_first_stranded(QlogStored *row);

/* Like qlog_queue_find, but raise 42704 if the queue does not exist. */
extern void qlog_queue_require(QlogName name, QlogQueue *queue);

/* Like qlog_queue_require, and raise 42501 if the current role lacks the privilege. */
extern void qlog_queue_get(QlogName name, AclMode privilege, QlogQueue *queue);

/* Like qlog_queue_get with the privilege pop, for a call that only reads: pg_read_all_data may too. */
extern void qlog_queue_get_readable(QlogName name, QlogQueue *queue);

/* Like qlog_queue_find, but by id within this database, and without waiting for a name. */
extern bool qlog_queue_by_id(uint64 id, QlogQueue *queue);

/*
 * Find the queue for a push. Raises 42501 without the privilege, 55000 if pushes are paused, and
 * 53400 if the queue is full.
 *
 * A missing queue raises 42704 unless qlog.auto_create is on. It is then created with default
 * options, if the role may create queues. The creation commits at once, unless this transaction
 * has itself freed the name.
 */
extern void qlog_queue_for_push(QlogName name, QlogQueue *queue);

/* Create a missing queue in that way, with `group` as its only consumer group. */
extern void qlog_queue_create_for_group(QlogName name, QlogName group, QlogQueue *queue);

/* Is the queue missing, and would a push by the current role create it? */
extern bool qlog_queue_would_be_created(QlogName name);

/* Create such a queue as a push would, but with these options. */
extern void qlog_queue_create_for_push(QlogName name, const QcOptions *options);

/* Like qlog_acl_sees, given fields copied from the state. The ACL is looked up if needed. */
extern bool qlog_queue_seen(uint64 id, Oid owner, uint8 flags);

/*
 * Likewise for the ids of leases and messages, which are shown to roles that may pop, manage or
 * monitor. A role that may only push could cancel the messages of others by their ids.
 */
extern bool qlog_queue_shows_ids(uint64 id, Oid owner, uint8 flags);

/* zstd level for pushes to the queue. */
extern int	qlog_queue_level(const QlogQueue *queue);

/*
 * Keep a committed queue from being dropped while an object is added to it, whose entry could
 * otherwise not be applied. Takes heavyweight locks, and raises 42704 if the queue is gone.
 */
extern void qlog_queue_lock(const QlogQueue *queue, QlogName name);
extern void qlog_queue_unlock(const QlogQueue *queue);

/*
 * Raise 40001 if the queue has been frozen or replaced since it was looked up, because its
 * replication was switched on. Takes the state lock in shared mode.
 */
extern void qlog_queue_check_replaced(const QlogQueue *queue);

/* Stage a new queue whose name the caller has locked. Assigns an xid, as the commit decides it. */
extern void qlog_create_queue(QlogName name, const QcOptions *options);

/* Stage the drop of a queue that the caller has locked, and assign an xid. */
extern void qlog_drop_queue(const QlogQueue *queue, QlogName name);

#endif							/* QLOG_CATALOG_LOOKUP_H */
