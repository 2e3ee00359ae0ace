/*
 * delay.c
 *		Delayed messages (delay.h).
 */
#include "core/delivery/delay.h"

#include "core/delivery/by_target.h"
#include "core/delivery/side_queue.h"
#include "core/state/steps.h"
#include "core/state/timer.h"
#include "core/state/walk.h"

#define CLOCK_STEP_US INT64_C(250000)	/* the clocks may drift apart by this much */

QcPartition *
qc_delay_side(QcState *st, const QcQueue *queue)
{
	return queue->delay_partition == 0 ? NULL : qc_partition_by_id(st, queue->delay_partition);
}

QcStatus
qc_delay_add(QcState *st, const QcEffect *effect, bool credited, QcError *err)
{
	const QcDelay *delay = &effect->u.delay;
	QcPartition *side = qc_partition_by_id(st, delay->side);

	qc_assert_exclusive(st);
	for (uint32_t i = 0; side != NULL && i < effect->nitems; i++)
	{
		QcSideItem *item = qc_side_add(st, side, delay->first + i, credited);
		QcDelayItem fields;

		if (item == NULL || !qc_timer_take(st, item, credited))
			return qc_error_set(err, QC_FULL, "qlog.state_memory is full");
		qc_effect_item(effect, i, &fields);
		qc_side_aim(st, item, delay->partition);
		qc_by_target_add(st, item);
		item->origin = (uint64_t) delay->due;
		qc_side_set_hash(st, item, fields.hash);
	}
	return QC_OK;
}

/* Arm an item's timer for its due time. An overdue item fires at the next tick. */
static void
delay_arm(QcState *st, QcSideItem *item, int64_t monotonic)
{
	int64_t		due = (int64_t) item->origin;
	int64_t		when = due > INT64_MAX / 2 ? INT64_MAX / 2 : due - st->wall_offset;

	qc_assert(item->state == QC_SIDE_ITEM_LIVE && item->timer != 0);
	qc_timer_arm_item(st, item, when > monotonic ? when : monotonic, monotonic);
}

void
qc_delay_settle(QcState *st, QcPartition *side, uint64_t first, uint32_t count, bool committed,
				int64_t monotonic)
{
	qc_assert_exclusive(st);
	for (uint32_t i = 0; i < count; i++)
	{
		QcSideItem *item = qc_side_find(st, side, first + i);
		bool		live = item != NULL && item->state == QC_SIDE_ITEM_UNSETTLED && committed;

		qc_step(st);
		if (item != NULL)
			qc_side_settle(st, item, committed);
		if (live)
			delay_arm(st, item, monotonic);
	}
}

static QcSideItem *
delay_find_item(QcState *st, uint64_t side_id, uint64_t position)
{
	QcPartition *side = qc_partition_by_id(st, side_id);

	return side == NULL ? NULL : qc_side_find(st, side, position);
}

void
qc_delay_remove(QcState *st, uint64_t side, uint64_t position)
{
	QcSideItem *item = delay_find_item(st, side, position);

	if (item != NULL)
		qc_side_remove(st, item);
}

bool
qc_delay_waits(QcState *st, uint64_t side, uint64_t position)
{
	QcSideItem *item = delay_find_item(st, side, position);

	return item != NULL && item->state == QC_SIDE_ITEM_LIVE;
}

/* If the message at which the walk stopped has left, it begins again and skips what it has found. */
uint32_t
qc_delay_slice_of(QcState *st, uint64_t target, QcDelayPlace *place, uint64_t *position, QcSideItem **items,
				  uint32_t max)
{
	QcSideItem *item = place->side == 0 ? NULL : delay_find_item(st, place->side, place->position);
	uint32_t	n = 0;

	if (item == NULL)
		item = qc_by_target_first(st, target);
	for (uint32_t step = 0; step < max && item != NULL; step++, item = qc_by_target_next(st, item))
	{
		qc_step(st);
		if (item->target != target || item->position < *position || item->state != QC_SIDE_ITEM_LIVE)
			continue;
		items[n++] = item;
		*position = item->position + 1;
	}
	if (item == NULL)
		*position = QC_SIDE_END;
	else
		*place = (QcDelayPlace) {QC_AT(st, QcPartition, item->side)->id, item->position};
	return n;
}

/* Without a message to go on from, the walk tries some positions below its end, and else begins at the newest. */
uint32_t
qc_delay_slice_back(QcState *st, const QcPartition *side, uint64_t target, QcDelayPlace *place, uint64_t *end,
					QcSideItem **items, uint32_t max)
{
	QcSideItem *item = place->side == 0 ? NULL : delay_find_item(st, place->side, place->position);
	uint32_t	n = 0;

	for (uint32_t back = 1; item == NULL && back <= max && back <= *end; back++)
	{
		qc_step(st);
		item = qc_side_find(st, side, *end - back);
		if (item != NULL && target != 0 && item->target != target)
			item = NULL;
	}
	if (item == NULL)
		item = target != 0 ? qc_by_target_last(st, target) : QC_AT(st, QcSideItem, side->items.tail);
	for (uint32_t step = 0; step < max && item != NULL; step++)
	{
		qc_step(st);
		if ((target == 0 || item->target == target) && item->position < *end && item->state == QC_SIDE_ITEM_LIVE)
		{
			items[n++] = item;
			*end = item->position;
		}
		item = target != 0 ? qc_by_target_previous(st, item) : QC_AT(st, QcSideItem, item->of_side.prev);
	}
	if (item == NULL)
		*end = 0;
	else
		*place = (QcDelayPlace) {QC_AT(st, QcPartition, item->side)->id, item->position};
	return n;
}

bool
qc_delay_loaded(QcState *st, QcPartition *side, int64_t monotonic)
{
	qc_assert_exclusive(st);
	for (QcSideItem *item = QC_AT(st, QcSideItem, side->items.head); item != NULL;
		 item = QC_AT(st, QcSideItem, item->of_side.next))
	{
		if (!qc_timer_take(st, item, false))
			return false;
		qc_by_target_add(st, item);
		if (item->state == QC_SIDE_ITEM_LIVE)
			delay_arm(st, item, monotonic);
	}
	return true;
}

void
qc_delay_due(QcState *st, QcSideItem *item, int64_t monotonic)
{
	/* The wall clock was set back, and that has not been noticed yet. */
	if ((int64_t) item->origin - st->wall_offset > monotonic)
		delay_arm(st, item, monotonic);
	else
		qc_timer_item_due(st, item);
}

uint32_t
qc_delay_next(QcState *st, uint64_t after, QcDelayed *delayed, uint32_t max)
{
	QcRef		first = qc_timer_due_after(st, after);
	uint32_t	n = 0;

	qc_assert_locked(st);
	for (QcRef ref = first; ref != 0 && n < max && (n == 0 || ref != first);)
	{
		const QcTimer *timer = QC_AT(st, QcTimer, ref);
		const QcSideItem *item = QC_AT(st, QcSideItem, timer->target);
		QcPartition *side = QC_AT(st, QcPartition, item->side);
		const QcQueue *queue = QC_AT(st, QcQueue, side->queue);
		QcRef		hint = 0;

		delayed[n].queue = queue->id;
		delayed[n].side = side->id;
		delayed[n].position = item->position;
		delayed[n].target = item->target;
		delayed[n].due = (int64_t) item->origin;
		delayed[n].location.log = queue->log_id;
		(void) qc_index_find(st, side, item->position, &hint, &delayed[n].location);
		n++;
		ref = timer->link.next != 0 ? timer->link.next : st->due.head;
	}
	return n;
}

void
qc_delay_put_off(QcState *st, uint64_t side, uint64_t position, int64_t when, int64_t monotonic)
{
	QcSideItem *item = delay_find_item(st, side, position);

	qc_assert_exclusive(st);
	if (item != NULL && item->state == QC_SIDE_ITEM_LIVE)
		qc_timer_arm_item(st, item, when, monotonic);
}

bool
qc_delay_any(const QcState *st)
{
	return st->ndelayed > 0;
}

/*
 * Arm a side queue's running timers again, from st->clock_position on. Returns false if the budget
 * ran out; clock_position is then the place to resume from.
 */
static bool
delay_rearm(QcState *st, QcPartition *side, int64_t monotonic, uint32_t *budget)
{
	QcSideItem *item = qc_side_find(st, side, st->clock_position);

	qc_assert_exclusive(st);
	if (item == NULL)
		item = qc_side_seek(st, side, st->clock_position, 0);
	for (; item != NULL; item = QC_AT(st, QcSideItem, item->of_side.next))
	{
		if (*budget == 0)
		{
			st->clock_position = item->position;
			return false;
		}
		(*budget)--;
		if (item->state == QC_SIDE_ITEM_LIVE && qc_timer_waits(st, item))
			delay_arm(st, item, monotonic);
	}
	st->clock_position = 0;
	return true;
}

bool
qc_delay_clock(QcState *st, int64_t now, int64_t monotonic, uint32_t budget)
{
	int64_t		offset = now - monotonic;
	int64_t		step = offset - st->wall_offset;
	QcQueue    *queue = st->clock_queue == 0 ? NULL : qc_queue_after(st, st->clock_queue - 1);

	/* If the unfinished queue was dropped, its position means nothing in the next one. */
	if (queue == NULL || queue->id != st->clock_queue)
		st->clock_position = 0;
	if (step > CLOCK_STEP_US || step < -CLOCK_STEP_US)
	{
		/* From the first queue on, with the new difference. */
		st->wall_offset = offset;
		st->clock_queue = st->clock_position = 0;
		queue = qc_queue_after(st, 0);
	}
	while (queue != NULL)
	{
		QcPartition *side = qc_delay_side(st, queue);

		if (budget == 0 || (side != NULL && !delay_rearm(st, side, monotonic, &budget)))
		{
			st->clock_queue = queue->id;
			return true;
		}
		budget -= budget > 0;
		queue = qc_queue_after(st, queue->id);
	}
	st->clock_queue = 0;
	return false;
}
