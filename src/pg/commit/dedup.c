/*
 * dedup.c
 *		Dedup ids: the lookup at the push, and the claim at PRE_COMMIT (core/state/dedup.h).
 *
 * A push's twin is another push with the same dedup id to the same partition. A transaction holds
 * its claims from PRE_COMMIT on. It never waits for a twin while it holds any claim, so two
 * transactions cannot deadlock here.
 */
#include "pg/commit/dedup.h"

#include "miscadmin.h"
#include "storage/condition_variable.h"
#include "utils/hsearch.h"
#include "utils/memutils.h"
#include "utils/wait_event.h"

#include "pg/base/settings.h"
#include "pg/commit/carry.h"
#include "pg/commit/dependency.h"
#include "pg/commit/flush.h"
#include "pg/shared/shmem.h"

#include "core/state/dedup.h"

#define CLAIMS_STEP	256			/* per hold of the state lock */
#define SWEEP_BUDGET 1000		/* entries and queues looked at when the memory is full */
#define WAIT_MS		1000		/* for a twin, before looking again */

/* The hash of a dedup id, and the partition in which it counts. */
typedef struct OwnKey
{
	uint64		partition;
	uint8		hash[QC_HASH_SIZE];
} OwnKey;

/*
 * An element of the table of this transaction's pushes. A rollback to a savepoint leaves stale
 * elements behind, whose number no longer leads to a push with this key.
 */
typedef struct OwnPush
{
	OwnKey		key;
	uint32		number;			/* in qlog_stage.dedups */
} OwnPush;

static HTAB *own = NULL;

/* Claims of the current commit, in qlog_stage_context(). */
static QcRef *claims = NULL;
static uint32 nclaims = 0;
static uint32 *claim_ops;		/* operation of each, ascending */
static uint32 nattached;		/* the first nattached claims belong to a plan */
static uint32 nsequenced;		/* the first nsequenced claims belong to an entry */

static OwnKey
dedup_own_key(uint64 partition, const uint8 *hash)
{
	OwnKey		key;

	memset(&key, 0, sizeof(key));
	key.partition = partition;
	memcpy(key.hash, hash, QC_HASH_SIZE);
	return key;
}

/* Return this transaction's staged push with the key, or NULL if it has none. */
static const QlogDedup *
dedup_find_staged(const OwnKey *key)
{
	const OwnPush *found = own == NULL ? NULL : hash_search(own, key, HASH_FIND, NULL);
	const QlogDedup *dedup;

	if (found == NULL || found->number >= qlog_stage.ndedups)
		return NULL;
	dedup = &qlog_stage.dedups[found->number];
	return dedup->partition == key->partition && memcmp(dedup->hash, key->hash, QC_HASH_SIZE) == 0 ?
		dedup : NULL;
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
	OwnKey		key = dedup_own_key(target->partition, hash);
	const QlogDedup *mine = dedup_find_staged(&key);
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
	if (!known)
	{
		OwnPush    *entry;

		if (own == NULL)
		{
			HASHCTL		ctl = {.keysize = sizeof(OwnKey), .entrysize = sizeof(OwnPush), .hcxt = qlog_stage_context()};

			own = hash_create("qlog dedup ids of the transaction", 64, &ctl, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
		}
		entry = hash_search(own, &key, HASH_ENTER, NULL);
		entry->number = qlog_stage.ndedups;
	}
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
 * Claim one dedup id. If its twin has committed, mark the push as dropped instead, and raise *seq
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
	if (twin != NULL && !qlog_stage.ops[dedup->op].dropped)
		dedup_count_duplicate(dedup->queue);
	qlog_stage.ops[dedup->op].dropped = twin != NULL;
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
	claim_ops[nclaims] = dedup->op;
	claims[nclaims++] = ref;
	return CLAIM_DONE;
}

/*
 * Claim all staged dedup ids, in short holds of the state lock. If one cannot be claimed, give all
 * claims back and return the reason, with that id in *last.
 */
static ClaimResult
dedup_claim_all(uint64 *seq, const QlogDedup **last)
{
	ClaimResult result = CLAIM_DONE;

	Assert(nclaims == 0);
	for (uint32 i = 0; i < qlog_stage.ndedups && result == CLAIM_DONE;)
	{
		int64		now;

		CHECK_FOR_INTERRUPTS();
		qlog_lock_state();
		now = qlog_now_looked();
		for (int n = 0; n < CLAIMS_STEP && i < qlog_stage.ndedups && result == CLAIM_DONE; n++)
			result = dedup_claim_one(&qlog_stage.dedups[i++], now, seq);
		qlog_unlock_state();
		*last = &qlog_stage.dedups[i - 1];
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
	for (uint32 i = 0; i < qlog_stage.ndedups; i++)
	{
		const QlogDedup *dedup = &qlog_stage.dedups[i];
		QcOp		op;
		QcMessage	message;
		QcReader	r;

		if (!dedup->strict || !qlog_stage.ops[dedup->op].dropped)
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
	const QlogDedup *last = NULL;
	ClaimResult result;

	if (qlog_stage.ndedups == 0)
		return;
	claims = MemoryContextAllocHuge(qlog_stage_context(), (Size) qlog_stage.ndedups * sizeof(QcRef));
	claim_ops = MemoryContextAllocHuge(qlog_stage_context(),
									   (Size) qlog_stage.ndedups * sizeof(uint32));
	nclaims = nattached = nsequenced = 0;
	while ((result = dedup_claim_all(&seq, &last)) == CLAIM_BUSY)
		dedup_await_twin(last);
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
	uint32		from = nattached;

	while (nattached < nclaims && claim_ops[nattached] < upto)
		nattached++;
	plan->dedups = claims + from;
	plan->ndedups = nattached - from;
}

void
qlog_dedup_sequenced(void)
{
	nsequenced = nattached;
}

void
qlog_dedup_end(bool sequenced)
{
	bool		wake = nclaims > 0;

	Assert(nsequenced <= nattached && nattached <= nclaims);
	while (!sequenced && nclaims > nsequenced)
	{
		qlog_lock_state();
		for (int n = 0; n < CLAIMS_STEP && nclaims > nsequenced; n++)
			qc_dedup_unclaim(qlog_state, claims[--nclaims]);
		qlog_unlock_state();
	}
	nclaims = nattached = nsequenced = 0;
	if (wake)
		ConditionVariableBroadcast(&qlog_shared->dedup_cv);
}

void
qlog_dedup_forget(void)
{
	own = NULL;
	claims = NULL;
}
