/*
 * max_bytes.c
 *		The bytes that a transaction adds to each queue that has max_bytes (max_bytes.h).
 *
 * Pushes are "staged" as numbered operations in qlog_stage, and compressed only at COMMIT. Near
 * the limit, we learn their size by a "trial", which compresses them and discards the result. A
 * trial works in "windows" of operations, which resemble the log entries of the commit. The sum up
 * to the end of each complete window is cached as a "subtotal", so the next trial repeats only the
 * last window.
 */
#include "pg/push/max_bytes.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "utils/memutils.h"

#include "pg/base/report.h"
#include "pg/log/append.h"
#include "pg/shared/overflows.h"
#include "pg/shared/shmem.h"
#include "pg/xact/parts.h"
#include "pg/xact/stage_finish.h"

#include "core/commit/admit.h"
#include "core/delivery/volume.h"

#define WINDOW_BYTES (4 * 1024 * 1024)	/* bounds the work that a further trial repeats */

/* The end of a complete window. */
typedef struct Subtotal
{
	uint32		nops;
	uint64		bytes;			/* of the queue's records in the operations below that number */
} Subtotal;

/* The pushes to one queue. The elements of qlog_stage.estimates point to its first field. */
typedef struct Tally
{
	QcPlanEstimate estimate;	/* a rollback does not lower it, but the next trial does */
	Subtotal   *subtotals;
	uint32		nsubtotals;
	uint32		maxsubtotals;
	uint32		nfinishes;		/* the deletes that all subtotals take into account */
} Tally;

/*
 * The value that qlog_stage.nsealed had when we last cached or checked the subtotals. If
 * qlog_stage.nsealed is lower now, a rollback has undone operations that they may count.
 */
static uint32 nsealed;

/*
 * Find or add the transaction's byte count for a queue, in the sorted array qlog_stage.estimates.
 */
static Tally *
max_bytes_tally(uint64 queue)
{
	uint32		at = qc_estimate_place(qlog_stage.estimates, qlog_stage.nestimates, queue);
	Tally	   *tally;

	if (at < qlog_stage.nestimates && qlog_stage.estimates[at]->queue == queue)
		return (Tally *) qlog_stage.estimates[at];

	/* The queue is new. Insert its count at the position that keeps the array sorted. */
	tally = MemoryContextAllocZero(qlog_stage_context(), sizeof(Tally));
	tally->estimate.queue = queue;
	qlog_stage.estimates = qlog_stage_grow(qlog_stage.estimates, qlog_stage.nestimates, &qlog_stage.maxestimates,
										   sizeof(QcPlanEstimate *), 4);
	memmove(qlog_stage.estimates + at + 1, qlog_stage.estimates + at, (qlog_stage.nestimates - at) * sizeof(QcPlanEstimate *));
	qlog_stage.estimates[at] = &tally->estimate;
	qlog_stage.nestimates++;
	return tally;
}

/*
 * Before a trial, discard the cached subtotals of all queues that include operations which a
 * subtransaction has since rolled back. Such a rollback has lowered qlog_stage.nsealed.
 */
static void
max_bytes_follow_rollbacks(void)
{
	for (uint32 i = 0; qlog_stage.nsealed < nsealed && i < qlog_stage.nestimates; i++)
	{
		Tally	   *tally = (Tally *) qlog_stage.estimates[i];

		while (tally->nsubtotals > 0 && tally->subtotals[tally->nsubtotals - 1].nops > qlog_stage.nsealed)
			tally->nsubtotals--;
	}
	nsealed = qlog_stage.nsealed;
}

/*
 * Cache the compressed size of the queue's pushes among the first subtotal.nops operations. Also
 * seal these operations, which means that no later push is merged into them and changes that size.
 */
static void
max_bytes_add_subtotal(Tally *tally, Subtotal subtotal)
{
	tally->subtotals = qlog_stage_grow(tally->subtotals, tally->nsubtotals, &tally->maxsubtotals, sizeof(Subtotal), 4);
	tally->subtotals[tally->nsubtotals++] = subtotal;
	nsealed = qlog_stage.nsealed = Max(qlog_stage.nsealed, subtotal.nops);
}

/*
 * Compress the next window of the queue's pushes as a commit would. The window begins at operation
 * subtotal->nops, and ends after about WINDOW_BYTES, or at operation `end` at the latest. Advances
 * subtotal->nops past the window, and adds its size to subtotal->bytes. The caller frees the
 * memory.
 */
static void
max_bytes_pass_window(uint64 queue, uint32 end, Subtotal *subtotal)
{
	/* A large transaction is logged in parts. A window has no more operations than such a part. */
	uint32		most = qlog_stage.nops > QLOG_PART_WEIGHT ? QLOG_PUSH_PART_WEIGHT : QLOG_PART_WEIGHT;
	QcOp	   *ops = palloc(Min(most, end - subtotal->nops) * sizeof(QcOp));
	uint32		n = 0;
	QcPlan		plan;
	QcError		err;

	/*
	 * Collect the pushes to this queue, without the messages that the transaction has deleted or
	 * replaced.
	 */
	end = Min(end, subtotal->nops + most);
	for (uint64 raw = 0; subtotal->nops < end && raw < WINDOW_BYTES; subtotal->nops++)
	{
		const QlogStaged *staged = qlog_stage_op(subtotal->nops);

		if (staged->queue != queue || !qlog_staged_messages(staged) || staged->op.moved)
			continue;
		ops[n] = qlog_stage_read_kept(subtotal->nops);
		raw += ops[n].frames_len;
		if (ops[n].count > 0)
			n++;
	}
	if (n == 0)
		return;

	/* Build the log records, only to add up their sizes. */
	qc_error_clear(&err);
	if (qlog_plan_build(&plan, ops, n, GetTopTransactionIdIfAny(), 0, &err) != QC_OK)
		qlog_report(ERROR, &err, "could not push the message");
	for (uint32 i = 0; i < plan.nrecords; i++)
		subtotal->bytes += plan.records[i].size;
}

/*
 * Run a trial: return the compressed size of the queue's pushes among the first `end` operations.
 * Each complete window is cached in `tally`. The last one is not, because it may still grow.
 */
static Subtotal
max_bytes_try(Tally *tally, uint32 end)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "qlog trial", ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(context);
	Subtotal	subtotal = {0};

	/*
	 * Go on from the last cached subtotal. If there is none, we start from zero, and so take all
	 * deletes up to now into account.
	 */
	if (tally->nsubtotals > 0)
		subtotal = tally->subtotals[tally->nsubtotals - 1];
	else
		tally->nfinishes = qlog_stage.nfinishes;
	while (subtotal.nops < end)
	{
		CHECK_FOR_INTERRUPTS();
		max_bytes_pass_window(tally->estimate.queue, end, &subtotal);
		MemoryContextReset(context);
		if (subtotal.nops < end)
			max_bytes_add_subtotal(tally, subtotal);
	}
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(context);
	return subtotal;
}

/* Does the queue have room for so many bytes now? If not, *err says so. */
static bool
max_bytes_fit(const QlogTarget *target, uint64 bytes, QcError *err)
{
	const QcQueue *queue;
	bool		fits;

	qc_error_clear(err);
	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, target->queue);
	fits = queue == NULL || qc_volume_check(qlog_state, queue, target->limit.max_bytes, bytes, 0, err) == QC_OK;
	qlog_unlock_state();
	return fits;
}

/*
 * Compress the transaction's pushes to the queue, and return their size. Raises 53400 if they
 * exceed max_bytes.
 */
static uint64
max_bytes_measure(const QlogTarget *target, Tally *tally)
{
	QcError		err;
	Subtotal	subtotal;

	max_bytes_follow_rollbacks();
	subtotal = max_bytes_try(tally, qlog_stage.nops);
	if (max_bytes_fit(target, subtotal.bytes, &err))
		return subtotal.bytes;

	/*
	 * They do not fit. But the cached subtotals may count pushes that the transaction has since
	 * deleted or replaced. If so, measure once more without the cache.
	 */
	if (tally->nfinishes != qlog_stage.nfinishes)
	{
		tally->nsubtotals = 0;
		return max_bytes_measure(target, tally);
	}

	qlog_overflows_count(target->queue, subtotal.bytes);

	/*
	 * Refuse the push. A trigger may catch this error and push again for each row. So first cache
	 * the size of all operations but the last, which the next trial then need not compress again.
	 */
	subtotal = max_bytes_try(tally, qlog_stage.nops - 1);
	if (subtotal.nops > (tally->nsubtotals == 0 ? 0 : tally->subtotals[tally->nsubtotals - 1].nops))
		max_bytes_add_subtotal(tally, subtotal);
	qlog_report(ERROR, &err, "could not push the message");
	pg_unreachable();
}

/*
 * Add the message that has just been staged to the transaction's byte count for its queue, and
 * raise 53400 if the queue would exceed max_bytes.
 */
void
qlog_max_bytes_check(const QlogTarget *target, const QcMessage *message)
{
	Tally	   *tally = max_bytes_tally(target->queue);
	uint64		bytes = tally->estimate.bytes + qc_record_size(QC_KIND_SOLO, 1, qc_frame_size(message));
	QcError		ignored;

	/*
	 * `bytes` counts the new message at its worst case, uncompressed in a record of its own.
	 * Compare it first with what the queue held when the SQL call began, which needs no lock, and
	 * then with what it holds now, as consumers may have made room. Only if both fail do we
	 * compress.
	 */
	if (target->limit.held + bytes > target->limit.max_bytes && !max_bytes_fit(target, bytes, &ignored))
		bytes = max_bytes_measure(target, tally);
	tally->estimate.bytes = bytes;
}
