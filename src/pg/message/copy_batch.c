/*
 * copy_batch.c
 *		Logging the slices of a queue's copy (see copy_batch.h).
 */
#include "pg/message/copy_batch.h"

#include "miscadmin.h"
#include "utils/memutils.h"

#include "pg/base/report.h"
#include "pg/base/times.h"
#include "pg/catalog/lookup.h"
#include "pg/log/append.h"
#include "pg/files/disk.h"

#include "core/state/dedup.h"

#define SLICE_BYTES (1024 * 1024)

QlogCopyBatch *
qlog_copy_begin(const QlogQueue *queue)
{
	QlogCopyBatch *batch = palloc0(sizeof(QlogCopyBatch));

	batch->queue = queue;
	batch->memory = AllocSetContextCreate(CurrentMemoryContext, "qlog copy slice", ALLOCSET_DEFAULT_SIZES);
	batch->number = 1;
	return batch;
}

/*
 * Claim the slice's dedup ids for the plan, or claim none and return false. A redriven letter has
 * the id of its original, so an id may be known already. Needs the exclusive state lock.
 */
static bool
batch_claim_dedups(const QlogCopyBatch *batch, QcPlan *plan)
{
	int64		now = qlog_now();

	Assert(qlog_holds_state_exclusive());
	for (const QlogCopyDedup *dedup = batch->dedups; dedup < batch->dedups + batch->ndedups; dedup++)
	{
		QcRef		claim;

		if (qc_dedup_find(qlog_state, dedup->partition, dedup->hash, now,
						  batch->queue->options.value[QC_OPT_DEDUP_WINDOW]) != NULL)
			continue;
		claim = qc_dedup_claim(qlog_state, dedup->partition, dedup->hash, dedup->id);
		if (claim == 0)
		{
			while (plan->ndedups > 0)
				qc_dedup_unclaim(qlog_state, plan->dedups[--plan->ndedups]);
			return false;
		}
		plan->dedups[plan->ndedups++] = claim;
	}
	return true;
}

/* Log one entry and settle it at once. It need not be durable, because nobody sees the successor. */
static void
batch_log(const QlogCopyBatch *batch, const QcOp *ops, uint32 nops)
{
	QcRef		claims[QLOG_COPY_SLICE];
	QcPlan		plan;
	QcError		err;

	if (nops == 0)
		return;
	qc_error_clear(&err);
	if (qlog_plan_build(&plan, ops, nops, 0, 0, &err) != QC_OK)
		qlog_report(ERROR, &err, "could not copy a queue");
	plan.pid = (uint32) MyProcPid;
	plan.grows = true;
	plan.dedups = claims;
	qlog_disk_check(&plan);
	qlog_append_begin(&plan);
	if (plan.nappends == 0 || batch_claim_dedups(batch, &plan))
		qlog_append_sequence(&plan);
	if (qlog_append_end(&plan) == 0)
		ereport(ERROR,
				(errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
				 errmsg("could not copy a queue"),
				 errdetail("qlog.dedup_memory has no room for a second copy of its dedup ids."),
				 errhint("Raise qlog.dedup_memory, or shorten the queue's dedup_window first.")));
	qlog_settle(plan.unsettled, true, 0);
}

void
qlog_copy_submit(QlogCopyBatch *batch)
{
	MemoryContext caller = MemoryContextSwitchTo(batch->memory);

	batch_log(batch, batch->effects, batch->neffects);
	batch_log(batch, batch->messages, batch->nmessages);
	MemoryContextSwitchTo(caller);
	MemoryContextReset(batch->memory);
	batch->number++;
	batch->bytes = batch->weight = batch->neffects = batch->nmessages = batch->ndedups = 0;
}

/* Count an operation that is about to be added, after logging the slice if it would not fit. */
static void
batch_make_room(QlogCopyBatch *batch, uint32 weight)
{
	Assert(weight > 0);
	if (batch->weight + weight > QLOG_COPY_SLICE || batch->bytes >= SLICE_BYTES)
		qlog_copy_submit(batch);
	batch->weight += weight;
}

QcWriter
qlog_copy_effect(QlogCopyBatch *batch, QcEffectKind kind, const void *fixed, uint32 nitems, uint32 weight)
{
	size_t		size = qc_effect_size(kind, fixed, nitems);
	QcWriter	w;

	batch_make_room(batch, weight);
	qc_writer_init(&w, MemoryContextAlloc(batch->memory, size), size);
	qc_effect_put(&w, kind, fixed, nitems);
	batch->effects[batch->neffects++] = (QcOp) {.kind = QC_OP_EFFECT, .effect = w.buf, .effect_len = size};
	return w;
}

void
qlog_copy_message(QlogCopyBatch *batch, QcOp op, const QcMessage *message, uint64 dedup_partition)
{
	uint8	   *hash;
	QcWriter	w;

	batch_make_room(batch, 1);
	op.frames_len = qc_frame_size(message);
	hash = MemoryContextAlloc(batch->memory, QC_HASH_SIZE + op.frames_len);
	qc_frame_hash(message, hash);
	qc_writer_init(&w, hash + QC_HASH_SIZE, op.frames_len);
	qc_frame_put(&w, message);
	op.frames = w.buf;
	op.hashes = hash;
	op.count = 1;
	op.moved = true;			/* exempt from max_bytes */
	op.queue = batch->queue->id;
	op.log = batch->queue->log;
	op.level = qlog_queue_level(batch->queue);
	batch->messages[batch->nmessages++] = op;
	batch->bytes += op.frames_len;
	if (dedup_partition != 0)
	{
		QlogCopyDedup *dedup = &batch->dedups[batch->ndedups++];

		dedup->partition = dedup_partition;
		dedup->hash = hash;
		memcpy(dedup->id, message->id, QC_ID_SIZE);
	}
}
