/*
 * namelock.c
 *		Heavyweight locks on databases, names and ids of queues, partitions and groups.
 */
#include "pg/catalog/namelock.h"

#include "miscadmin.h"

#include "core/state/state.h"

/* The kind of the locked object, kept in field 4 of the tag. */
typedef enum LockClass
{
	LOCK_DATABASE = 0x7101,
	LOCK_QUEUE,
	LOCK_PARTITION,
	LOCK_GROUP,
	LOCK_QUEUE_ID,
	LOCK_SIDE,
	LOCK_ROWS,
	LOCK_RESTORE,
	LOCK_PUSHES,
	LOCK_DEAD_JOBS,
	LOCK_PURGE_CALLS
} LockClass;

static LOCKTAG
namelock_tag(LockClass class, Oid database, uint64 hash)
{
	LOCKTAG		tag = {.locktag_field1 = database, .locktag_field2 = (uint32) (hash >> 32),
		.locktag_field3 = (uint32) hash, .locktag_field4 = class,
		.locktag_type = LOCKTAG_USERLOCK, .locktag_lockmethodid = DEFAULT_LOCKMETHOD};

	return tag;
}

LOCKTAG
qlog_tag_database(Oid database)
{
	return namelock_tag(LOCK_DATABASE, database, 0);
}

LOCKTAG
qlog_tag_queue(Oid database, QlogName name)
{
	return namelock_tag(LOCK_QUEUE, database, qc_hash_name(database, name.text, name.len));
}

LOCKTAG
qlog_tag_queue_id(uint64 queue)
{
	return namelock_tag(LOCK_QUEUE_ID, MyDatabaseId, queue);
}

LOCKTAG
qlog_tag_partition(Oid database, uint64 queue, QlogName name)
{
	return namelock_tag(LOCK_PARTITION, database, qc_hash_name(queue, name.text, name.len));
}

LOCKTAG
qlog_tag_group(Oid database, uint64 queue, QlogName name)
{
	return namelock_tag(LOCK_GROUP, database, qc_hash_name(queue, name.text, name.len));
}

void
qlog_group_lock(uint64 queue, QlogName name)
{
	LOCKTAG		tag = qlog_tag_group(MyDatabaseId, queue, name);

	(void) LockAcquire(&tag, ExclusiveLock, false, false);
}

void
qlog_group_unlock(uint64 queue, QlogName name)
{
	LOCKTAG		tag = qlog_tag_group(MyDatabaseId, queue, name);

	LockRelease(&tag, ExclusiveLock, false);
}

void
qlog_lock_database(Oid database)
{
	LOCKTAG		tag = qlog_tag_database(database);

	(void) LockAcquire(&tag, ExclusiveLock, false, false);
}

void
qlog_lock_name(QlogName name, LOCKMODE mode)
{
	LOCKTAG		database = qlog_tag_database(MyDatabaseId);
	LOCKTAG		tag = qlog_tag_queue(MyDatabaseId, name);

	(void) LockAcquire(&database, RowExclusiveLock, false, false);
	(void) LockAcquire(&tag, mode, false, false);
}

bool
qlog_try_lock_name(QlogName name, LOCKMODE mode)
{
	LOCKTAG		database = qlog_tag_database(MyDatabaseId);
	LOCKTAG		tag = qlog_tag_queue(MyDatabaseId, name);

	return LockAcquire(&database, RowExclusiveLock, false, true) != LOCKACQUIRE_NOT_AVAIL &&
		LockAcquire(&tag, mode, false, true) != LOCKACQUIRE_NOT_AVAIL;
}

void
qlog_lock_queue(const QlogQueue *queue)
{
	LOCKTAG		tag = qlog_tag_queue_id(queue->id);

	(void) LockAcquire(&tag, ExclusiveLock, false, false);
}

void
qlog_lock_side(uint64 side)
{
	LOCKTAG		tag = namelock_tag(LOCK_SIDE, MyDatabaseId, side);

	(void) LockAcquire(&tag, ExclusiveLock, false, false);
}

bool
qlog_lock_side_shared(uint64 side, bool wait)
{
	LOCKTAG		tag = namelock_tag(LOCK_SIDE, MyDatabaseId, side);

	return LockAcquire(&tag, RowExclusiveLock, false, !wait) != LOCKACQUIRE_NOT_AVAIL;
}

void
qlog_keep_queue(uint64 queue)
{
	LOCKTAG		tag = qlog_tag_queue_id(queue);

	(void) LockAcquire(&tag, RowShareLock, false, false);
}

bool
qlog_lock_pushes(uint64 queue, LOCKMODE mode, bool wait)
{
	LOCKTAG		tag = namelock_tag(LOCK_PUSHES, MyDatabaseId, queue);

	return LockAcquire(&tag, mode, false, !wait) != LOCKACQUIRE_NOT_AVAIL;
}

void
qlog_lock_dead_jobs(uint64 queue, LOCKMODE mode)
{
	LOCKTAG		tag = namelock_tag(LOCK_DEAD_JOBS, MyDatabaseId, queue);

	(void) LockAcquire(&tag, mode, false, false);
}

LOCKTAG
qlog_tag_purge_calls(uint64 queue)
{
	return namelock_tag(LOCK_PURGE_CALLS, MyDatabaseId, queue);
}

bool
qlog_lock_rows(uint32 stripe, bool wait)
{
	LOCKTAG		tag = namelock_tag(LOCK_ROWS, MyDatabaseId, stripe);

	return LockAcquire(&tag, ExclusiveLock, false, !wait) != LOCKACQUIRE_NOT_AVAIL;
}

void
qlog_lock_restore(LOCKMODE mode)
{
	LOCKTAG		tag = namelock_tag(LOCK_RESTORE, MyDatabaseId, 0);

	(void) LockAcquire(&tag, mode, false, false);
}
