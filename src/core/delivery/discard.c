/*
 * discard.c
 *		Messages that end without being delivered (discard.h).
 */
#include "core/delivery/discard.h"

#include "core/delivery/cursor.h"
#include "core/delivery/delay.h"
#include "core/delivery/flight.h"
#include "core/delivery/purge.h"
#include "core/delivery/retain.h"
#include "core/delivery/standing.h"
#include "core/state/range.h"

/* A replay may not know the partition any more, because a later entry has dropped it. */
QcStatus
qc_discard_cancel(QcState *st, const QcCancel *cancel, bool credited, QcError *err)
{
	QcPartition *partition = qc_partition_by_id(st, cancel->side);

	qc_assert_exclusive(st);
	if (partition != NULL && QC_AT(st, QcQueue, partition->queue)->state != QC_QUEUE_DEAD)
		qc_queue_count_removed(st, QC_AT(st, QcQueue, partition->queue), QC_REMOVAL_CANCEL, 1);
	if (partition == NULL || partition->side != QC_SIDE_NONE)
		qc_delay_remove(st, cancel->side, cancel->position);
	else if (cancel->position >= partition->next)
		return qc_error_set(err, QC_DAMAGED, "a message behind the end of partition %llu is cancelled",
							(unsigned long long) cancel->side);
	else if (QC_AT(st, QcQueue, partition->queue)->state != QC_QUEUE_DEAD)
		qc_retain_undo(st, partition, cancel->position, credited);
	return QC_OK;
}

/* A lease's own delivery counts in `attempt`. A release with a reason has the cause of a nack, but uses no attempt. */
static bool
discard_has_failed(const QcFlight *flight)
{
	return flight->attempt > (flight->lease != 0 ? 1u : 0u) || (flight->cause != 0 && flight->cause != QC_DEAD_NACKED);
}

/*
 * Finish an expired message that was delivered before, or is being delivered under this lease.
 * Returns false if it is already done or another lease holds it.
 */
static bool
discard_flight(QcState *st, QcCursor *cursor, uint64_t position, uint64_t lease_id, bool *has_failed)
{
	const QcFlight *flight = qc_cursor_flight(st, cursor, position);
	QcLease    *lease = flight == NULL ? NULL : QC_AT(st, QcLease, flight->lease);

	qc_assert(position < cursor->fetch);
	if (flight == NULL || (lease != NULL && lease->id != lease_id))
		return false;
	*has_failed |= discard_has_failed(flight);

	/* The consumer never sees it, so an ack of the others acknowledges the whole lease. */
	if (lease != NULL)
		lease->taken--;
	return qc_cursor_done(st, cursor, position, 1);
}

/*
 * End an expired message that was never delivered. While serving, the cursor is at it. In a
 * replay, positions of an entry whose rollback is logged only later may lie in between: they are
 * passed over, as a delivery does. Visible messages never are.
 */
static bool
discard_fresh(QcState *st, QcCursor *cursor, uint64_t position)
{
	const QcPartition *partition = QC_AT(st, QcPartition, cursor->partition);

	qc_assert(position >= cursor->fetch && position < partition->next);
	if ((position > cursor->fetch && cursor->fetch < partition->stable) ||
		qc_skip_aborted(st, partition, position) != position)
		return false;
	cursor->fetch = position;
	return qc_cursor_done(st, cursor, position, 1);
}

/* One item of an expire or pass effect.  A replay may not know its partition or group any more. */
static void
discard_range(QcState *st, const QcExpire *expire, const QcExpireItem *range, bool dropped)
{
	QcPartition *partition = qc_partition_by_id(st, range->partition);
	QcQueue    *queue = partition == NULL ? NULL : QC_AT(st, QcQueue, partition->queue);
	QcGroup    *group;
	QcCursor   *cursor;
	uint32_t	used;
	uint64_t	n = 0;
	bool		has_failed = false;

	if (queue == NULL || queue->state == QC_QUEUE_DEAD || partition->side != QC_SIDE_NONE)
		return;
	group = qc_group_by_id(st, queue, expire->group);
	cursor = group == NULL ? NULL : qc_group_cursor(st, group, partition, false, &used);
	if (cursor == NULL)
		return;
	for (uint64_t p = range->first; p - range->first < range->count && p < partition->next; p++)
	{
		if (p < cursor->fetch)
			n += discard_flight(st, cursor, p, expire->lease, &has_failed) && dropped;
		else if (expire->lease == 0)
			n += discard_fresh(st, cursor, p) && dropped;
	}
	if (has_failed && dropped)
		queue->lapsed_at = st->last_created_at;
	queue->dropped += n;
	qc_queue_count_removed(st, queue, QC_REMOVAL_TTL, n);
}

/* The two effects have the same fields. */
void
qc_discard_expired(QcState *st, const QcEffect *effect)
{
	qc_assert_exclusive(st);
	for (uint32_t i = 0; i < effect->nitems; i++)
	{
		QcExpireItem range;

		qc_effect_item(effect, i, &range);
		discard_range(st, &effect->u.expire, &range, effect->kind == QC_EFFECT_EXPIRE);
	}
}
