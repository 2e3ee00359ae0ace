/*
 * order.c
 *		The decision of an entry that changes groups, seeks or purges, logged with its commit.
 */
#include "core/commit/order.h"

#include <assert.h>

#include "core/delivery/attempt.h"
#include "core/delivery/flight.h"
#include "core/delivery/lease.h"
#include "core/delivery/purge.h"
#include "core/delivery/ready.h"

size_t
qc_order_size(const QcPlan *plan, uint32_t transactions)
{
	QcDecision	decision = {0};
	QcPurge		purge = {0};
	size_t		size = qc_effect_size(QC_EFFECT_DECISION, &decision, 1);

	for (uint32_t i = 0; i < plan->neffects; i++)
	{
		if (plan->effects[i].kind == QC_EFFECT_PURGE)
			size += qc_effect_size(QC_EFFECT_PURGE, &purge, 2 * transactions);
	}
	return size;
}

uint32_t
qc_order_put(QcState *st, const QcPlan *plan, uint32_t timeline, uint64_t lsn, QcWriter *w)
{
	QcDecision	decision = {.timeline = timeline};
	QcDecisionItem item = {.seq = plan->seq, .lsn = lsn, .committed = 1};
	uint32_t	n = 0;

	assert(plan->ordered && plan->xid != 0);
	qc_assert_locked(st);
	qc_assert(plan->seq != 0);
	for (uint32_t i = 0; i < plan->neffects; i++)
	{
		QcPurge		purge;
		const QcQueue *queue;

		if (plan->effects[i].kind != QC_EFFECT_PURGE)
			continue;
		purge = plan->effects[i].u.purge;
		purge.entry = plan->seq;
		queue = qc_queue_by_id(st, purge.queue);
		if (queue == NULL)
			continue;
		qc_purge_put(st, queue, &purge, w);
		n++;
	}
	qc_effect_put(w, QC_EFFECT_DECISION, &decision, 1);
	qc_effect_put_item(w, QC_EFFECT_DECISION, &item);
	assert(!w->full);
	return n + 1;
}

/* The unordered partition that an item purges or seeks in, or NULL. Needs the state lock. */
static QcPartition *
order_partition(QcState *st, const QcUnsettledItem *item)
{
	uint64_t	id = item->partition;
	QcPartition *partition;

	qc_assert_locked(st);
	if (item->kind != QC_UNSETTLED_PURGE && item->kind != QC_UNSETTLED_SEEK)
		return NULL;
	if (id == 0)
	{
		const QcQueue *queue = qc_queue_by_id(st, item->first);

		id = queue == NULL ? 0 : queue->default_partition_id;
	}
	partition = qc_partition_by_id(st, id);
	return partition == NULL || qc_partition_ordered(st, partition) ? NULL : partition;
}

/*
 * Find the next cursor in which the item has flights to free, and move *ahead to it. Returns NULL
 * if there is none. Cursors come and go between two holds, so they are visited in the order of
 * their groups' ids. Needs the exclusive state lock.
 */
static QcCursor *
order_next_cursor(QcState *st, const QcUnsettledItem *item, QcOrderAhead *ahead)
{
	QcPartition *partition = order_partition(st, item);
	QcCursor   *next = NULL;
	uint64_t	lowest = UINT64_MAX;

	qc_assert_exclusive(st);
	if (partition == NULL)
		return NULL;
	qc_partition_touch(st, partition);
	for (QcCursor *cursor = QC_AT(st, QcCursor, partition->cursors); cursor != NULL;
		 cursor = QC_AT(st, QcCursor, cursor->next))
	{
		uint64_t	id = QC_AT(st, QcGroup, cursor->group)->id;
		bool		frees = item->kind == QC_UNSETTLED_SEEK ? id == item->group && cursor->nflights > 0 :
			cursor->nflights > cursor->nleased;

		if (frees && id >= ahead->group && id < lowest)
		{
			next = cursor;
			lowest = id;
		}
	}
	if (next != NULL && (lowest != ahead->group || ahead->end == 0))
		*ahead = (QcOrderAhead) {ahead->done, lowest, 0, next->fetch};
	return next;
}

/*
 * Visit up to `budget` flights of a cursor and advance *ahead. A purge keeps the leased ones. A
 * seek keeps only those of a pinned lease, whose ack must still be remembered. Needs the exclusive state lock.
 */
static void
order_free_flights(QcState *st, QcCursor *cursor, bool seek, QcOrderAhead *ahead, uint32_t budget)
{
	QcFlight   *flight = qc_cursor_seek(st, cursor, ahead->position);

	qc_assert_exclusive(st);
	qc_assert(budget > 0);
	cursor->seeking |= seek;
	for (; flight != NULL && budget > 0; budget--)
	{
		QcFlight   *next = QC_AT(st, QcFlight, flight->of_cursor.next);

		if (flight->lease == 0)
			qc_cursor_finish(st, cursor, flight);
		else if (seek && QC_AT(st, QcLease, flight->lease)->pin_seq == 0)
			qc_lease_drop(st, QC_AT(st, QcLease, flight->lease), flight);
		flight = next;
	}
	qc_cursor_refresh(st, cursor);
	if (flight != NULL && flight->position < ahead->end)
		ahead->position = flight->position;
	else
		*ahead = (QcOrderAhead) {.done = ahead->done, .group = ahead->group + 1};
}

bool
qc_order_ahead(QcState *st, const QcUnsettled *unsettled, uint64_t lsn, QcOrderAhead *ahead, uint32_t budget)
{
	QcRef		ref = ahead->done == 0 ? unsettled->items : QC_AT(st, QcUnsettledItem, ahead->done)->next;

	qc_assert_exclusive(st);
	for (; ref != 0 && budget > 0; budget--)
	{
		const QcUnsettledItem *item = QC_AT(st, QcUnsettledItem, ref);
		QcCursor   *cursor = order_next_cursor(st, item, ahead);

		/*
		 * Leave a few flights to the decision, so that a small purge or seek takes effect at one
		 * moment.
		 */
		if (cursor != NULL && cursor->nflights <= budget)
			*ahead = (QcOrderAhead) {.done = ahead->done, .group = ahead->group + 1};
		else if (cursor != NULL)
		{
			/* From now on a checkpoint is of use only in a history that has this commit. */
			if (lsn > st->commit_lsn)
				st->commit_lsn = lsn;
			order_free_flights(st, cursor, item->kind == QC_UNSETTLED_SEEK, ahead, budget);
			return true;
		}
		else
		{
			*ahead = (QcOrderAhead) {.done = ref};
			ref = item->next;
		}
	}
	return ref != 0;
}
