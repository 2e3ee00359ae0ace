/*
 * lock.h
 *		Locking a message as PostgreSQL locks a row (doc/internals/protocol.md, C17).
 *
 * The lock is a claim (pg/xact/claims.h) on the message's present copy, for all groups. It keeps the message
 * there until the subtransaction rolls back or the transaction ends. No lock of qlog's own may be held.
 */
#ifndef QLOG_CHANGE_LOCK_H
#define QLOG_CHANGE_LOCK_H

#include "postgres.h"

#include "nodes/lockoptions.h"

#include "pg/group/copies.h"

/* What a scan has seen of a message for one group. */
typedef struct QlogRowRef
{
	uint64		queue;
	uint64		partition;		/* 0 for a push of this transaction */
	uint64		position;
	uint64		seq;
	uint8		id[QC_ID_SIZE];
	uint32		group;
	uint32		version;		/* as in QlogHolder */
	bool		plain;			/* it is for all groups and has no dedup id, so its record need not
								 * be read */
	bool		doubtful;		/* the statement's snapshot may not see its push */
} QlogRowRef;

typedef enum QlogLockResult
{
	QLOG_LOCKED,
	QLOG_LOCKED_CHANGED,		/* it is locked, but has changed or moved since the scan */
	QLOG_LOCK_GONE,				/* the group has finished it */
	QLOG_LOCK_SKIPPED
} QlogLockResult;

/* Keep the queue from being dropped or replaced until the transaction ends. This comes before the functions below. */
extern void qlog_lock_for_change(const QlogQueue *queue, QlogName name);

/*
 * Lock a copy that the caller has seen unfinished, unless `group` has finished it since. *copy gets a
 * look from the hold that locks it. If the transaction has one snapshot, any change since that raises 40001.
 */
extern QlogLockResult qlog_lock_copy(const QlogQueue *queue, QlogName name, QlogCopy *copy, uint64 group, LockWaitPolicy policy);

/* The same for all groups, but return QLOG_LOCK_SKIPPED instead of locking a copy that a consumer holds. */
extern QlogLockResult qlog_lock_unleased(const QlogQueue *queue, QlogName name, QlogCopy *copy);

/* Like qlog_lock_copy for a row, but follow the message if it has moved into one of these states. *copy becomes its present copy. */
extern QlogLockResult qlog_lock_row(const QlogQueue *queue, QlogName name, const QlogRowRef *row, uint32 states, LockWaitPolicy policy,
									QlogCopy *copy);

#endif							/* QLOG_CHANGE_LOCK_H */
