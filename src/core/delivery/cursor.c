/*
 * cursor.c
 *		Cursors, the progress of one consumer group in one partition: made, cleared and freed.
 *
 * Invariants:
 *	 slots are in ascending order of position, all below `fetch`, and each stands in slot_tree as well;
 *	 nleased + nwaiting <= nslots; an unordered cursor's remaining slots are exactly its retry list;
 *	 a dying slot counts as waiting and stands in QcState.dying unless it has a timer;
 *	 is_ready <=> deliverable(cursor), and then the cursor is in its group's ready list;
 *	 nready counts visible messages at or above fetch plus slots in state RETRY; the group sums it over all its cursors
 *	 (nready) and over those of the ready list (noffered);
 *	 none of this holds for a partition that has not seen a purge of its queue yet: whoever comes here touches it first
 *	 (purge.h).
 */
#include "core/delivery/cursor.h"

#include <assert.h>
#include <stddef.h>

#include "core/delivery/flight.h"
#include "core/delivery/lease.h"
#include "core/delivery/purge.h"
#include "core/delivery/ready.h"
#include "core/state/range.h"
#include "core/state/steps.h"

QcRef
qc_cursor_create(QcState *st, QcPartition *partition, QcGroup *group, bool promised)
{
	QcRef		ref = qc_mem_take(&st->mem, QC_CLASS_CURSOR, promised);
	QcCursor   *cursor = QC_AT(st, QcCursor, ref);

	if (cursor == NULL)
		return 0;
	cursor->partition = QC_REF(st, partition);
	cursor->group = QC_REF(st, group);
	cursor->next = partition->cursors;
	partition->cursors = ref;
	qc_dirty_cursor(st, cursor);
	return ref;
}

/* End whatever holds this slot. */
static void
drop_slot(QcState *st, QcCursor *cursor, QcSlot *slot)
{
	QcLease    *lease = QC_AT(st, QcLease, slot->lease);

	if (lease == NULL)
	{
		qc_cursor_finish(st, cursor, slot);
		return;
	}
	qc_lease_drop(st, lease, slot);
	(void) qc_lease_end_if_empty(st, lease);
}

bool
qc_cursor_sweep(QcState *st, QcCursor *cursor, uint32_t *budget)
{
	qc_partition_touch(st, QC_AT(st, QcPartition, cursor->partition));
	for (; cursor->slots.head != 0 && *budget > 0; (*budget)--)
		drop_slot(st, cursor, QC_AT(st, QcSlot, cursor->slots.head));
	return cursor->slots.head == 0;
}

void
qc_cursor_free(QcState *st, QcCursor *cursor)
{
	QcGroup    *group = QC_AT(st, QcGroup, cursor->group);
	QcPartition *partition = QC_AT(st, QcPartition, cursor->partition);

	assert(cursor->slots.head == 0);
	qc_cursor_unlist(st, cursor);
	cursor->fetch = partition->id;
	cursor->nslots = (uint32_t) group->id;
	qc_free_row(st, QC_CLASS_CURSOR, QC_REF(st, cursor), &cursor->dirty);
}

void
qc_cursor_clear(QcState *st, QcCursor *cursor)
{
	QcRef		ref;

	while ((ref = cursor->slots.head) != 0)
	{
		QcSlot	   *slot = QC_AT(st, QcSlot, ref);
		QcLease    *lease = QC_AT(st, QcLease, slot->lease);

		if (lease != NULL)
			qc_lease_drop(st, lease, slot);
		else
			qc_cursor_finish(st, cursor, slot);
	}
}

void
qc_cursor_void(QcState *st, QcCursor *cursor, uint64_t first, uint32_t count)
{
	QcSlot	   *slot;

	qc_partition_touch(st, QC_AT(st, QcPartition, cursor->partition));
	slot = qc_cursor_seek(st, cursor, first);
	while (slot != NULL && slot->position < first + count)
	{
		QcSlot	   *next = QC_AT(st, QcSlot, slot->of_cursor.next);

		qc_step(st);
		drop_slot(st, cursor, slot);
		slot = next;
	}
}

bool
qc_cursor_done(QcState *st, QcCursor *cursor, uint64_t first, uint32_t count)
{
	QcPartition *partition = QC_AT(st, QcPartition, cursor->partition);
	QcGroup    *group = QC_AT(st, QcGroup, cursor->group);
	uint64_t	end = first + count;

	qc_partition_touch(st, partition);

	/* What the lost delivery skipped was in other consumers' hands: it can be taken again. */
	while (cursor->fetch < first)
	{
		QcSlot	   *slot = qc_slot_make(st, cursor, cursor->fetch, false);

		if (slot == NULL)
			return false;
		if (cursor->fetch < partition->stable && group->nready > 0)
			qc_cursor_add_ready(st, cursor, -1);
		cursor->fetch = qc_skip_aborted(st, partition, cursor->fetch + 1);
		slot->state = QC_SLOT_WAITING;
		cursor->nwaiting++;
		group->nwaiting++;
		qc_slot_due(st, slot);
	}
	for (uint64_t p = first; p < end; p++)
	{
		QcSlot	   *slot;

		if (p >= cursor->fetch)
		{
			if (p < partition->stable && group->nready > 0)
				qc_cursor_add_ready(st, cursor, -1);
			cursor->fetch = qc_skip_aborted(st, partition, p + 1);
			continue;
		}
		slot = qc_cursor_slot(st, cursor, p);
		if (slot != NULL)
			drop_slot(st, cursor, slot);
	}
	qc_dirty_cursor(st, cursor);
	qc_cursor_refresh(st, cursor);
	return true;
}

void
qc_cursor_dead(QcState *st, QcCursor *cursor, uint64_t position)
{
	QcSlot	   *slot = QC_AT(st, QcSlot, st->dying.head);

	/* They are moved from the head of the list on: mostly no search is needed. */
	if (slot == NULL || slot->position != position || slot->cursor != QC_REF(st, cursor))
	{
		(void) qc_cursor_done(st, cursor, position, 1);
		return;
	}
	qc_cursor_finish(st, cursor, slot);
	qc_cursor_refresh(st, cursor);
}
