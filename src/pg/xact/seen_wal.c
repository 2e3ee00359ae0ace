/*
 * seen_wal.c
 *		Tracking the WAL that a session may have seen (contract in seen_wal.h).
 *
 * A transaction keeps a lock on each table and sequence that it has used, whichever way it took
 * there. The locks on catalogs for a mere lookup are released at once. So the locks at the end of a
 * transaction tell what it has used, and no hook in the executor is needed.
 */
#include "pg/xact/seen_wal.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "replication/origin.h"
#include "storage/lock.h"

#include "pg/base/compat.h"
#include "pg/xact/stage.h"
#include "pg/shared/shmem.h"

#include "core/state/travel.h"

/* All that this session has seen lies before seen_lsn, unless it has used a relation since. */
static XLogRecPtr seen_lsn;
static bool used_relation;

/* Does seen_lsn cover the current transaction? */
static bool followed;

/* Does this process hold a lock on a relation in the main lock table? */
static pg_noinline bool
seen_finds_relation_lock(void)
{
	bool		found = false;

	for (int i = 0; i < NUM_LOCK_PARTITIONS && !found; i++)
	{
		if (qlog_next_proclock(i, NULL) == NULL)
			continue;
		LWLockAcquire(LockHashPartitionLockByIndex(i), LW_SHARED);
		for (PROCLOCK *held = qlog_next_proclock(i, NULL); held != NULL && !found; held = qlog_next_proclock(i, held))
			found = held->tag.myLock->tag.locktag_type == LOCKTAG_RELATION;
		LWLockRelease(LockHashPartitionLockByIndex(i));
	}
	return found;
}

/*
 * Does this process hold a lock on a relation? Another process may move a lock from the fast path
 * to the main table. It adds before it removes, so the fast path is read first. Only its release
 * of our fpInfoLock makes sure that we see the addition, so we pass through that lock in between.
 */
static inline bool
seen_holds_relation_lock(void)
{
	if (qlog_holds_fast_path_lock())
		return true;
	LWLockAcquire(&MyProc->fpInfoLock, LW_SHARED);
	LWLockRelease(&MyProc->fpInfoLock);

	/* Every transaction comes here, and most have no lock in the main table. */
#pragma GCC unroll 16
	for (int i = 0; i < NUM_LOCK_PARTITIONS; i++)
	{
		if (qlog_next_proclock(i, NULL) != NULL)
			return seen_finds_relation_lock();
	}
	return false;
}

bool
qlog_seen_holds_relation_lock(void)
{
	return seen_holds_relation_lock();
}

void
qlog_seen_wal_note(void)
{
	if (!used_relation && !followed)
		used_relation = seen_holds_relation_lock();
}

/*
 * The end of the last WAL record. If that is the end of a page, the insert position lies behind the
 * header of the next page, and no flush reaches it.
 */
static XLogRecPtr
seen_end_of_wal(void)
{
	XLogRecPtr	next = GetXLogInsertRecPtr();
	uint64		header = XLogSegmentOffset(next, wal_segment_size) < XLOG_BLCKSZ ? SizeOfXLogLongPHD : SizeOfXLogShortPHD;

	return next % XLOG_BLCKSZ == header ? next - header : next;
}

/* Does the queue of the first staged operation, apart from a number, travel? */
static bool
seen_first_queue_travels(void)
{
	uint64		id = qlog_stage_op(qlog_stage.nops > 1 && qlog_stage_op(0)->effect == QC_EFFECT_NUMBER)->queue;
	const QcQueue *queue;
	bool		travels;

	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, id);
	travels = queue != NULL && qc_queue_travels(qlog_state, queue);
	qlog_unlock_state();
	return travels;
}

/*
 * Both ways are right for any transaction. An xid saves a sync, so it is the rule. A synchronous
 * commit on a queue without replication flushes instead: with an xid it would put its messages
 * into the WAL and wait for standbys.
 */
void
qlog_seen_wal_follow(void)
{
	Assert(qlog_stage.nops > 0 && !qlog_holds_state());

	/*
	 * Only a commit record advances a replication origin, and holds back the feedback to the
	 * publisher.
	 */
	if (replorigin_session_origin != InvalidRepOriginId)
		(void) GetTopTransactionId();
	if (TransactionIdIsValid(GetTopTransactionIdIfAny()))
		return;
	qlog_seen_wal_note();
	if (used_relation)
		seen_lsn = seen_end_of_wal();
	used_relation = false;
	followed = true;
	if (seen_lsn == InvalidXLogRecPtr)
		return;
	if (seen_lsn <= GetFlushRecPtr(NULL))
		seen_lsn = InvalidXLogRecPtr;
	else if (synchronous_commit == SYNCHRONOUS_COMMIT_OFF || seen_first_queue_travels())
		(void) GetTopTransactionId();
	else
		XLogFlush(seen_lsn);
}

/* The locks are still held at each of these events. */
void
qlog_seen_wal_event(XactEvent event)
{
	if (event != XACT_EVENT_COMMIT && event != XACT_EVENT_ABORT && event != XACT_EVENT_PRE_PREPARE)
		return;
	qlog_seen_wal_note();
	followed = false;

	/* A commit record follows all that the session has seen. */
	if (used_relation && event == XACT_EVENT_COMMIT && TransactionIdIsValid(GetTopTransactionIdIfAny()))
	{
		seen_lsn = XactLastCommitEnd;
		used_relation = false;
	}
}
