/*
 * repair.c
 *		What a repair does to the state (contract in repair.h).
 */
#include "core/apply/repair.h"

#include "core/delivery/cursor.h"
#include "core/delivery/letters.h"
#include "core/delivery/side_queue.h"
#include "core/delivery/purge.h"
#include "core/delivery/retain.h"

/* Remove a range of lost messages. Unlike retention, this frees their leased flights too. */
static void
repair_remove_lost(QcState *st, QcPartition *partition, const QcLostItem *item, bool credited)
{
	qc_assert(item->first + item->count <= partition->next);
	if (partition->side == QC_SIDE_DEAD)
	{
		QcRef		spare = qc_mem_take(&st->mem, QC_CLASS_PENDING, credited);

		if (spare != 0)
			qc_letters_remove(st, partition, item->first, item->count, spare);
		else
			st->effect_lost = 1;
		return;
	}
	if (partition->side == QC_SIDE_DELAY)
	{
		qc_side_remove_range(st, partition, item->first, item->count);
		return;
	}
	qc_partition_touch(st, partition);
	for (QcCursor *cursor = QC_AT(st, QcCursor, partition->cursors); cursor != NULL;
		 cursor = QC_AT(st, QcCursor, cursor->next))
		qc_cursor_void(st, cursor, item->first, item->count);
	qc_retain_range(st, partition, item->first, item->first + item->count, credited);
	qc_dirty_partition(st, partition);
}

QcStatus
qc_repair_lost(QcState *st, const QcApply *apply, const QcEffect *effect, QcError *err)
{
	qc_assert_exclusive(st);
	for (uint32_t i = 0; i < effect->nitems; i++)
	{
		QcLostItem	item;
		QcPartition *partition;

		/* A queue that is dropped may have gone before. */
		qc_effect_item(effect, i, &item);
		partition = qc_partition_by_id(st, item.partition);
		if (partition == NULL)
			continue;
		if (item.first > partition->next || item.count > partition->next - item.first)
			return qc_error_set(err, QC_DAMAGED, "messages behind the end of partition %llu are lost",
								(unsigned long long) item.partition);
		repair_remove_lost(st, partition, &item, !apply->recovering);
	}
	return QC_OK;
}

void
qc_repair_done(QcState *st, const QcRepair *repair)
{
	QcQueue    *queue = qc_queue_by_id(st, repair->queue);

	qc_assert_exclusive(st);
	if (queue == NULL || !queue->damaged)
		return;
	queue->damaged = 0;
	queue->damage_file = queue->damage_position = 0;
	qc_dirty_queue(st, queue);
}

bool
qc_queue_damage(QcState *st, QcQueue *queue, uint64_t file, uint64_t position)
{
	qc_assert_exclusive(st);
	if (queue->damaged || queue->state == QC_QUEUE_DEAD)
		return false;
	queue->damaged = 1;
	queue->damage_file = file;
	queue->damage_position = position;
	qc_dirty_queue(st, queue);
	return true;
}
