/*
 * attempt.c
 *		One attempt at a message: it is taken, and then finished or put back for a retry.
 */
#include "core/delivery/attempt.h"

#include <assert.h>
#include <stddef.h>

#include "core/delivery/flight.h"
#include "core/delivery/purge.h"
#include "core/delivery/ready.h"
#include "core/delivery/volume.h"
#include "core/state/log.h"
#include "core/state/range.h"
#include "core/state/timer.h"

#define OF_LEASE	offsetof(QcSlot, of_lease)

QcSlot *
qc_cursor_take(QcState *st, QcCursor *cursor, uint64_t position, uint32_t attempt, bool promised)
{
	QcPartition *partition = QC_AT(st, QcPartition, cursor->partition);
	bool		ordered = qc_partition_ordered(st, partition);
	QcSlot	   *slot;

	if (position >= cursor->fetch)
	{
		slot = qc_slot_make(st, cursor, position, promised);
		if (slot == NULL)
			return NULL;
		slot->hint = cursor->hint;
		slot->state = QC_SLOT_LEASED;
		cursor->fetch = qc_skip_aborted(st, partition, position + 1);
	}
	else
	{
		if (promised)
			qc_mem_unreserve(&st->mem, QC_CLASS_SLOT, 1);
		slot = ordered ? NULL : QC_AT(st, QcSlot, cursor->retry.head);
		if (slot == NULL || slot->position != position)
			slot = qc_cursor_slot(st, cursor, position);
		if (slot == NULL || slot->lease != 0)
			return NULL;
		/* Only a replay, on a later clock or with another retry_limit, finds it not due. */
		if (slot->state == QC_SLOT_WAITING)
		{
			qc_timer_disarm(st, &slot->timer);
			qc_slot_due(st, slot);
		}
		if (slot->state == QC_SLOT_DYING)
			qc_slot_revive(st, slot);
		if (!ordered)
			qc_list_remove(st, &cursor->retry, QC_REF(st, slot), OF_LEASE);
	}
	if (slot->state == QC_SLOT_RETRY || position < partition->stable)
	{
		/* A retry slot is counted wherever it stands; a fresh one once it is visible. */
		assert(cursor->nready > 0);
		qc_cursor_add_ready(st, cursor, -1);
	}
	slot->state = QC_SLOT_LEASED;
	slot->attempt = attempt;
	slot->expires_at = 0;
	qc_cursor_leased(st, cursor, 1);
	qc_dirty_cursor(st, cursor);
	return slot;
}

/* The slot has just left its lease: undo the counts of qc_cursor_take. */
static void
unlease(QcState *st, QcCursor *cursor, QcSlot *slot)
{
	if (slot->state == QC_SLOT_LEASED)
		qc_cursor_leased(st, cursor, -1);
}

bool
qc_queue_exhausted(const QcQueue *queue, uint32_t attempt)
{
	int64_t		limit = queue->options.value[QC_OPT_RETRY_LIMIT];

	return limit >= 0 && attempt > limit;
}

/* How long a message waits that has come back for the n-th time: doubling, up to the cap. */
static int64_t
delay_by_rule(const QcQueue *queue, uint32_t attempt)
{
	int64_t		max = queue->options.value[QC_OPT_RETRY_DELAY_MAX];
	int64_t		delay = queue->options.value[QC_OPT_RETRY_DELAY];

	for (uint32_t i = 1; i < attempt && delay > 0 && delay < max; i++)
		delay *= 2;
	return delay < max ? delay : max;
}

/* Charge the slot with the delivery that has failed, or not (QcCharge); returns how long it waits. */
static int64_t
charge(const QcQueue *queue, QcSlot *slot, const QcReturn *how)
{
	int64_t		delay = how->delay_us;
	bool		spares = how->charge == QC_CHARGE_SPARES ||
		(how->batch && qc_queue_exhausted(queue, slot->attempt));

	if (how->charge == QC_CHARGE_NOT || (spares && slot->spared < QC_SPARED_MAX))
	{
		if (how->charge == QC_CHARGE_SPARES && delay == (int64_t) QC_DELAY_RULE)
			delay = 0;
		if (how->charge != QC_CHARGE_NOT)
			slot->spared++;
		slot->attempt -= slot->attempt > 0;
	}
	return delay == (int64_t) QC_DELAY_RULE ? delay_by_rule(queue, slot->attempt) : delay;
}

void
qc_cursor_put_back(QcState *st, QcCursor *cursor, QcSlot *slot, const QcReturn *how, bool charged)
{
	QcQueue    *queue = QC_AT(st, QcQueue, QC_AT(st, QcPartition, cursor->partition)->queue);
	int64_t		delay = 0;

	qc_partition_touch(st, QC_AT(st, QcPartition, cursor->partition));
	unlease(st, cursor, slot);
	slot->lease = 0;
	slot->cause = how->cause;
	if (how->batch)
		slot->alone = 1;
	if (charged)
		delay = charge(queue, slot, how);
	else
		slot->attempt -= slot->attempt > 0;

	/* A message must not hold up its partition beyond its time to live. */
	if (slot->expires_at != 0 && delay > slot->expires_at - how->now)
		delay = slot->expires_at - how->now;
	slot->state = QC_SLOT_WAITING;
	slot->due = how->now + delay;
	cursor->nwaiting++;
	QC_AT(st, QcGroup, cursor->group)->nwaiting++;
	qc_dirty_cursor(st, cursor);
	if (charged && qc_queue_exhausted(queue, slot->attempt))
	{
		slot->state = QC_SLOT_DYING;
		qc_slot_list_dying(st, slot);
	}

	/* No memory for a timer: rather too early than never. */
	else if (delay <= 0 ||
			 !qc_timer_arm_slot(st, slot, how->monotonic + delay, how->monotonic, false))
		qc_slot_due(st, slot);
}

bool
qc_slot_defer(QcState *st, QcSlot *slot, int64_t delay_us, int64_t monotonic)
{
	assert(slot->state == QC_SLOT_DYING && slot->timer == 0);
	qc_list_remove(st, &st->dying, QC_REF(st, slot), OF_LEASE);

	if (qc_timer_arm_slot(st, slot, monotonic + delay_us, monotonic, false))
		return true;
	qc_list_append(st, &st->dying, QC_REF(st, slot), OF_LEASE);
	return false;
}

void
qc_slot_revive(QcState *st, QcSlot *slot)
{
	assert(slot->state == QC_SLOT_DYING);
	qc_slot_unlist_dying(st, slot);
	slot->state = QC_SLOT_WAITING;
	qc_slot_due(st, slot);
}

void
qc_slot_due(QcState *st, QcSlot *slot)
{
	QcCursor   *cursor = QC_AT(st, QcCursor, slot->cursor);
	QcGroup    *group = QC_AT(st, QcGroup, cursor->group);
	QcPartition *partition = QC_AT(st, QcPartition, cursor->partition);

	if (qc_partition_stale(st, partition))
	{
		/* A purge has taken it. */
		qc_partition_touch(st, partition);
		return;
	}
	if (slot->state == QC_SLOT_DYING)
	{
		qc_slot_list_dying(st, slot);
		return;
	}
	assert(slot->state == QC_SLOT_WAITING && cursor->nwaiting > 0 && group->nwaiting > 0);
	cursor->nwaiting--;
	group->nwaiting--;
	slot->state = QC_SLOT_RETRY;
	if (!qc_partition_ordered(st, partition))
		qc_list_append(st, &cursor->retry, QC_REF(st, slot), OF_LEASE);
	qc_cursor_add_ready(st, cursor, 1);
	qc_dirty_cursor(st, cursor);
	qc_cursor_refresh(st, cursor);
}

void
qc_cursor_finish(QcState *st, QcCursor *cursor, QcSlot *slot)
{
	QcGroup    *group = QC_AT(st, QcGroup, cursor->group);
	QcRef		ref = QC_REF(st, slot);

	qc_partition_touch(st, QC_AT(st, QcPartition, cursor->partition));
	qc_volume_done(st, cursor, slot);
	unlease(st, cursor, slot);
	if (slot->state == QC_SLOT_WAITING || slot->state == QC_SLOT_DYING)
	{
		cursor->nwaiting--;
		group->nwaiting--;
	}
	if (slot->state == QC_SLOT_DYING)
		qc_slot_unlist_dying(st, slot);
	if (slot->state == QC_SLOT_RETRY)
	{
		if (!qc_partition_ordered(st, QC_AT(st, QcPartition, cursor->partition)))
			qc_list_remove(st, &cursor->retry, ref, OF_LEASE);
		if (group->nready > 0)
			qc_cursor_add_ready(st, cursor, -1);
	}
	if (slot->position < QC_AT(st, QcPartition, cursor->partition)->start)
		qc_log_died(st, QC_AT(st, QcQueue, QC_AT(st, QcPartition, cursor->partition)->queue));
	qc_slot_free(st, cursor, slot);
	qc_dirty_cursor(st, cursor);
}
