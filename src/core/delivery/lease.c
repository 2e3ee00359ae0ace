/*
 * lease.c
 *		Leases: delivery, answers, expiry.
 *
 * Invariants: nslots is the length of slots; every lease has a timer from its delivery on (so that starting its
 * clock needs no memory), which does nothing while the lease is owned or pinned; a lease is in the id table and in
 * the lists of all leases and of its group until it is freed.
 */
#include "core/delivery/lease.h"

#include <assert.h>
#include <stddef.h>

#include "core/delivery/flight.h"
#include "core/delivery/purge.h"
#include "core/delivery/ready.h"
#include "core/state/steps.h"
#include "core/state/timer.h"

#define OF_LEASE	offsetof(QcFlight, of_lease)
#define ALL			offsetof(QcLease, all)
#define OF_GROUP	offsetof(QcLease, of_group)

QcLease *
qc_lease_make(QcState *st, uint64_t id, QcQueue *queue, QcGroup *group, bool credited)
{
	QcRef		ref = qc_mem_take(&st->mem, QC_CLASS_LEASE, credited);
	QcLease    *lease = QC_AT(st, QcLease, ref);
	QcRef	   *bucket = qc_table_bucket(st, &st->lease_ids, qc_hash_id(id));

	if (lease == NULL)
		return NULL;
	lease->id = id;
	lease->queue = QC_REF(st, queue);
	lease->group = QC_REF(st, group);
	lease->id_next = *bucket;
	*bucket = ref;
	st->lease_ids.count++;
	qc_list_append(st, &st->leases, ref, ALL);
	qc_list_append(st, &group->leases, ref, OF_GROUP);
	qc_dirty_lease(st, lease);
	return lease;
}

bool
qc_lease_start(QcState *st, QcLease *lease, int64_t monotonic, bool credited)
{
	int64_t		when = lease->lease_us > INT64_MAX - monotonic ? INT64_MAX :
		monotonic + lease->lease_us;

	return qc_timer_arm_lease(st, lease, when, monotonic, credited);
}

void
qc_lease_attach(QcState *st, QcLease *lease, QcFlight *flight)
{
	flight->lease = QC_REF(st, lease);
	qc_list_append(st, &lease->flights, QC_REF(st, flight), OF_LEASE);
	lease->nflights++;
}

void
qc_lease_destroy(QcState *st, QcLease *lease)
{
	QcRef		ref = QC_REF(st, lease);
	QcRef	   *at = qc_table_bucket(st, &st->lease_ids, qc_hash_id(lease->id));

	assert(lease->nflights == 0);
	while (*at != ref)
		at = &QC_AT(st, QcLease, *at)->id_next;
	*at = lease->id_next;
	st->lease_ids.count--;
	qc_timer_disarm(st, &lease->timer);
	qc_list_remove(st, &st->leases, ref, ALL);
	qc_list_remove(st, &QC_AT(st, QcGroup, lease->group)->leases, ref, OF_GROUP);
	qc_free_row(st, QC_CLASS_LEASE, ref, &lease->dirty);
}

bool
qc_lease_end_if_empty(QcState *st, QcLease *lease)
{
	if (lease->nflights > 0)
		return false;
	qc_lease_destroy(st, lease);
	return true;
}

void
qc_lease_commit(QcState *st, QcLease *lease, int64_t monotonic)
{
	lease->owner = 0;
	lease->committed = 1;
	qc_dirty_lease(st, lease);
	(void) qc_lease_start(st, lease, monotonic, false);
}

void
qc_lease_renew(QcState *st, QcLease *lease, int64_t lease_us, int64_t monotonic)
{
	lease->lease_us = lease_us;
	qc_dirty_lease(st, lease);
	(void) qc_lease_start(st, lease, monotonic, false);
}

void
qc_lease_pin(QcState *st, QcLease *lease, uint64_t seq)
{
	assert(lease->pin_seq == 0 || lease->pin_seq == QC_PIN_CREDITED || lease->pin_seq == seq);
	lease->pin_seq = seq;
	qc_dirty_lease(st, lease);
}

void
qc_lease_unpin(QcState *st, QcLease *lease, int64_t monotonic)
{
	lease->pin_seq = 0;
	qc_dirty_lease(st, lease);
	(void) qc_lease_start(st, lease, monotonic, false);
}

/* Take the slot out of its lease. */
static void
detach(QcState *st, QcLease *lease, QcFlight *flight)
{
	assert(flight->lease == QC_REF(st, lease) && lease->nflights > 0);
	qc_list_remove(st, &lease->flights, QC_REF(st, flight), OF_LEASE);
	lease->nflights--;
	flight->lease = 0;
	qc_dirty_lease(st, lease);
}

/* The first slot of the lease's group in a partition at or above a position, of whatever lease; NULL = there is none. */
static QcFlight *
seek(QcState *st, const QcLease *lease, const QcPartition *partition, uint64_t position)
{
	QcCursor   *cursor = qc_cursor_of(st, partition, QC_AT(st, QcGroup, lease->group));

	return cursor == NULL ? NULL : qc_cursor_seek(st, cursor, position);
}

/* Lowest position among the slots of one cursor that stand together in the lease's list, from this one on. */
static uint64_t
lowest_of(QcState *st, const QcFlight *flight)
{
	uint64_t	lowest = flight->position;
	QcRef		of_cursor = flight->cursor;

	for (; flight != NULL && flight->cursor == of_cursor; flight = QC_AT(st, QcFlight, flight->of_lease.next))
	{
		qc_step(st);
		lowest = flight->position < lowest ? flight->position : lowest;
	}
	return lowest;
}

/* How many of these positions, which an open entry answers for, the lease still holds. */
static uint32_t
count_held(QcState *st, const QcLease *lease, const QcUnsettledItem *item)
{
	QcPartition *partition = qc_partition_by_id(st, item->partition);
	QcFlight	   *flight = partition == NULL ? NULL : seek(st, lease, partition, item->first);
	uint32_t	n = 0;

	for (; flight != NULL && flight->position - item->first < item->count;
		 flight = QC_AT(st, QcFlight, flight->of_cursor.next))
	{
		qc_step(st);
		n += flight->lease == QC_REF(st, lease);
	}
	return n;
}

/* Give those of these positions back that the lease still holds. */
static void
put_answered(QcState *st, QcLease *lease, const QcUnsettledItem *item, const QcReturn *how, bool charged)
{
	QcPartition *partition = qc_partition_by_id(st, item->partition);
	QcFlight	   *flight = NULL;

	if (partition != NULL)
	{
		qc_partition_touch(st, partition);
		flight = seek(st, lease, partition, item->first);
	}
	while (flight != NULL && flight->position - item->first < item->count)
	{
		QcFlight	   *next = QC_AT(st, QcFlight, flight->of_cursor.next);

		if (flight->lease == QC_REF(st, lease))
		{
			QcCursor   *cursor = QC_AT(st, QcCursor, flight->cursor);

			detach(st, lease, flight);
			qc_cursor_put_back(st, cursor, flight, how, charged);
			qc_cursor_refresh(st, cursor);
		}
		flight = next;
	}
}

/*
 * What open entries answer for comes back first.  When these are as many as were acknowledged they are the ones: nobody's
 * failure.  Otherwise an answer among them was rolled back before: then they all count, as an attempt must not be
 * forgotten, and what was acknowledged will be done whatever it counts.
 */
static void
release_answered(QcState *st, QcLease *lease, uint32_t messages, const QcReturn *how)
{
	uint32_t	answered = 0;

	for (int pass = 0; pass < 2; pass++)
	{
		bool		rolled_back = answered > lease->nflights - messages;

		for (QcUnsettled *unsettled = QC_AT(st, QcUnsettled, st->unsettled.head); unsettled != NULL;
			 unsettled = QC_AT(st, QcUnsettled, unsettled->all.next))
		{
			for (QcRef ref = unsettled->items; ref != 0; ref = QC_AT(st, QcUnsettledItem, ref)->next)
			{
				const QcUnsettledItem *item = QC_AT(st, QcUnsettledItem, ref);

				qc_step(st);
				if (item->lease != lease->id)
					continue;
				if (pass == 0)
					answered += count_held(st, lease, item);
				else
					put_answered(st, lease, item, how, rolled_back);
			}
		}
	}
}

void
qc_lease_release(QcState *st, QcLease *lease, uint32_t messages, const QcReturn *how)
{
	QcQueue    *queue = QC_AT(st, QcQueue, lease->queue);
	QcCursor   *last = NULL;
	uint64_t	lowest = 0;
	QcRef		ref;

	if (messages < lease->nflights)
		release_answered(st, lease, messages, how);
	if (how->cause == QC_DEAD_EXPIRED)
	{
		queue->expired += lease->nflights;
		qc_dirty_queue(st, queue);
	}

	/* Partition by partition, in the order of the delivery, which need not be that of positions. */
	while ((ref = lease->flights.head) != 0)
	{
		QcFlight	   *flight = QC_AT(st, QcFlight, ref);
		QcCursor   *cursor = QC_AT(st, QcCursor, flight->cursor);

		if (cursor != last)
			lowest = lowest_of(st, flight);
		detach(st, lease, flight);
		qc_cursor_put_back(st, cursor, flight, how, flight->position == lowest ||
						   !qc_partition_ordered(st, QC_AT(st, QcPartition, cursor->partition)));
		qc_cursor_refresh(st, cursor);
		last = cursor;
	}
	lease->pin_seq = 0;
	qc_lease_destroy(st, lease);
}

uint32_t
qc_lease_nack(QcState *st, QcLease *lease, QcPartition *partition, uint64_t first, uint32_t count,
			  const QcReturn *how)
{
	QcQueue    *queue = QC_AT(st, QcQueue, lease->queue);
	bool		rest = count == QC_NACK_REST;
	uint64_t	end = rest ? UINT64_MAX : first + count;
	QcRef		of_lease = QC_REF(st, lease);
	QcCursor   *cursor;
	QcFlight	   *flight;
	uint32_t	n = 0;

	qc_partition_touch(st, partition);
	flight = seek(st, lease, partition, first);
	cursor = flight == NULL ? NULL : QC_AT(st, QcCursor, flight->cursor);
	while (flight != NULL && flight->position < end)
	{
		QcFlight	   *next = QC_AT(st, QcFlight, flight->of_cursor.next);

		qc_step(st);
		if (flight->lease == of_lease)
		{
			detach(st, lease, flight);
			qc_cursor_put_back(st, cursor, flight, how, !rest || flight->position == first);
			n++;
		}
		flight = next;
	}
	if (n > 0)
		qc_cursor_refresh(st, cursor);
	if (how->charge != QC_CHARGE_NOT)
		queue->nacked += n;
	qc_dirty_queue(st, queue);
	return n;
}

uint32_t
qc_lease_done(QcState *st, QcLease *lease, QcPartition *partition, uint64_t first, uint32_t count)
{
	QcRef		of_lease = QC_REF(st, lease);
	QcCursor   *cursor;
	QcFlight	   *flight;
	uint32_t	n = 0;

	qc_partition_touch(st, partition);
	flight = seek(st, lease, partition, first);
	cursor = flight == NULL ? NULL : QC_AT(st, QcCursor, flight->cursor);
	while (flight != NULL && flight->position - first < count)
	{
		QcFlight	   *next = QC_AT(st, QcFlight, flight->of_cursor.next);

		qc_step(st);
		if (flight->lease == of_lease)
		{
			detach(st, lease, flight);
			qc_cursor_finish(st, cursor, flight);
			n++;
		}
		flight = next;
	}
	if (n > 0)
		qc_cursor_refresh(st, cursor);
	return n;
}

void
qc_lease_drop(QcState *st, QcLease *lease, QcFlight *flight)
{
	detach(st, lease, flight);
	qc_cursor_finish(st, QC_AT(st, QcCursor, flight->cursor), flight);
}

QcFlight *
qc_lease_flight(QcState *st, const QcLease *lease, const QcPartition *partition, uint64_t position)
{
	QcFlight	   *flight = seek(st, lease, partition, position);

	return flight != NULL && flight->position == position && flight->lease == QC_REF(st, lease) ? flight :
		NULL;
}
