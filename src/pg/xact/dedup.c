/*
 * dedup.c
 *		Dedup ids: the lookup at the push, and the claim at PRE_COMMIT (core/state/dedup.h).
 *
 * A push's twin is another push with the same dedup id to the same partition. A transaction holds
 * its claims from PRE_COMMIT on. It never waits for a twin while it holds any claim, so two
 * transactions cannot deadlock here.
 */
#include "pg/xact/dedup.h"

#include "miscadmin.h"
#include "storage/condition_variable.h"
#include "utils/wait_event.h"

#include "pg/base/settings.h"
#include "pg/log/carry.h"
#include "pg/log/dependency.h"
#include "pg/log/flush.h"
#include "pg/xact/parts.h"
#include "pg/shared/shmem.h"

#include "core/state/dedup.h"
#include "core/state/walk.h"

#define SWEEP_BUDGET 250		/* entries and queues looked at when the memory is full */
#define WAIT_MS		1000		/* for a twin, before looking again */

/*
 * The claims that no entry has taken yet, in the order of the pushes. They are chained in shared
 * memory through QcDedup.link, because an abort must find them without reading a temporary file.
 */
static QcRef claims;
static bool has_claimed;		/* other transactions may be waiting for this one */

/* The claims of the newest plan. Each push weighs at least 1, so they fit. */
static QcRef attached[QLOG_PART_WEIGHT];
static QcRef unattached;		/* the rest of the chain */
static uint32 nattached;		/* elements of qlog_stage.dedups that the plans have covered */

static QlogDedup *
dedup_staged(uint32 number, bool change)
{
	Assert(number < qlog_stage.dedups.count && !qlog_holds_state());
	return qlog_paged_at(&qlog_stage.dedups.elements, sizeof(QlogDedup), number, change);
}

/* Return this transaction's staged push with this dedup id, or NULL if it has none. */
static const QlogDedup *
dedup_find_staged(uint64 partition, const uint8 *hash)
{
	QlogDedup	key = {.partition = partition};

	memcpy(key.hash, hash, QC_HASH_SIZE);
	return qlog_keyed_find(&qlog_stage.dedups, &key);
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
dedup_twin_seq(const QcDedup *twin)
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

bool
qlog_dedup_known(const QlogTarget *target, const uint8 *hash, uint8 id[QC_ID_SIZE])
{
	const QlogDedup *mine = dedup_find_staged(target->partition, hash);
	uint64		seq = 0;
	bool		known = mine != NULL;

	qlog_lock_state();
	if (known)
		memcpy(id, mine->id, QC_ID_SIZE);
	else
	{
		const QcDedup *dedup = qc_dedup_find(qlog_state, target->partition, hash, qlog_now_looked(),
											 target->dedup_us);

		known = dedup != NULL && dedup->state == QC_DEDUP_SETTLED;
		if (known)
		{
			memcpy(id, dedup->id, QC_ID_SIZE);
			seq = dedup_twin_seq(dedup);
		}
	}
	if (known)
		dedup_count_duplicate(target->queue);
	qlog_unlock_state();

	/* A twin that committed asynchronously could still be lost after we have reported it. */
	if (seq != 0)
		dedup_flush_twin(seq);
	return known;
}

void
qlog_dedup_refuse(const QcMessage *message)
{
	ereport(ERROR,
			(errcode(ERRCODE_UNIQUE_VIOLATION),
			 errmsg("duplicate dedup id \"%.*s\"", (int) message->dedup_len,
					(const char *) message->dedup_id),
			 errdetail("A message with this id has been pushed to the same partition within the dedup window; none of the operations was done.")));
}

typedef enum ClaimResult
{
	CLAIM_DONE,
	CLAIM_BUSY,					/* a twin is committing */
	CLAIM_FULL
} ClaimResult;

/*
 * Claim one dedup id. If its twin has committed, mark the push as a duplicate instead, and raise *seq
 * to the twin's entry. If the memory is full, sweep expired ids and try once more. The caller
 * holds the state lock exclusively.
 */
static ClaimResult
dedup_claim_one(QlogDedup *dedup, int64 now, uint64 *seq)
{
	const QcDedup *twin = qc_dedup_find(qlog_state, dedup->partition, dedup->hash, now,
										dedup->window_us);
	QcRef		ref;

	Assert(qlog_holds_state_exclusive());
	if (twin != NULL && twin->state != QC_DEDUP_SETTLED)
		return CLAIM_BUSY;

	/* An earlier round may have counted it already. */
	if (twin != NULL && !dedup->duplicate)
		dedup_count_duplicate(dedup->queue);
	dedup->duplicate = twin != NULL;
	dedup->claim = 0;
	if (twin != NULL)
	{
		*seq = Max(*seq, dedup_twin_seq(twin));
		return CLAIM_DONE;
	}
	ref = qc_dedup_claim(qlog_state, dedup->partition, dedup->hash, dedup->id);
	if (ref == 0)
	{
		(void) qc_dedup_sweep(qlog_state, now, SWEEP_BUDGET);
		ref = qc_dedup_claim(qlog_state, dedup->partition, dedup->hash, dedup->id);
	}
	if (ref == 0)
		return CLAIM_FULL;
	dedup->next_claim = QC_AT(qlog_state, QcDedup, ref)->link = claims;
	dedup->claim = claims = ref;
	has_claimed = true;
	return CLAIM_DONE;
}

/*
 * Claim n staged dedup ids from `first` on, backwards, in one hold of the state lock. They are copied,
 * since their list may be in a file. If one cannot be claimed, return the reason and put it in *last.
 */
static ClaimResult
dedup_claim_slice(uint32 first, uint32 n, uint64 *seq, QlogDedup *last)
{
	QlogDedup	slice[QC_WALK_SLICE];
	bool		superseded[QC_WALK_SLICE];
	ClaimResult result = CLAIM_DONE;
	int64		now;

	for (uint32 i = 0; i < n; i++)
	{
		slice[i] = *dedup_staged(first + i, false);
		superseded[i] = qlog_stage_op(slice[i].op)->superseded;
	}
	qlog_lock_state();
	now = qlog_now_looked();
	for (uint32 i = n; result == CLAIM_DONE && i-- > 0;)
	{
		if (!superseded[i] && (result = dedup_claim_one(&slice[i], now, seq)) != CLAIM_DONE)
			*last = slice[i];
	}
	qlog_unlock_state();
	for (uint32 i = 0; i < n; i++)
	{
		QlogDedup  *dedup = dedup_staged(first + i, true);

		if (dedup->duplicate != slice[i].duplicate)
			qlog_stage_edit(dedup->op)->dropped = slice[i].duplicate;
		*dedup = slice[i];
	}
	return result;
}

/*
 * Claim all staged dedup ids, beginning with the newest so that the chain begins with the oldest.
 * If one cannot be claimed, give all claims back and return the reason, with that id in *last.
 */
static ClaimResult
dedup_claim_all(uint64 *seq, QlogDedup *last)
{
	ClaimResult result = CLAIM_DONE;

	Assert(claims == 0);
	for (uint32 end = qlog_stage.dedups.count; end > 0 && result == CLAIM_DONE;)
	{
		uint32		n = Min(end, QC_WALK_SLICE);

		CHECK_FOR_INTERRUPTS();
		end -= n;
		result = dedup_claim_slice(end, n, seq, last);
	}
	if (result != CLAIM_DONE)
		qlog_dedup_end(false);
	return result;
}

/*
 * Sleep until the twin of this push is settled or gone. No id is claimed meanwhile, because giving
 * a claim back wakes all sleepers, including this one. Takes the state lock.
 */
static void
dedup_await_twin(const QlogDedup *dedup)
{
	for (;;)
	{
		const QcDedup *twin;
		bool		busy;

		qlog_lock_state();
		twin = qc_dedup_find(qlog_state, dedup->partition, dedup->hash, qlog_now_looked(), dedup->window_us);
		busy = twin != NULL && twin->state != QC_DEDUP_SETTLED;
		qlog_unlock_state();
		if (!busy)
			break;
		(void) ConditionVariableTimedSleep(&qlog_shared->dedup_cv, WAIT_MS, PG_WAIT_EXTENSION);
	}
	ConditionVariableCancelSleep();
}

/* Raise 23505 if a strict push, as made by queue_transaction, has turned out to be a duplicate. */
static void
dedup_refuse_strict(void)
{
	for (uint32 i = 0; i < qlog_stage.dedups.count; i++)
	{
		const QlogDedup *dedup = dedup_staged(i, false);
		QcOp		op;
		QcMessage	message;
		QcReader	r;

		if (!dedup->strict || !dedup->duplicate)
			continue;
		op = qlog_stage_read(dedup->op);
		qc_reader_init(&r, op.frames, op.frames_len);
		if (qc_frame_get(&r, &message, NULL) == QC_OK)
			qlog_dedup_refuse(&message);
	}
}

void
qlog_dedup_claim(void)
{
	uint64		seq = 0;
	QlogDedup	last;
	ClaimResult result;

	if (qlog_stage.dedups.count == 0)
		return;
	while ((result = dedup_claim_all(&seq, &last)) == CLAIM_BUSY)
		dedup_await_twin(&last);
	if (result == CLAIM_FULL)
		ereport(ERROR,
				(errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
				 errmsg("dedup memory is full"),
				 errdetail("Every dedup id is remembered for the option \"dedup_window\" of its queue."),
				 errhint("Shorten \"dedup_window\", or raise \"qlog.dedup_memory\" from %d kB and restart the server. A million ids need 64 MB.",
						 qlog_dedup_memory)));
	dedup_refuse_strict();

	/* A push that is dropped is acknowledged by this commit: its twin must not be lost. */
	if (seq != 0)
		dedup_flush_twin(seq);
}

void
qlog_dedup_attach(QcPlan *plan, uint32 upto)
{
	plan->dedups = attached;
	plan->ndedups = 0;
	unattached = claims;
	for (; nattached < qlog_stage.dedups.count; nattached++)
	{
		const QlogDedup *dedup = dedup_staged(nattached, false);

		if (dedup->op >= upto)
			break;
		if (dedup->claim == 0)
			continue;
		if (plan->ndedups == lengthof(attached))
			elog(ERROR, "an entry has too many dedup ids");
		Assert(dedup->claim == unattached);
		attached[plan->ndedups++] = dedup->claim;
		unattached = dedup->next_claim;
	}
}

void
qlog_dedup_sequenced(void)
{
	claims = unattached;
}

void
qlog_dedup_end(bool sequenced)
{
	if (!sequenced && claims != 0)
	{
		qlog_lock_state();
		for (uint32 n = 1; claims != 0; n++)
		{
			QcRef		claim = claims;

			claims = QC_AT(qlog_state, QcDedup, claim)->link;
			qc_dedup_unclaim(qlog_state, claim);
			if (n % QC_WALK_SLICE == 0)
				qlog_next_slice();
		}
		qlog_unlock_state();
	}
	claims = nattached = 0;
	if (has_claimed)
		ConditionVariableBroadcast(&qlog_shared->dedup_cv);
	has_claimed = false;
}
