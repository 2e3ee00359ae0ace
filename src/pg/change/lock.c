/*
 * lock.c
 *		Locking a message, and waiting for those who are in the way (lock.h).
 */
#include "pg/change/lock.h"

#include "access/xact.h"
#include "storage/procarray.h"

#include "pg/base/report.h"
#include "pg/base/stop.h"
#include "pg/catalog/lookup.h"
#include "pg/catalog/namelock.h"
#include "pg/read/mvcc.h"
#include "pg/shared/shmem.h"
#include "pg/xact/claims.h"
#include "pg/xact/xact_leases.h"

#include "core/checkpoint/evict.h"
#include "core/delivery/locked.h"
#include "core/state/cordon.h"

/* The outcomes of one attempt. */
typedef enum Attempt
{
	ATTEMPT_LOCKED,
	ATTEMPT_GONE,
	ATTEMPT_LEASED,				/* and the caller wants no such message */
	ATTEMPT_NO_MEMORY,
	ATTEMPT_LETTER,				/* the side queue must be locked first */
	ATTEMPT_BEHIND,				/* an earlier commit in the partition is not over */
	ATTEMPT_CLAIMED,			/* by Blocker.owner, or within its cordon */
	ATTEMPT_POPPED,				/* in a transaction of the process Blocker.pid that is still open */
	ATTEMPT_PINNED				/* by Blocker.pinner, which is committing an answer to it */
} Attempt;

/* Who is in the way. */
typedef struct Blocker
{
	QcClaimant	owner;
	uint32		pid;
	VirtualTransactionId pinner;
} Blocker;

void
qlog_lock_for_change(const QlogQueue *queue, QlogName name)
{
	if (!queue->own)
		qlog_queue_lock(queue, name);
}

/* What a caller wants to lock. */
typedef struct Wish
{
	uint64		group;
	LockWaitPolicy policy;
	bool		spares_leased;
} Wish;

static bool
lock_is_leased(const QlogCopy *copy)
{
	for (uint32 i = 0; i < copy->n; i++)
	{
		if (copy->holders[i].lease != 0)
			return true;
	}
	return false;
}

/* Look at the copy, and claim it if nothing is in the way. The caller holds the state lock exclusively. */
static Attempt
lock_try(const QlogQueue *queue, QlogCopy *copy, Wish wish, QcClaimant me, bool has_side, Blocker *blocker)
{
	QcPartition *partition = qlog_copy_look_locked(copy);
	const QcClaim *claim;

	if (qlog_copy_holder(copy, wish.group) == NULL)
		return ATTEMPT_GONE;
	if (copy->arrival == QLOG_BEHIND)
		return ATTEMPT_BEHIND;
	if (copy->side == QC_SIDE_DEAD && !has_side)
		return ATTEMPT_LETTER;
	claim = qc_claim_find(qlog_state, partition->id, copy->loc.position, 1);

	/* Another transaction's lock comes first, because that may take the message from its lease. */
	if (wish.spares_leased && lock_is_leased(copy) && (claim == NULL || qlog_claim_is_mine(claim)))
		return ATTEMPT_LEASED;
	if (claim != NULL && qlog_claim_is_mine(claim))
	{
		qc_locked_reconsider(qlog_state, partition, copy->loc.position);
		return ATTEMPT_LOCKED;
	}
	if (claim == NULL)
		claim = qc_cordon_find(qlog_state, qlog_stage.claims, me.backend, partition);
	if (claim != NULL)
	{
		blocker->owner = claim->owner;
		return ATTEMPT_CLAIMED;
	}
	for (const QlogHolder *holder = copy->holders; holder < copy->holders + copy->n; holder++)
	{
		/*
		 * In pgmq a read is an UPDATE, which locks the row. Elsewhere a consumer just loses its
		 * message.
		 */
		blocker->pid = holder->lease_owner;
		if (queue->options.value[QC_OPT_NUMBERED] != 0 && blocker->pid != 0 && blocker->pid != (uint32) MyProcPid)
			return ATTEMPT_POPPED;
		if (holder->pinner != 0)
		{
			blocker->pinner = qlog_pinner_transaction(holder->pinner);
			return ATTEMPT_PINNED;
		}
	}
	return qlog_claim(me, partition->id, copy->loc.position) != NULL ? ATTEMPT_LOCKED : ATTEMPT_NO_MEMORY;
}

/* Return the transaction that a process runs now, which is invalid if there is none. */
static VirtualTransactionId
lock_transaction_of(uint32 pid)
{
	const PGPROC *proc = BackendPidGetProc((int) pid);
	VirtualTransactionId vxid;

	SetInvalidVirtualTransactionId(vxid);
	if (proc != NULL)
		GET_VXID_FROM_PGPROC(vxid, *proc);
	return vxid;
}

/* Wait for the transaction that has popped the copy. Returns false if that is committing or over, so that there is no lock to wait for. */
static bool
lock_await_pop(QlogCopy *copy, uint32 pid)
{
	VirtualTransactionId vxid = lock_transaction_of(pid);

	/*
	 * The process may have begun another transaction since the last look, but then the lease is
	 * not its own any more.
	 */
	(void) qlog_copy_look(copy);
	for (uint32 i = 0; i < copy->n && VirtualTransactionIdIsValid(vxid); i++)
	{
		if (copy->holders[i].lease_owner == pid)
			return VirtualXactLock(vxid, true);
	}
	return false;
}

/* Return false for SKIP LOCKED, and raise 55P03 for NOWAIT. */
static bool
lock_may_wait(QlogName name, LockWaitPolicy policy)
{
	if (policy == LockWaitError)
		ereport(ERROR,
				(errcode(ERRCODE_LOCK_NOT_AVAILABLE),
				 errmsg("could not obtain lock on a message of queue \"%.*s\"", QLOG_NAME(name))));
	return policy == LockWaitBlock;
}

/* Has a transaction that the snapshot does not see written an earlier copy of this message, for the same groups? */
static bool
lock_misses_move(const QlogQueue *queue, QlogMvcc *snapshot, const QlogCopy *copy)
{
	List	   *copies = qlog_copies(queue->id, queue->log, copy->id);
	bool		missed = false;
	ListCell   *cell;

	foreach(cell, copies)
	{
		const QlogCopy *other = lfirst(cell);

		missed |= other->seq < copy->seq && other->only == copy->only && qlog_mvcc_sight(snapshot, other->seq) == QLOG_UNSEEN_MOVE;
	}
	list_free_deep(copies);
	return missed;
}

/* Raise 40001 if the transaction's snapshot does not show the copy as it is now. */
static void
lock_check_snapshot(const QlogQueue *queue, const QlogCopy *copy, const QlogHolder *holder)
{
	QlogMvcc   *snapshot = qlog_mvcc_of_transaction();
	QlogSight	sight;

	/* What a pop has returned is the transaction's own, even if it is newer than the snapshot. */
	if (snapshot == NULL || holder->lease_owner == (uint32) MyProcPid)
		return;
	sight = qlog_mvcc_sight(snapshot, copy->seq);

	/* To fall due is no change, but a reschedule may have come before it. */
	if (sight == QLOG_UNSEEN_DUE ? lock_misses_move(queue, snapshot, copy) : sight != QLOG_SEEN)
		qlog_refuse_concurrent_change();

	/* A message that was rescheduled in its place has a flight. */
	if (copy->delivered && qlog_mvcc_misses_change(snapshot, copy->loc.partition, copy->loc.position))
		qlog_refuse_concurrent_change();
}

/* Attempt to lock the copy until nobody is in the way. */
static QlogLockResult
lock_copy(const QlogQueue *queue, QlogName name, QlogCopy *copy, Wish wish)
{
	QcClaimant	me = qlog_claimant();
	QlogPause	pause = {0};
	QcRoom		room = {.waits = true};
	bool		has_side = false;

	QLOG_STOP("lock-before-claim");
	for (;;)
	{
		Blocker		blocker = {0};
		Attempt		attempt;

		CHECK_FOR_INTERRUPTS();
		qlog_lock_state();
		do
			attempt = lock_try(queue, copy, wish, me, has_side, &blocker);
		while (attempt == ATTEMPT_NO_MEMORY && qc_evict_for_room(qlog_state, &room));
		qlog_unlock_state();

		/* As on a table, a change that has committed counts before whoever has the lock now. */
		if (attempt != ATTEMPT_GONE && attempt != ATTEMPT_LEASED)
			lock_check_snapshot(queue, copy, qlog_copy_holder(copy, wish.group));
		if (attempt >= ATTEMPT_CLAIMED && !lock_may_wait(name, wish.policy))
			return QLOG_LOCK_SKIPPED;
		switch (attempt)
		{
			case ATTEMPT_LOCKED:
				return QLOG_LOCKED;
			case ATTEMPT_GONE:
				qlog_refuse_concurrent_change();
				return QLOG_LOCK_GONE;
			case ATTEMPT_LEASED:
				return QLOG_LOCK_SKIPPED;
			case ATTEMPT_NO_MEMORY:
				qlog_report_changes_too_large();
			case ATTEMPT_LETTER:
				has_side = qlog_lock_side_shared(copy->loc.partition, wish.policy == LockWaitBlock);
				if (!has_side && !lock_may_wait(name, wish.policy))
					return QLOG_LOCK_SKIPPED;
				break;
			case ATTEMPT_CLAIMED:
				qlog_claimant_await(blocker.owner);
				break;
			case ATTEMPT_POPPED:
				if (!lock_await_pop(copy, blocker.pid))
					qlog_pause_for_commit(&pause);
				break;
			case ATTEMPT_PINNED:
				(void) VirtualXactLock(blocker.pinner, true);
				break;
			case ATTEMPT_BEHIND:
				qlog_pause_for_commit(&pause);
				break;
		}
	}
}

QlogLockResult
qlog_lock_copy(const QlogQueue *queue, QlogName name, QlogCopy *copy, uint64 group, LockWaitPolicy policy)
{
	return lock_copy(queue, name, copy, (Wish) {group, policy, false});
}

QlogLockResult
qlog_lock_unleased(const QlogQueue *queue, QlogName name, QlogCopy *copy)
{
	return lock_copy(queue, name, copy, (Wish) {QLOG_ALL_GROUPS, LockWaitBlock, true});
}

/* Replace a copy that the group has finished by its successor in one of the states. Returns false if there is none. */
static bool
lock_follow(const QlogQueue *queue, QlogCopy *copy, uint64 group, uint32 states)
{
	List	   *copies = qlog_copies_may_move(queue->id) ? qlog_copies(queue->id, queue->log, copy->id) : NIL;

	for (int i = list_length(copies); i-- > 0;)
	{
		const QlogCopy *other = list_nth(copies, i);
		const QlogHolder *holder = qlog_copy_holder(other, group);

		if (holder != NULL && other->seq > copy->seq && (states & QLOG_STATE_BIT(holder->state)) != 0)
		{
			*copy = *other;
			return true;
		}
	}
	return false;
}

QlogLockResult
qlog_lock_row(const QlogQueue *queue, QlogName name, const QlogRowRef *row, uint32 states, LockWaitPolicy policy, QlogCopy *copy)
{
	QlogLockResult result;
	bool		moved = false;

	qlog_copy_init(copy, queue->id, row->partition, row->position, row->id);
	copy->seq = row->seq;
	if (row->partition == 0)
		return QLOG_LOCKED;
	if (row->doubtful)
		ereport(ERROR,
				(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
				 errmsg("could not tell whether a message is older than the statement"),
				 errdetail("Too many transactions have committed queue work since the snapshot was taken."),
				 errhint("Retry the transaction.")));
	if (!row->plain)
		qlog_copy_read(copy);
	while ((result = qlog_lock_copy(queue, name, copy, row->group, policy)) == QLOG_LOCK_GONE &&
		   lock_follow(queue, copy, row->group, states))
		moved = true;
	if (result != QLOG_LOCKED || (!moved && qlog_copy_holder(copy, row->group)->version == row->version))
		return result;
	qlog_refuse_concurrent_change();
	return QLOG_LOCKED_CHANGED;
}
