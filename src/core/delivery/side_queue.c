/*
 * side_queue.c
 *		Side queues: their lists of items.
 *
 * Invariants: items are in ascending order of position; nitems is the number of live ones.
 */
#include "core/delivery/side_queue.h"

#include <assert.h>
#include <stddef.h>

#include "core/delivery/by_target.h"
#include "core/format/effect.h"
#include "core/state/log.h"
#include "core/state/share.h"
#include "core/state/steps.h"
#include "core/state/table.h"
#include "core/state/timer.h"

#define OF_SIDE offsetof(QcSideItem, of_side)
#define AIM_STEPS 32			/* through a bucket that is shared with a target of many messages */

static uint64_t
side_position_hash(const QcPartition *side, uint64_t position)
{
	return qc_hash_id(side->id ^ qc_hash_id(position));
}

static uint64_t
side_item_position_hash(const QcState *st, QcRef ref)
{
	const QcSideItem *item = QC_AT(st, QcSideItem, ref);

	return side_position_hash(QC_AT(st, QcPartition, item->side), item->position);
}

static uint64_t
side_item_id_hash(const QcState *st, QcRef ref)
{
	return qc_hash_id(QC_AT(st, QcSideItem, ref)->hash);
}

static QcRef *
side_position_bucket(QcState *st, const QcPartition *side, uint64_t position)
{
	return qc_table_bucket(st, &st->side_items, side_position_hash(side, position));
}

QcSideItem *
qc_side_find(QcState *st, const QcPartition *side, uint64_t position)
{
	QcRef		of_side = QC_REF(st, side);
	QcSideItem *item = QC_AT(st, QcSideItem, *side_position_bucket(st, side, position));

	while (item != NULL && (item->position != position || item->side != of_side))
		item = QC_AT(st, QcSideItem, item->next);
	return item;
}

QcSideItem *
qc_side_add(QcState *st, QcPartition *side, uint64_t position, bool credited)
{
	QcRef		ref = qc_mem_take(&st->mem, QC_CLASS_SIDE_ITEM, credited);
	QcSideItem *item = QC_AT(st, QcSideItem, ref);
	QcRef	   *bucket = side_position_bucket(st, side, position);

	qc_assert_exclusive(st);
	if (item == NULL)
		return NULL;
	item->next = *bucket;
	*bucket = ref;
	st->side_items.count++;
	qc_share_charge(st, side, QC_HOLDS_SIDE_ITEMS, qc_share_item_bytes(side->side));
	assert(side->items.tail == 0 ||
		   QC_AT(st, QcSideItem, side->items.tail)->position < position);
	item->side = QC_REF(st, side);
	item->state = QC_SIDE_ITEM_UNSETTLED;
	item->position = position;
	qc_table_widen(st, &st->side_items, side_item_position_hash, offsetof(QcSideItem, next));
	qc_list_append(st, &side->items, ref, OF_SIDE);
	qc_dirty_side_item(st, item);
	return item;
}

void
qc_side_aim(QcState *st, QcSideItem *item, uint64_t target)
{
	const QcPartition *side = QC_AT(st, QcPartition, item->side);
	QcQueue    *queue = QC_AT(st, QcQueue, side->queue);

	assert(item->target == 0);
	item->target = target;

	/* The high id of a band would keep all partitions, although bands stay anyway. */
	if (side->side == QC_SIDE_DEAD && (queue->nnotes++ == 0 || qc_base_id(target) > queue->newest_noted))
		queue->newest_noted = qc_base_id(target);
}

bool
qc_side_may_aim_at(QcState *st, const QcPartition *partition)
{
	const QcQueue *queue = QC_AT(st, QcQueue, partition->queue);
	const QcSideItem *item = queue->delay_partition == 0 ? NULL : qc_by_target_first(st, partition->id);

	for (int i = 0; i < AIM_STEPS && item != NULL && item->target != partition->id; i++)
		item = qc_by_target_next(st, item);
	return item != NULL || (queue->nnotes > 0 && partition->id <= queue->newest_noted);
}

static QcRef *
side_hash_bucket(QcState *st, uint32_t hash)
{
	return qc_table_bucket(st, &st->delayed_ids, qc_hash_id(hash));
}

/* Notes are not entered: they keep their attempts in the place of the link. */
void
qc_side_set_hash(QcState *st, QcSideItem *item, uint32_t hash)
{
	QcRef	   *bucket = side_hash_bucket(st, hash);

	qc_assert_exclusive(st);
	item->hash = hash;
	if (QC_AT(st, QcPartition, item->side)->side != QC_SIDE_DELAY)
		return;
	item->hash_next = *bucket;
	*bucket = QC_REF(st, item);
	st->delayed_ids.count++;
	qc_table_widen(st, &st->delayed_ids, side_item_id_hash, offsetof(QcSideItem, hash_next));
}

/*
 * Take an item of a delay side queue out of the table of ids. It is not there if recovery ran out
 * of memory while making it.
 */
static void
side_forget_hash(QcState *st, const QcSideItem *item)
{
	QcRef	   *at = side_hash_bucket(st, item->hash);

	while (*at != 0 && *at != QC_REF(st, item))
		at = &QC_AT(st, QcSideItem, *at)->hash_next;
	if (*at == 0)
		return;
	*at = item->hash_next;
	st->delayed_ids.count--;
}

/*
 * Hashes are random bits that the server draws, so a chain has about five items if the state
 * memory holds nothing else.
 */
QcSideItem *
qc_side_by_hash(QcState *st, const QcPartition *side, uint32_t hash, uint64_t from)
{
	QcSideItem *found = NULL;

	for (QcSideItem *item = QC_AT(st, QcSideItem, *side_hash_bucket(st, hash)); item != NULL;
		 item = QC_AT(st, QcSideItem, item->hash_next))
	{
		qc_step(st);
		if (item->hash == hash && item->side == QC_REF(st, side) && item->position >= from &&
			item->state == QC_SIDE_ITEM_LIVE && (found == NULL || item->position < found->position))
			found = item;
	}
	return found;
}

/*
 * The walk follows the list. If the item at which it stopped has left, it tries the positions
 * behind that one in turn.
 */
uint32_t
qc_side_slice(QcState *st, const QcPartition *side, uint64_t *position, QcSideItem **items,
			  uint32_t max)
{
	QcSideItem *item = QC_AT(st, QcSideItem, side->items.head);
	uint32_t	n = 0;

	qc_assert_locked(st);
	if (item == NULL || QC_AT(st, QcSideItem, side->items.tail)->position < *position)
		*position = QC_SIDE_END;
	else if (item->position > *position)
		*position = item->position;
	for (uint32_t step = 0; step < max && *position != QC_SIDE_END; step++)
	{
		qc_step(st);
		if (item == NULL || item->position != *position)
			item = qc_side_find(st, side, *position);
		if (item == NULL)
		{
			(*position)++;
			continue;
		}
		if (item->state == QC_SIDE_ITEM_LIVE)
			items[n++] = item;
		item = QC_AT(st, QcSideItem, item->of_side.next);
		*position = item == NULL ? QC_SIDE_END : item->position;
	}
	return n;
}

/* Count one live item more (1) or less (-1) in the side queue and in the totals of its kind. */
static void
side_count_live(QcState *st, QcPartition *side, int change)
{
	QcQueue    *queue = QC_AT(st, QcQueue, side->queue);

	qc_assert(change == 1 || (change == -1 && side->nitems > 0));
	side->nitems += (uint32_t) change;
	if (side->side == QC_SIDE_DELAY)
	{
		st->ndelayed += (uint64_t) (int64_t) change;
		queue->delayed += (uint64_t) (int64_t) change;
	}
}

/*
 * Unlink an item from its list and hash tables, and free it with its timer. The caller uncounts a
 * live item. `target` is left holding the side queue's id, which the checkpoint needs to delete
 * the row.
 */
static void
side_free_item(QcState *st, QcSideItem *item)
{
	QcPartition *side = QC_AT(st, QcPartition, item->side);
	QcRef		ref = QC_REF(st, item);
	QcRef	   *at = side_position_bucket(st, side, item->position);
	QcSleepChunk *chunk = st->sleep.count == 0 ? NULL : qc_sleep_chunk_of(st, item->target);

	qc_assert_exclusive(st);

	/* A target that sleeps may be idle from now on. */
	if (chunk != NULL && chunk->ages.at[QC_AGE_IDLE] > st->last_created_at)
		chunk->ages.at[QC_AGE_IDLE] = st->last_created_at;
	QC_AT(st, QcQueue, side->queue)->nnotes -= side->side == QC_SIDE_DEAD;
	while (*at != ref)
		at = &QC_AT(st, QcSideItem, *at)->next;
	*at = item->next;
	st->side_items.count--;
	qc_share_charge(st, side, QC_HOLDS_SIDE_ITEMS, -qc_share_item_bytes(side->side));
	if (side->side == QC_SIDE_DELAY)
		side_forget_hash(st, item);
	qc_by_target_remove(st, item);
	qc_timer_disarm(st, &item->timer);
	qc_list_remove(st, &side->items, ref, OF_SIDE);
	qc_log_note_removal(st, QC_AT(st, QcQueue, side->queue));
	item->target = side->id;
	item->side = 0;
	qc_free_row(st, QC_CLASS_SIDE_ITEM, ref, &item->dirty);
}

void
qc_side_settle(QcState *st, QcSideItem *item, bool committed)
{
	assert(item->state == QC_SIDE_ITEM_UNSETTLED || item->state == QC_SIDE_ITEM_GONE);
	if (!committed || item->state == QC_SIDE_ITEM_GONE)
	{
		side_free_item(st, item);
		return;
	}
	item->state = QC_SIDE_ITEM_LIVE;
	side_count_live(st, QC_AT(st, QcPartition, item->side), 1);
	qc_dirty_side_item(st, item);
}

void
qc_side_remove(QcState *st, QcSideItem *item)
{
	qc_assert_exclusive(st);
	if (item->state == QC_SIDE_ITEM_LIVE)
	{
		side_count_live(st, QC_AT(st, QcPartition, item->side), -1);
		side_free_item(st, item);
		return;
	}
	item->state = QC_SIDE_ITEM_GONE;
	qc_dirty_side_item(st, item);
}

QcSideItem *
qc_side_seek(QcState *st, QcPartition *side, uint64_t position, QcRef hint)
{
	QcSideItem *item = qc_mem_is(&st->mem, QC_CLASS_SIDE_ITEM, hint) ?
		QC_AT(st, QcSideItem, hint) : NULL;

	qc_assert_locked(st);
	if (!qc_side_reaches(st, side, position))
		return NULL;

	/* Usually there is an item at the position itself. */
	if (hint == 0 && (item = qc_side_find(st, side, position)) != NULL)
		return item;
	if (item == NULL || item->side != QC_REF(st, side) || item->position > position)
		item = QC_AT(st, QcSideItem, side->items.head);
	while (item != NULL && item->position < position)
	{
		qc_step(st);
		item = QC_AT(st, QcSideItem, item->of_side.next);
	}
	return item;
}

void
qc_side_remove_range(QcState *st, QcPartition *side, uint64_t first, uint32_t count)
{
	QcSideItem *item = qc_side_seek(st, side, first, 0);

	while (item != NULL && item->position - first < count)
	{
		QcSideItem *next = QC_AT(st, QcSideItem, item->of_side.next);

		qc_side_remove(st, item);
		item = next;
	}
}

bool
qc_side_sweep(QcState *st, QcPartition *side, uint32_t *budget)
{
	qc_assert_exclusive(st);
	while (side->items.head != 0)
	{
		QcSideItem *item = QC_AT(st, QcSideItem, side->items.head);

		if (*budget == 0)
			return false;
		(*budget)--;
		if (item->state == QC_SIDE_ITEM_LIVE)
			side_count_live(st, side, -1);
		side_free_item(st, item);
	}
	return true;
}
