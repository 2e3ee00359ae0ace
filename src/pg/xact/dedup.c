/*
 * dedup.c
 *		Dedup ids: the lookup and the claim (core/state/dedup.h, doc/internals/protocol.md, C12).
 *
 * A push's twin is another push with the same dedup id to the same partition. A push claims its id at the call, and
 * a twin waits for that transaction in PostgreSQL's lock manager, as it would in a unique index.
 *
 * A push that replaces, or that finds no room for a claim, gets its claim only at PRE_COMMIT. Others wait for such a
 * claim on a condition variable, which the deadlock detector does not see. So its owner gives it back before any wait.
 */
#include "pg/xact/dedup.h"

#include "miscadmin.h"
#include "storage/condition_variable.h"
#include "storage/proc.h"
#include "storage/procarray.h"

#include "pg/base/compat.h"
#include "pg/base/times.h"
#include "pg/files/sleepers.h"
#include "pg/log/carry.h"
#include "pg/log/dedup_files.h"
#include "pg/log/dependency.h"
#include "pg/log/flush.h"
#include "pg/shared/shmem.h"
#include "pg/xact/claims.h"
#include "pg/xact/ended.h"
#include "pg/xact/parts.h"
#include "pg/xact/stage_finish.h"

#include "core/state/walk.h"

#define CLAIMS_MAX	16384		/* a transaction with more dedup ids claims their queues */
#define CLAIMS_FEW	128			/* so many may come from the second half of the memory for claims */
#define WAIT_MS		1000		/* for a commit, before looking again */
#define COPY_MS		2			/* the same for a copy, whose commit has no claim and wakes nobody */

/* A claimed key, and the number of its push among those with dedup ids. */
typedef struct Claim
{
	QcDedupKey	key;
	uint32		number;
} Claim;

/* A lookup of a push's twin, and who is in the way if that is not decided. */
typedef struct Look
{
	QcDedupKey	key;
	QcDedupTwin twin;
	QcDedupClaimant other;
	QcDedupPassed *passed;		/* twins that do not count; NULL to look at the newest alone */
	bool		is_older;		/* the twin lies behind those */
} Look;

/* The claims of the pushes, and then those of PRE_COMMIT. They are not in the stage, because an abort must not read a temporary file. */
static Claim claims[CLAIMS_MAX];
static uint32 nclaims;
static uint32 nlasting;			/* those of the pushes */
static bool claims_queues;
static bool claims_unlogged;	/* a push with a claim will not be logged, so sequencing leaves its
								 * claim */

static QlogDedup *
dedup_staged(uint32 number, bool change)
{
	Assert(number < qlog_stage.dedups.count && !qlog_holds_state());
	return qlog_paged_at(&qlog_stage.dedups.elements, sizeof(QlogDedup), number, change);
}

const QlogDedup *
qlog_dedup_staged(uint32 number)
{
	return dedup_staged(number, false);
}

/* Count a duplicate for its queue, if that exists. The caller holds the state lock exclusively. */
static void
dedup_count_duplicate(uint64 queue_id)
{
	QcQueue    *queue = qc_queue_by_id(qlog_state, queue_id);

	Assert(qlog_holds_state_exclusive());
	if (queue == NULL)
		return;
	qlog_carry_rest_on(queue);
	queue->deduplicated++;
	qc_dirty_queue(qlog_state, queue);
}

/* The seq to flush for a twin. An id from before the start has none, but a standby may still lack its push. */
static uint64
dedup_twin_seq(const QcDedupTwin *twin)
{
	return twin->seq != 0 ? twin->seq : 1;
}

/* Make the entry of a visible twin durable: in our log and, if it has a record, in the WAL and on the standbys. */
static void
dedup_flush_twin(uint64 seq)
{
	qlog_flush(seq);
	qlog_dependency_flush();
	qlog_carry_await();
}

/* ---- finding the twin ---- */

/*
 * Look for the twin of a push, and return false if another transaction may yet commit one. *dedup notes how far
 * that has ruled cells out. The caller holds the state lock exclusively, which may be released meanwhile.
 */
static bool
dedup_is_decided(QlogDedup *dedup, Look *look)
{
	QcDedupTwin *twin = &look->twin;

	look->key = qc_dedup_key(qlog_state, dedup->partition, dedup->hash);
	look->other.term = QC_DEDUP_FOR_COMMIT;
	look->is_older = false;
	if (qlog_dedup_newest(dedup, look->key, twin))
		dedup->since = qlog_state->dedups.head;
	else if (twin->verdict == QC_DEDUP_VOID && look->passed != NULL && !dedup->by_window && qlog_dedup_may_be_shared(dedup->queue))
	{
		look->is_older = true;
		qlog_dedup_older(dedup, look->passed, twin);
	}
	if (twin->verdict == QC_DEDUP_TAKEN && dedup->on_duplicate == QLOG_DUPLICATE_REPLACE)
		twin->verdict = QC_DEDUP_VOID;
	return twin->verdict == QC_DEDUP_TAKEN ||
		(twin->verdict == QC_DEDUP_VOID && !qc_dedup_is_claimed(qlog_state, dedup->queue, look->key, (uint32) MyProcPid, &look->other));
}

/* ---- waiting ---- */

/* The Producer of both packages knows this wait by the text. */
static void
dedup_describe_wait(void *unused)
{
	(void) unused;
	errcontext("while waiting for another transaction's dedup id");
}

/* Wait until the transaction or subtransaction of a push has ended. */
static void
dedup_await_pusher(QcDedupClaimant pusher)
{
	const PGPROC *proc = BackendPidGetProc((int) pusher.pid);
	QcClaimant	owner = {.transaction = pusher.transaction, .has_xid = pusher.term == QC_DEDUP_FOR_SUBTRANSACTION};

	if (proc == NULL)
		return;
	owner.backend = QLOG_PROC_BACKEND(proc);
	qlog_claimant_await_answering(owner, NULL, 0);
}

/* Sleep while the twin's transaction is committing, for at most lock_timeout. *look is the last look. Takes the state lock. */
static void
dedup_await_commit(QlogDedup *dedup, Look *look)
{
	int64		deadline = LockTimeout > 0 ? qlog_monotonic() + (int64) LockTimeout * 1000 : PG_INT64_MAX;

	ConditionVariablePrepareToSleep(&qlog_shared->dedup_cv);
	for (;;)
	{
		bool		decided;
		bool		is_copy;
		int64		left_ms;

		qlog_lock_state();
		decided = dedup_is_decided(dedup, look);
		qlog_unlock_state();
		if (decided || look->other.term != QC_DEDUP_FOR_COMMIT)
			break;
		is_copy = look->twin.verdict == QC_DEDUP_UNSETTLED && look->twin.cell.kind == QC_DEDUP_MOVED;
		left_ms = (deadline - qlog_monotonic()) / 1000;
		if (left_ms < 0)
			ereport(ERROR, (errcode(ERRCODE_LOCK_NOT_AVAILABLE), errmsg("canceling statement due to lock timeout")));
		(void) ConditionVariableTimedSleep(&qlog_shared->dedup_cv, (long) Min(left_ms + 1, is_copy ? COPY_MS : WAIT_MS),
										   QLOG_WAIT_EVENT("QlogOtherCommit"));
	}
	ConditionVariableCancelSleep();
}

/* Wait for whoever has kept a look from being decided. No lock may be held, and no claim of PRE_COMMIT. */
static void
dedup_await(QlogDedup *dedup, Look *look)
{
	ErrorContextCallback context = {.previous = error_context_stack, .callback = dedup_describe_wait};

	Assert(nclaims == nlasting && !claims_queues);
	error_context_stack = &context;
	if (look->other.term == QC_DEDUP_FOR_COMMIT)
		dedup_await_commit(dedup, look);
	else
		dedup_await_pusher(look->other);
	CHECK_FOR_INTERRUPTS();
	error_context_stack = context.previous;
}

/*
 * If another transaction has locked the twin, wait for it and return true, because it may be deleting the twin. The
 * caller holds the state lock exclusively, which is released meanwhile.
 */
static bool
dedup_await_locker(const QcDedupTwin *twin)
{
	const QcClaim *claim = qlog_state->claims == 0 ? NULL : qc_claim_find(qlog_state, twin->cell.partition, twin->cell.position, 1);
	ErrorContextCallback context = {.previous = error_context_stack, .callback = dedup_describe_wait};
	QcClaimant	locker;

	if (claim == NULL || qlog_claim_is_mine(claim))
		return false;
	locker = claim->owner;
	qlog_unlock_state();
	error_context_stack = &context;
	qlog_claimant_await_answering(locker, NULL, 0);
	CHECK_FOR_INTERRUPTS();
	error_context_stack = context.previous;
	qlog_lock_state();
	return true;
}

/* ---- the push ---- */

/* Claim a key for the push with this number. Returns false if there is no room. The caller holds the state lock exclusively. */
static bool
dedup_take(QcDedupKey key, uint32 number, QcDedupTerm term, uint32 transaction)
{
	if (nclaims == CLAIMS_MAX || (nclaims >= CLAIMS_FEW && !qc_dedup_claims_abound(qlog_state)) ||
		!qc_dedup_claim(qlog_state, key, (QcDedupClaimant) {(uint32) MyProcPid, term, transaction}))
		return false;
	claims[nclaims++] = (Claim) {key, number};
	return true;
}

/*
 * Look for a push's twin until that is decided. The caller holds the state lock exclusively, which may be released
 * meanwhile. The answer is that of the hold in which the function returns.
 */
static void
dedup_decide(QlogDedup *dedup, QlogIsSpent is_spent, Look *look)
{
	uint8		unspent[QC_ID_SIZE] = {0};
	bool		awaited = false;

	look->passed->count = 0;
	for (;;)
	{
		bool		decided = dedup_is_decided(dedup, look);
		const QcDedupTwin *twin = &look->twin;

		/* The caller may have seen the rows of a commit that is about to free the id. */
		bool		may_end = !awaited && !qlog_ended_are_settled();

		/* The id may be free because an older message has ended (C19). */
		qlog_stage.reuses_ids |= twin->met_void && twin->verdict == QC_DEDUP_VOID;
		if (decided && twin->verdict != QC_DEDUP_TAKEN)
			return;
		if (decided && dedup_await_locker(twin))
			continue;
		if (decided && !may_end && (!qlog_dedup_lingers(dedup, twin) || memcmp(twin->cell.id, unspent, QC_ID_SIZE) == 0))
			return;
		qlog_unlock_state();
		if (!decided)
			dedup_await(dedup, look);
		else if (may_end)
			qlog_ended_await();
		else if (is_spent(dedup->queue, &twin->cell))
		{
			if (look->is_older)
				(void) qlog_dedup_pass(look->passed, twin);
			else
				memcpy(dedup->spent, twin->cell.id, QC_ID_SIZE);
			qlog_stage.reuses_ids = true;
		}
		else
			memcpy(unspent, twin->cell.id, QC_ID_SIZE);
		awaited = decided;
		qlog_lock_state();
	}
}

bool
qlog_dedup_known(QlogDedup *dedup, QlogIsSpent is_spent, uint8 id[QC_ID_SIZE])
{
	const QlogDedup *mine = qlog_stage_find_dedup(dedup);
	QcClaimant	me;
	QcDedupPassed passed;
	Look		look;

	if (mine != NULL)
	{
		memcpy(id, mine->id, QC_ID_SIZE);
		qlog_lock_state();
		dedup_count_duplicate(dedup->queue);
		qlog_unlock_state();
		return true;
	}
	me = qlog_claimant();
	look.passed = &passed;
	qlog_lock_state();
	dedup_decide(dedup, is_spent, &look);
	if (look.twin.verdict == QC_DEDUP_TAKEN)
		dedup_count_duplicate(dedup->queue);
	else if (!dedup->claimed)
		dedup->claimed = dedup_take(look.key, qlog_stage.dedups.count,
									me.has_xid ? QC_DEDUP_FOR_SUBTRANSACTION : QC_DEDUP_FOR_TRANSACTION, me.transaction);
	nlasting = nclaims;
	qlog_unlock_state();
	if (look.twin.verdict != QC_DEDUP_TAKEN)
		return false;
	memcpy(id, look.twin.cell.id, QC_ID_SIZE);

	/* A twin that committed asynchronously could still be lost after we have reported it. */
	dedup_flush_twin(dedup_twin_seq(&look.twin));
	return true;
}

bool
qlog_dedup_is_held(uint64 queue, QlogName partition_name, const QcMessage *message)
{
	uint8		hash[QC_HASH_SIZE];
	const QcPartition *partition;
	QcDedupTwin twin = {.verdict = QC_DEDUP_VOID};

	qc_frame_hash(message, hash);
	qlog_lock_state();
	partition = qlog_rouse_name(queue, partition_name.text, partition_name.len);
	if (partition != NULL)
		qlog_dedup_find(qc_dedup_key(qlog_state, partition->id, hash), 0, PG_INT64_MAX, &twin);
	qlog_unlock_state();
	return twin.verdict != QC_DEDUP_VOID && memcmp(twin.cell.id, message->id, QC_ID_SIZE) == 0;
}

int64
qlog_dedup_oldest(uint64 queue)
{
	int64		oldest = PG_INT64_MAX;

	for (uint32 i = 0; i < qlog_stage.dedups.count; i++)
	{
		const QlogDedup *dedup = dedup_staged(i, false);

		if (dedup->queue == queue)
			oldest = Min(oldest, qc_id_time(dedup->id));
	}
	return oldest;
}

void
qlog_dedup_refuse(const QcMessage *message)
{
	ereport(ERROR,
			(errcode(ERRCODE_UNIQUE_VIOLATION),
			 errmsg("duplicate dedup id \"%.*s\"", (int) message->dedup_len,
					(const char *) message->dedup_id),
			 errdetail("A message with this id has been pushed to the same partition, and the id is still taken.")));
}

/* ---- the end of the transaction ---- */

/* Give back all claims but the first `kept`, and those on queues. Takes the state lock in short holds. */
static void
dedup_keep_claims(uint32 kept)
{
	if (nclaims == kept && !claims_queues)
		return;
	HOLD_INTERRUPTS();
	qlog_lock_state();
	while (nclaims > kept)
	{
		qc_dedup_unclaim(qlog_state, claims[--nclaims].key, (uint32) MyProcPid);
		if (nclaims > kept && nclaims % QC_WALK_SLICE == 0)
			qlog_next_slice();
	}
	if (claims_queues)
		qc_dedup_unclaim_queues(qlog_state, (uint32) MyProcPid);
	qlog_unlock_state();
	RESUME_INTERRUPTS();
	claims_queues = false;
	nlasting = Min(nlasting, kept);
	ConditionVariableBroadcast(&qlog_shared->dedup_cv);
}

void
qlog_dedup_give_back(void)
{
	dedup_keep_claims(nlasting);
}

void
qlog_dedup_subabort(void)
{
	uint32		kept = nlasting;

	while (kept > 0 && claims[kept - 1].number >= qlog_stage.dedups.count)
		kept--;
	if (kept < nlasting)
		dedup_keep_claims(kept);
}

/*
 * Claim the dedup id of the push with this number, or mark the push as a duplicate. Returns false
 * if it must wait. The caller holds the state lock exclusively.
 */
static bool
dedup_claim_one(QlogDedup dedup, uint32 number, Look *look, bool *duplicate)
{
	if (!dedup_is_decided(&dedup, look))
		return false;
	*duplicate = look->twin.verdict == QC_DEDUP_TAKEN;
	if (!*duplicate && (qlog_stage.dedups.count > CLAIMS_MAX || !dedup_take(look->key, number, QC_DEDUP_FOR_COMMIT, 0)))
	{
		qc_dedup_claim_queue(qlog_state, dedup.queue, (uint32) MyProcPid);
		claims_queues = true;
	}
	return true;
}

/* How an attempt to claim the remaining dedup ids has ended. */
typedef struct Round
{
	bool		has_duplicates;
	QlogDedup	blocked;		/* the push that must wait, and why */
	Look		look;
} Round;

/*
 * Claim what is left of n staged dedup ids from `first` on, in one hold of the state lock. They are
 * copied, since their list may be in a file. Returns false if one must wait.
 */
static bool
dedup_claim_slice(uint32 first, uint32 n, Round *round)
{
	QlogDedup	slice[QC_WALK_SLICE];
	uint32		numbers[QC_WALK_SLICE];
	uint32		left = 0;
	uint32		done = 0;

	for (uint32 number = first; number < first + n; number++)
	{
		slice[left] = *dedup_staged(number, false);
		if (qlog_stage_op(slice[left].op)->superseded)
			claims_unlogged |= slice[left].claimed;
		else if (!slice[left].claimed)
			numbers[left++] = number;
	}
	if (left == 0)
		return true;
	qlog_lock_state();
	while (done < left && dedup_claim_one(slice[done], numbers[done], &round->look, &slice[done].duplicate))
		done++;
	qlog_unlock_state();
	for (uint32 i = 0; i < done; i++)
	{
		round->has_duplicates |= slice[i].duplicate;
		if (dedup_staged(numbers[i], false)->duplicate != slice[i].duplicate)
			dedup_staged(numbers[i], true)->duplicate = slice[i].duplicate;
	}
	if (done < left)
		round->blocked = slice[done];
	return done == left;
}

/* Claim all remaining dedup ids, waiting for other transactions as needed. Returns true if a push has become a duplicate. */
static bool
dedup_claim_in_turn(void)
{
	Round		round = {0};
	uint32		first = 0;

	Assert(nclaims == nlasting && !claims_queues);
	while (first < qlog_stage.dedups.count)
	{
		CHECK_FOR_INTERRUPTS();
		if (dedup_claim_slice(first, Min(qlog_stage.dedups.count - first, QC_WALK_SLICE), &round))
		{
			first += QC_WALK_SLICE;
			continue;
		}

		/* The other transaction may stay open for long, and purges must not wait for it. */
		qlog_dedup_give_back();
		qlog_parts_admit_purges();
		dedup_await(&round.blocked, &round.look);
		qlog_parts_exclude_purges_before_dedup();
		round.has_duplicates = false;
		first = 0;
	}
	return round.has_duplicates;
}

/* Refuse a push that has become a duplicate since its call, because the id that it has returned would name no message. */
static void
dedup_refuse_late(const QlogDedup *dedup)
{
	QcOp		op = qlog_stage_read(dedup->op);
	QcMessage	message;
	QcReader	r;

	qc_reader_init(&r, op.frames, op.frames_len);
	if (qc_frame_get(&r, &message, NULL) != QC_OK)
		elog(ERROR, "a staged message is malformed");
	if (dedup->on_duplicate == QLOG_DUPLICATE_ERROR)
		qlog_dedup_refuse(&message);
	ereport(ERROR,
			(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
			 errmsg("another transaction has pushed dedup id \"%.*s\" first", (int) message.dedup_len, (const char *) message.dedup_id),
			 errdetail("This transaction, or all open ones together, had too many dedup ids to make others wait for each."),
			 errhint("Retry the transaction. If it fails again, push at most %d dedup ids in each transaction, or raise \"qlog.dedup_memory\".",
					 CLAIMS_MAX)));
}

/* Refuse the transaction unless the twins of all its duplicates are spent. No claim of PRE_COMMIT is held. */
static void
dedup_judge_duplicates(QlogIsSpent is_spent)
{
	for (uint32 i = 0; i < qlog_stage.dedups.count; i++)
	{
		QlogDedup	dedup = *dedup_staged(i, false);
		QcDedupPassed passed;
		Look		look = {.passed = &passed};

		if (!dedup.duplicate)
			continue;
		CHECK_FOR_INTERRUPTS();
		qlog_lock_state();
		dedup_decide(&dedup, is_spent, &look);
		qlog_unlock_state();
		if (look.twin.verdict == QC_DEDUP_TAKEN)
		{
			/* The error reports the twin, which must not be lost then. */
			dedup_flush_twin(dedup_twin_seq(&look.twin));
			dedup_refuse_late(&dedup);
		}
		*dedup_staged(i, true) = dedup;
	}
}

void
qlog_dedup_claim(QlogIsSpent is_spent)
{
	while (dedup_claim_in_turn())
	{
		qlog_dedup_give_back();
		qlog_parts_admit_purges();
		dedup_judge_duplicates(is_spent);
		qlog_parts_exclude_purges_before_dedup();
	}
}

/* Sequencing has given back the claims of the pushes that it has logged, but has woken nobody. */
void
qlog_dedup_end(bool sequenced)
{
	if (nclaims > 0 || claims_queues)
	{
		if (sequenced && !claims_unlogged && !claims_queues)
		{
			nclaims = nlasting = 0;
			ConditionVariableBroadcast(&qlog_shared->dedup_cv);
		}
		dedup_keep_claims(0);
		claims_unlogged = false;
	}
	qlog_dedup_close();
}
