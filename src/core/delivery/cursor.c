/*
 * cursor.c
 *		Cursors, the progress of one consumer group in one partition: made, cleared and freed.
 *
 * A cursor's flights are listed by ascending position and lie below `fetch`. Some are also in
 * flight_tree. Always nleased + nwaiting <= nflights, and the remaining flights are exactly its
 * retry list. An ordered cursor keeps that list too, so that the option `ordered` can change
 * without a walk. An exhausted flight counts as waiting, and is in QcState.exhausted unless it has
 * a timer.
 *
 * is_ready is set, and the cursor is in its group's ready list, exactly if a pop could take a
 * message from it. nready counts the visible messages at or above `fetch`, plus the flights in
 * state RETRY. The group sums it over all its cursors (nready) and over the ready ones (noffered).
 *
 * None of this holds in a partition that has not caught up with a purge of its queue, so
 * qc_partition_touch comes first (purge.h).
 */
#include "core/delivery/cursor.h"

#include <assert.h>
#include <stddef.h>

#include "core/delivery/flight.h"
#include "core/delivery/lease.h"
#include "core/delivery/partition_rate.h"
#include "core/delivery/purge.h"
#include "core/delivery/ready.h"
#include "core/state/range.h"
#include "core/state/share.h"
#include "core/state/steps.h"

QcRef
qc_cursor_create(QcState *st, QcPartition *partition, QcGroup *group, bool credited)
{
	QcRef		ref = qc_mem_take(&st->mem, QC_CLASS_CURSOR, credited);
	QcCursor   *cursor = QC_AT(st, QcCursor, ref);

	qc_assert_exclusive(st);
	if (cursor == NULL)
		return 0;
	cursor->partition = QC_REF(st, partition);
	cursor->group = QC_REF(st, group);
	cursor->next = partition->cursors;
	partition->cursors = ref;
	qc_share_charge(st, partition, QC_HOLDS_PARTITIONS, QC_BYTES_CURSOR);
	qc_dirty_cursor(st, cursor);
	return ref;
}

/* Finish a flight in any state. If it was the last one of a lease, the lease ends too. */
static void
cursor_drop_flight(QcState *st, QcCursor *cursor, QcFlight *flight)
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
	qc_assert_exclusive(st);
	qc_partition_touch(st, QC_AT(st, QcPartition, cursor->partition));
	for (; cursor->flights.head != 0 && *budget > 0; (*budget)--)
		cursor_drop_flight(st, cursor, QC_AT(st, QcFlight, cursor->flights.head));
	return cursor->flights.head == 0;
}

void
qc_cursor_free(QcState *st, QcCursor *cursor)
{
	QcGroup    *group = QC_AT(st, QcGroup, cursor->group);
	QcPartition *partition = QC_AT(st, QcPartition, cursor->partition);

	assert(cursor->flights.head == 0);
	qc_assert(cursor->nflights == 0 && cursor->nleased == 0 && cursor->nblocks == 0);
	qc_cursor_unlist(st, cursor);
	qc_partition_rate_forget(st, cursor);
	qc_cursor_set_nready(st, cursor, 0);
	qc_share_charge(st, partition, QC_HOLDS_PARTITIONS, -QC_BYTES_CURSOR);
	cursor->fetch = partition->id;
	cursor->nflights = (uint32_t) group->id;
	qc_free_row(st, QC_CLASS_CURSOR, QC_REF(st, cursor), &cursor->dirty);
}

void
qc_cursor_clear(QcState *st, QcCursor *cursor, uint64_t end)
{
	QcRef		ref;

	qc_assert_exclusive(st);
	while ((ref = cursor->flights.head) != 0 && QC_AT(st, QcFlight, ref)->position < end)
	{
		QcFlight   *flight = QC_AT(st, QcFlight, ref);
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
	QcFlight   *flight;

	qc_assert_exclusive(st);
	qc_partition_touch(st, QC_AT(st, QcPartition, cursor->partition));
	flight = qc_cursor_seek(st, cursor, first);
	while (flight != NULL && flight->position < first + count)
	{
		QcFlight   *next = QC_AT(st, QcFlight, flight->of_cursor.next);

		qc_step(st);
		cursor_drop_flight(st, cursor, flight);
		flight = next;
	}
}

bool
qc_cursor_done(QcState *st, QcCursor *cursor, uint64_t first, uint32_t count)
{
	QcPartition *partition = QC_AT(st, QcPartition, cursor->partition);
	QcGroup    *group = QC_AT(st, QcGroup, cursor->group);
	uint64_t	end = first + count;

	qc_assert_exclusive(st);
	qc_partition_touch(st, partition);

	/* The lost delivery skipped messages that other consumers held. Offer them again. */
	while (cursor->fetch < first)
	{
		QcFlight   *flight = qc_flight_make(st, cursor, cursor->fetch, false);

		if (flight == NULL)
		{
			st->effect_lost = 1;
			return false;
		}
		if (cursor->fetch < partition->stable && group->nready > 0)
			qc_cursor_add_ready(st, cursor, -1);
		cursor->fetch = qc_skip_aborted(st, partition, cursor->fetch + 1);
		flight->passed_over = 1;
		qc_flight_wait(st, cursor, flight, 0);
		qc_flight_due(st, flight);
	}
	for (uint64_t p = first; p < end; p++)
	{
		QcFlight   *flight;

		if (p >= cursor->fetch)
		{
			if (p < partition->stable && group->nready > 0)
				qc_cursor_add_ready(st, cursor, -1);
			cursor->fetch = qc_skip_aborted(st, partition, p + 1);
			continue;
		}
		flight = qc_cursor_flight(st, cursor, p);
		if (flight != NULL)
			cursor_drop_flight(st, cursor, flight);
	}
	qc_dirty_cursor(st, cursor);
	qc_cursor_refresh(st, cursor);
	return true;
}

void
qc_cursor_dead(QcState *st, QcCursor *cursor, uint64_t position)
{
	QcFlight   *flight = QC_AT(st, QcFlight, st->exhausted.head);

	qc_assert_exclusive(st);

	/* Exhausted flights are moved in list order, so a search is rarely needed. */
	if (flight == NULL || flight->position != position || flight->cursor != QC_REF(st, cursor))
	{
		(void) qc_cursor_done(st, cursor, position, 1);
		return;
	}
	qc_cursor_finish(st, cursor, flight);
	qc_cursor_refresh(st, cursor);
}
