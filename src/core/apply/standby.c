/*
 * standby.c
 *		The changes that a standby makes to its state without an entry.
 */
#include "core/apply/standby.h"

#include "core/apply/apply.h"
#include "core/delivery/cursor.h"
#include "core/delivery/delay.h"
#include "core/delivery/due.h"
#include "core/delivery/lease.h"
#include "core/delivery/letters.h"
#include "core/delivery/purge.h"
#include "core/delivery/ready.h"
#include "core/delivery/side_queue.h"
#include "core/state/band.h"
#include "core/state/timer.h"
#include "core/state/travel.h"
#include "core/state/walk.h"

#define TICK_TIMERS 64
#define EMPTY_OBJECTS 250		/* freed in one slice */

/* Finish the messages of a lease within *budget, and free it if none is left. */
static void
standby_drop_lease(QcState *st, QcLease *lease, uint32_t *budget)
{
	qc_assert_exclusive(st);
	for (; lease->flights.head != 0 && *budget > 0; (*budget)--)
	{
		QcFlight   *flight = QC_AT(st, QcFlight, lease->flights.head);
		QcCursor   *cursor = QC_AT(st, QcCursor, flight->cursor);

		(void) qc_lease_done(st, lease, QC_AT(st, QcPartition, cursor->partition), flight->position, 1);
	}
	(void) qc_lease_end_if_empty(st, lease);
	*budget -= *budget > 0;
}

/* Remove the messages of the side queue with this id, if it exists, within *budget. */
static void
standby_empty_side(QcState *st, uint64_t id, uint32_t *budget)
{
	QcPartition *side = id == 0 ? NULL : qc_partition_by_id(st, id);
	QcRef		next;

	qc_assert(side == NULL || side->side != QC_SIDE_NONE);
	if (side != NULL && side->side == QC_SIDE_DEAD)
		(void) qc_letters_clear(st, side, budget);
	for (QcRef ref = side == NULL ? 0 : side->items.head; ref != 0 && *budget > 0; ref = next)
	{
		next = QC_AT(st, QcSideItem, ref)->of_side.next;
		*budget -= QC_AT(st, QcSideItem, ref)->state == QC_SIDE_ITEM_LIVE;
		qc_side_remove(st, QC_AT(st, QcSideItem, ref));
	}
}

/* Free a group's flights in the default partition and its bands within *budget, where they are many. */
static void
standby_sweep_default(QcState *st, const QcGroup *group, uint32_t *budget)
{
	const QcQueue *queue = QC_AT(st, QcQueue, group->queue);

	for (const QcPartition *partition = QC_AT(st, QcPartition, queue->default_partition); partition != NULL; partition = qc_band_next(st, partition))
	{
		QcCursor   *cursor = qc_cursor_of(st, partition, group);

		if (cursor != NULL && cursor->nflights > EMPTY_OBJECTS)
		{
			(void) qc_cursor_sweep(st, cursor, budget);
			qc_cursor_refresh(st, cursor);
		}
	}
}

/*
 * Empty one queue, and return false if that takes more than a slice. A purge spares leased messages
 * and side queues, so these go first. So do the flights of the default partition, which may be many.
 */
static bool
standby_empty_queue(QcState *st, QcQueue *queue)
{
	uint32_t	budget = EMPTY_OBJECTS;
	bool		waiting = queue->visible > 0;

	qc_assert(!qc_queue_travels(st, queue));
	for (QcGroup *group = QC_AT(st, QcGroup, queue->groups); group != NULL; group = QC_AT(st, QcGroup, group->next))
	{
		while (group->leases.head != 0 && budget > 0)
			standby_drop_lease(st, QC_AT(st, QcLease, group->leases.head), &budget);
		standby_sweep_default(st, group, &budget);
		standby_empty_side(st, group->dead_partition, &budget);
		waiting |= qc_group_lag(group) > 0;
	}
	standby_empty_side(st, queue->delay_partition, &budget);
	if (budget == 0)
		return false;
	if (queue->last_dedup > 0 && queue->last_dedup >= queue->options.value[QC_OPT_DEDUP_SINCE])
	{
		/* The records and the cells stay for a while, but their dedup ids must not count. */
		queue->options.set |= QC_OPTION_BIT(QC_OPT_DEDUP_SINCE);
		queue->options.value[QC_OPT_DEDUP_SINCE] = queue->last_dedup + 1;
		qc_dirty_queue(st, queue);
	}
	if (waiting)
		qc_purge_queue(st, queue, (QcPurgeKept) {.from = UINT64_MAX});
	return true;
}

bool
qc_standby_empty_slice(QcState *st, uint64_t *after)
{
	QcQueue    *queue = qc_queue_after(st, *after);

	qc_assert_exclusive(st);
	if (queue == NULL)
		return false;
	if (queue->state == QC_QUEUE_DEAD || queue->options.value[QC_OPT_REPLICATION] != QC_REPLICATION_NONE ||
		standby_empty_queue(st, queue))
		*after = queue->id;
	return true;
}

bool
qc_standby_take_over(QcState *st, int64_t monotonic, uint64_t *after)
{
	QcUnsettled *joint = QC_AT(st, QcUnsettled, st->unsettled.head);

	qc_assert_exclusive(st);
	while (joint != NULL && joint->xid == 0)
		joint = QC_AT(st, QcUnsettled, joint->all.next);
	if (st->decided.head != 0)
		qc_unsettled_forget(st, QC_AT(st, QcUnsettled, st->decided.head));
	else if (joint != NULL)
		qc_settle(st, joint, false, 0, monotonic);
	else
		return qc_standby_empty_slice(st, after);
	return true;
}

bool
qc_standby_tick(QcState *st, int64_t now, int64_t monotonic)
{
	uint64_t	expired[TICK_TIMERS];
	uint32_t	fired;
	uint32_t	n = qc_timers_step(st, monotonic, TICK_TIMERS, &fired, expired, TICK_TIMERS);

	qc_assert_exclusive(st);

	/* The primary will log the release. Until then the timer need not fire again. */
	for (uint32_t i = 0; i < n; i++)
		qc_timer_postpone(st, QC_AT(st, QcTimer, qc_lease_listed(st, expired[i])->timer), INT64_MAX);
	return qc_delay_clock(st, now, monotonic, TICK_TIMERS) || fired >= TICK_TIMERS;
}

void
qc_standby_restart_leases(QcState *st, int64_t monotonic)
{
	qc_assert_exclusive(st);
	for (QcLease *lease = QC_AT(st, QcLease, st->leases.head); lease != NULL; lease = QC_AT(st, QcLease, lease->all.next))
		(void) qc_lease_start(st, lease, monotonic, false);
}
