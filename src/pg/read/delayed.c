/*
 * delayed.c
 *		Walking over the delayed messages of a queue (delayed.h).
 */
#include "pg/read/delayed.h"

#include "miscadmin.h"

#include "pg/files/sleepers.h"
#include "pg/log/flush.h"
#include "pg/shared/shmem.h"

#include "core/delivery/delay.h"
#include "core/delivery/side_queue.h"
#include "core/state/band.h"

void
qlog_delayed_locate(QlogLocation *loc, QcRef *hint)
{
	QcPartition *side;

	CHECK_FOR_INTERRUPTS();
	qlog_lock_state_shared();
	side = qc_partition_by_id(qlog_state, loc->partition);
	if (side != NULL)
		qlog_locate(side, loc->position, 0, hint, loc);
	qlog_unlock_state();
}

/* Twins share a name, as bands do with their base. So only the name finds the messages of all. */
QlogDelayedWalk *
qlog_delayed_begin_in(uint64 queue, QlogName partition)
{
	QlogDelayedWalk *walk = palloc(sizeof(QlogDelayedWalk));
	const QcPartition *found;

	memset(walk, 0, offsetof(QlogDelayedWalk, messages));
	walk->queue = queue;
	walk->end = QC_SIDE_END;
	walk->due_from = PG_INT64_MIN;
	walk->due_to = PG_INT64_MAX;
	if (partition.text == NULL)
		return walk;
	walk->only = partition;
	qlog_lock_state_shared();
	found = qlog_rouse_name(queue, partition.text, partition.len);
	if (found == NULL)
		walk->end = 0;
	else if ((found->flags & QC_PARTITION_TWIN) == 0 && qc_band_next(qlog_state, found) == nullptr)
		walk->target = found->id;
	qlog_unlock_state();
	return walk;
}

/*
 * Copy one slice, which may be empty. The first slice fixes the end of the walk. The caller holds
 * the state lock, at least shared.
 */
static void
delayed_copy_slice(QlogDelayedWalk *walk)
{
	QcQueue    *queue = qc_queue_by_id(qlog_state, walk->queue);
	QcPartition *side = queue == NULL ? NULL : qc_delay_side(qlog_state, queue);
	QcSideItem *items[QLOG_DELAYED_SLICE];
	uint64		first = walk->next;
	uint64		end = walk->end = side == NULL ? 0 : Min(walk->end, side->next);
	uint32		most = walk->most != 0 ? Min(walk->most, lengthof(items)) : lengthof(items);
	uint32		n = 0;

	qc_assert_locked(qlog_state);
	Assert(walk->n == 0);

	/*
	 * A walk by target would otherwise reach its first position only through all messages before
	 * it.
	 */
	if (side != NULL && walk->target != 0 && !walk->backward && (items[0] = qc_side_find(qlog_state, side, first)) != NULL &&
		items[0]->target == walk->target)
		walk->place = (QcDelayPlace) {side->id, first};
	if (side != NULL && walk->backward)
		n = qc_delay_slice_back(qlog_state, side, walk->target, &walk->place, &walk->end, items, most);
	else if (side != NULL && walk->target != 0)
		n = qc_delay_slice_of(qlog_state, walk->target, &walk->place, &walk->next, items, most);
	else if (side != NULL)
		n = qc_side_slice(qlog_state, side, &walk->next, items, most);
	for (uint32 i = 0; i < n; i++)
	{
		/* A slice always ascends, because a record can be read only forward. */
		const QcSideItem *item = items[walk->backward ? n - 1 - i : i];
		QlogDelayed *delayed;
		const QcPartition *target;

		if (item->position < first || item->position >= end || (int64) item->origin < walk->due_from || (int64) item->origin > walk->due_to)
			continue;
		delayed = &walk->messages[walk->n++];
		target = qc_resident_by_id(qlog_state, item->target);
		qlog_locate(side, item->position, 0, NULL, &delayed->loc);
		delayed->due = (int64) item->origin;
		delayed->target = item->target;
		if (walk->target == 0 && walk->only.text !=NULL &&
			(target == NULL || walk->only.len != target->name_len || memcmp(walk->only.text, qc_name_at(qlog_state, target->name), walk->only.len) != 0))
			walk->n--;
	}
}

/* The newest messages may still be in the ring only, so it is written out. */
bool
qlog_delayed_next(QlogDelayedWalk *walk)
{
	walk->n = 0;
	while (walk->n == 0 && walk->next < walk->end)
	{
		CHECK_FOR_INTERRUPTS();
		qlog_lock_state_shared();
		delayed_copy_slice(walk);
		qlog_unlock_state();
	}
	for (uint32 i = 0; i < walk->n; i++)
		qlog_delayed_locate(&walk->messages[i].loc, &walk->hint);
	if (walk->n > 0)
		qlog_write(qlog_newest_seq());
	return walk->n > 0;
}
