/*
 * cursor.c
 *		Cursors, the progress of one consumer group in one partition: made, cleared and freed.
 *
 * Invariants:
 *	 slots are in ascending order of position, all below `fetch`, and each stands in slot_tree as well;
 *	 nleased + nwaiting <= nslots; an unordered cursor's remaining slots are exactly its retry list;
 *	 a exhausted slot counts as waiting and stands in QcState.exhausted unless it has a timer;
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
qc_cursor_create(QcState *st, QcPartition *partition, QcGroup *group, bool credited)
{
	QcRef		ref = qc_mem_take(&st->mem, QC_CLASS_CURSOR, credited);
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
drop_flight(QcState *st, QcCursor *cursor, QcFlight *flight)
{
	QcLease    *lease = QC_AT(st, QcLease, flight->lease);

	if (lease == NULL)
	{
		qc_cursor_finish(st, cursor, flight);
		return;
	}
	qc_lease_drop(st, lease, flight);
	(void) qc_lease_end_if_empty(st, lease);
}

bool
qc_cursor_sweep(QcState *st, QcCursor *cursor, uint32_t *budget)
{
	qc_partition_touch(st, QC_AT(st, QcPartition, cursor->partition));
	for (; cursor->flights.head != 0 && *budget > 0; (*budget)--)
		drop_flight(st, cursor, QC_AT(st, QcFlight, cursor->flights.head));
	return cursor->flights.head == 0;
}

void
qc_cursor_free(QcState *st, QcCursor *cursor)
{
	QcGroup    *group = QC_AT(st, QcGroup, cursor->group);
	QcPartition *partition = QC_AT(st, QcPartition, cursor->partition);

	assert(cursor->flights.head == 0);
	qc_cursor_unlist(st, cursor);
	cursor->fetch = partition->id;
	cursor->nflights = (uint32_t) group->id;
	qc_free_row(st, QC_CLASS_CURSOR, QC_REF(st, cursor), &cursor->dirty);
}

void
qc_cursor_clear(QcState *st, QcCursor *cursor)
{
	QcRef		ref;

	while ((ref = cursor->flights.head) != 0)
	{
		QcFlight	   *flight = QC_AT(st, QcFlight, ref);
		QcLease    *lease = QC_AT(st, QcLease, flight->lease);

		if (lease != NULL)
			qc_lease_drop(st, lease, flight);
		else
			qc_cursor_finish(st, cursor, flight);
	}
}

void
qc_cursor_void(QcState *st, QcCursor *cursor, uint64_t first, uint32_t count)
{
	QcFlight	   *flight;

	qc_partition_touch(st, QC_AT(st, QcPartition, cursor->partition));
	flight = qc_cursor_seek(st, cursor, first);
	while (flight != NULL && flight->position < first + count)
	{
		QcFlight	   *next = QC_AT(st, QcFlight, flight->of_cursor.next);

		qc_step(st);
		drop_flight(st, cursor, flight);
		flight = next;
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
		QcFlight	   *flight = qc_flight_make(st, cursor, cursor->fetch, false);

		if (flight == NULL)
			return false;
		if (cursor->fetch < partition->stable && group->nready > 0)
			qc_cursor_add_ready(st, cursor, -1);
		cursor->fetch = qc_skip_aborted(st, partition, cursor->fetch + 1);
		flight->state = QC_FLIGHT_WAITING;
		cursor->nwaiting++;
		group->nwaiting++;
		qc_flight_due(st, flight);
	}
	for (uint64_t p = first; p < end; p++)
	{
		QcFlight	   *flight;

		if (p >= cursor->fetch)
		{
			if (p < partition->stable && group->nready > 0)
				qc_cursor_add_ready(st, cursor, -1);
			cursor->fetch = qc_skip_aborted(st, partition, p + 1);
			continue;
		}
		flight = qc_cursor_flight(st, cursor, p);
		if (flight != NULL)
			drop_flight(st, cursor, flight);
	}
	qc_dirty_cursor(st, cursor);
	qc_cursor_refresh(st, cursor);
	return true;
}

void
qc_cursor_dead(QcState *st, QcCursor *cursor, uint64_t position)
{
	QcFlight	   *flight = QC_AT(st, QcFlight, st->exhausted.head);

	/* They are moved from the head of the list on: mostly no search is needed. */
	if (flight == NULL || flight->position != position || flight->cursor != QC_REF(st, cursor))
	{
		(void) qc_cursor_done(st, cursor, position, 1);
		return;
	}
	qc_cursor_finish(st, cursor, flight);
	qc_cursor_refresh(st, cursor);
}
