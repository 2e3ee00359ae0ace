/*
 * copy_batch.c
 *		Logging the slices of a queue's copy (see copy_batch.h).
 */
#include "pg/replace/copy_batch.h"

#include "miscadmin.h"
#include "utils/memutils.h"

#include "pg/base/report.h"
#include "pg/base/settings.h"
#include "pg/catalog/group_definition.h"
#include "pg/catalog/lookup.h"
#include "pg/log/append.h"
#include "pg/files/disk.h"
#include "pg/shared/shmem.h"
#include "pg/shared/snapshot.h"

#include "core/commit/short_records.h"
#include "core/state/reason.h"

#define SLICE_BYTES (1024 * 1024)
#define SLICE_REASON_BYTES 8192 /* these fit beside the waiting texts into the smallest buffer of
								 * reasons */

QlogCopyBatch *
qlog_copy_begin(const QlogQueue *queue)
{
	QlogCopyBatch *batch = palloc0(sizeof(QlogCopyBatch));

	batch->queue = queue;
	batch->memory = AllocSetContextCreate(CurrentMemoryContext, "qlog copy slice", ALLOCSET_DEFAULT_SIZES);
	batch->number = 1;
	return batch;
}

/* Log one entry and settle it at once. It need not be durable, because nobody sees the successor. */
static void
batch_log(const QcOp *ops, uint32 nops)
{
	QcPlan		plan;
	QcError		err;

	if (nops == 0)
		return;
	qc_error_clear(&err);
	if (qlog_plan_build(&plan, ops, nops, 0, 0, &err) != QC_OK)
		qlog_report(ERROR, &err, "could not copy a queue");
	plan.pid = (uint32) MyProcPid;
	plan.grows = true;
	qlog_disk_check(&plan);
	qlog_append_begin(&plan);
	qlog_append_sequence(&plan);
	(void) qlog_append_end(&plan);
	qlog_settle(plan.unsettled, true, 0);
}

/* Log the effects of a slice. A copy can afford to wait for the checkpoint that makes room for their reasons. */
static void
batch_log_effects(QlogCopyBatch *batch)
{
	uint32		dropped;

	if (batch->reason_bytes > 0 && qc_reasons_crowded(qlog_state))
		(void) qlog_checkpoint_now(false);
	dropped = qlog_state->reasons.dropped;
	batch_log(batch->effects, batch->neffects);
	if (batch->reason_bytes == 0 || qlog_state->reasons.dropped == dropped || batch->has_lost_reason)
		return;
	batch->has_lost_reason = true;
	ereport(WARNING,
			(errcode(ERRCODE_OUT_OF_MEMORY),
			 errmsg("could not keep the errors of all retrying messages"),
			 errhint("qlog.state_memory is nearly full. See qlog_health.")));
}

void
qlog_copy_submit(QlogCopyBatch *batch)
{
	MemoryContext caller = MemoryContextSwitchTo(batch->memory);

	batch_log_effects(batch);
	batch_log(batch->messages, batch->nmessages);
	MemoryContextSwitchTo(caller);
	MemoryContextReset(batch->memory);
	batch->number++;
	batch->bytes = batch->weight = batch->reason_bytes = batch->neffects = batch->nmessages = 0;
}

/* Count an operation that is about to be added, after logging the slice if it would not fit. */
static void
batch_make_room(QlogCopyBatch *batch, uint32 weight)
{
	Assert(weight > 0);
	if (batch->weight + weight > QLOG_COPY_SLICE || batch->bytes >= SLICE_BYTES || batch->reason_bytes >= SLICE_REASON_BYTES)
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

uint64
qlog_copy_create_band(QlogCopyBatch *batch, int8 priority, uint32 ngroups)
{
	QcPartitionCreate create = {.queue = batch->queue->id, .partition = qc_band_id(batch->queue->default_partition, priority)};

	create.name.bytes = (const uint8 *) "";
	(void) qlog_copy_effect(batch, QC_EFFECT_PARTITION_CREATE, &create, 0, 1 + ngroups);
	return create.partition;
}

void
qlog_copy_cursor(QlogCopyBatch *batch, const QcInheritCursor *cursor, const QcInheritCursorItem *flights, uint32 nflights)
{
	QcWriter	w = qlog_copy_effect(batch, QC_EFFECT_INHERIT_CURSOR, cursor, nflights, 1 + nflights);

	for (uint32 i = 0; i < nflights; i++)
		qc_effect_put_item(&w, QC_EFFECT_INHERIT_CURSOR, &flights[i]);
	if (cursor->reason.len > 0)
		batch->reason_bytes += cursor->reason.len + QC_BYTES_REASON_TEXT;
}

void
qlog_copy_keep_times(QcMessage *message, int64 pushed_at, int64 arrived_at)
{
	QcMessage	timed = *message;

	timed.pushed_at = qc_message_pushed_at(message, pushed_at);
	timed.attempts = (uint32) qc_message_attempts(message, 0);
	timed.arrived_at = qc_message_arrived_at(message, arrived_at);
	timed.flags |= QC_FRAME_IMPORTED;
	if (qc_record_size(QC_KIND_MESSAGES, 1, qc_frame_size(&timed)) <= qlog_segment_bytes() / 2)
		*message = timed;
}

void
qlog_copy_message(QlogCopyBatch *batch, QcOp op, const QcMessage *message)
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
	op.fair = qc_wants_short_records(&batch->queue->options);
	batch->messages[batch->nmessages++] = op;
	batch->bytes += op.frames_len;
}

void
qlog_copy_define_groups(QlogCopyBatch *batch, const QlogQueue *successor)
{
	List	   *definitions = qlog_group_definitions(successor->id);

	for (int i = 0; i < list_length(definitions); i++)
	{
		uint8		options[QC_OPTIONS_ENCODED_MAX];
		QcGroupAlter alter = qlog_group_alter_effect(successor->id, list_nth(definitions, i), options);

		(void) qlog_copy_effect(batch, QC_EFFECT_GROUP_ALTER, &alter, 0, 1);
	}
	if (definitions != NIL)
		qlog_copy_submit(batch);
}
