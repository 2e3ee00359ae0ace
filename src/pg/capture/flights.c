/*
 * flights.c
 *		Making events of the flights that leave a lease (flights.h).
 */
#include "pg/capture/flights.h"

#include "pg/shared/consumers.h"
#include "pg/shared/shmem.h"

#include "core/delivery/lease.h"
#include "core/state/range.h"

/* The flights that leave one lease. */
typedef struct Leaving
{
	const QcLease *lease;
	QlogEvent	event;
	bool		has_begun;		/* the event is the one that has begun last, or its queue has no
								 * use for it */
	bool		is_wanted;

	/* Of the previous flight. */
	QcRef		cursor;
	const QcPartition *partition;
	QcStr		name;
} Leaving;

/*
 * Fill in the fields of an event that come from the state. A late answer takes its messages into a lease of its own. That is no
 * delivery, and has no time of a pop.
 */
static inline void
flights_describe(QlogEvent *event, const QcGroup *group, const QcLease *lease)
{
	const QlogConsumer *consumer = lease == NULL ? NULL : qlog_consumer_find(lease->consumer);

	qc_assert_locked(qlog_state);
	event->queue = qlog_recording_in_state(QC_AT(qlog_state, QcQueue, group->queue));
	event->group = qlog_event_str(qc_name_at(qlog_state, group->name), group->name_len);
	if (lease != NULL)
		event->lease = lease->id;
	if (lease != NULL && !lease->is_heir)
		event->popped_at = lease->leased_at;
	if (consumer != NULL)
	{
		event->role = consumer->role;
		event->worker = qlog_event_str(consumer->application, (uint16) strlen(consumer->application));
	}
}

QlogEvent
qlog_event_in_state(QcPastKind kind, const QcGroup *group, const QcLease *lease)
{
	QlogEvent	event = {.kind = kind};

	flights_describe(&event, group, lease);
	return event;
}

void
qlog_event_of_lease(QlogEvent *event, const QcLease *lease, uint8 names[QLOG_EVENT_NAMES])
{
	flights_describe(event, QC_AT(qlog_state, QcGroup, lease->group), lease);
	if (event->group.len > 0)
		event->group.bytes = memcpy(names + NAMEDATALEN, event->group.bytes, event->group.len);
	if (event->worker.len > 0)
		event->worker.bytes = memcpy(names, event->worker.bytes, NAMEDATALEN);
}

QcStr
qlog_event_partition(const QcPartition *partition)
{
	qc_assert_locked(qlog_state);
	return partition == NULL ? (QcStr) {0} : qlog_event_str(qc_name_at(qlog_state, partition->name), partition->name_len);
}

QcStr
qlog_event_copy_partition(uint64 id, uint8 *room)
{
	QcStr		name = qlog_event_partition(qc_resident_by_id(qlog_state, id));

	if (name.len > 0)
		name.bytes = memcpy(room, name.bytes, name.len);
	return name;
}

void
qlog_capture_place(uint64 partition, QcStr name, uint64 position, uint32 attempt)
{
	QlogLeasedId known;

	if (qlog_shared_ids_find(partition, position, &known))
		qlog_capture_leased(&known, name, attempt);
	else
		qlog_capture_job(&(QlogEventJob) {.partition = partition, .position = position, .attempt = attempt, .name = name});
}

void
qlog_capture_removal_in(QcPastKind kind, uint64 queue_id, QcStr group, uint64 jobs)
{
	QlogRecording recording = {0};
	const QcQueue *queue;

	qlog_lock_state_shared();
	if ((queue = qc_queue_by_id(qlog_state, queue_id)) != NULL)
		recording = qlog_recording_in_state(queue);
	qlog_unlock_state();
	qlog_capture_removal(kind, recording, group, jobs);
}

static void
flights_begin_leaving(Leaving *leaving, const QcLease *lease, QcPastKind kind)
{
	*leaving = (Leaving) {.lease = lease,.event.kind = kind};
	flights_describe(&leaving->event, QC_AT(qlog_state, QcGroup, lease->group), lease);
}

/* Record one flight. If a push has replaced its message during the lease, the job ends now. */
static void
flights_capture(Leaving *leaving, const QcFlight *flight, bool is_listed)
{
	QlogEvent	replaced;

	if (flight->cursor != leaving->cursor)
	{
		leaving->cursor = flight->cursor;
		leaving->partition = QC_AT(qlog_state, QcPartition, QC_AT(qlog_state, QcCursor, flight->cursor)->partition);
		leaving->name = qlog_event_partition(leaving->partition);
	}
	if (!leaving->has_begun || leaving->event.is_only_traced == is_listed)
	{
		leaving->event.is_only_traced = !is_listed;
		leaving->is_wanted = qlog_capture_begin(&leaving->event);
		leaving->has_begun = true;
	}
	if (leaving->is_wanted)
		qlog_capture_place(leaving->partition->id, leaving->name, flight->position, flight->attempt);
	if (!qc_range_undone(qlog_state, leaving->partition, flight->position))
		return;

	replaced = qlog_event_in_state(QC_PAST_REPLACED, QC_AT(qlog_state, QcGroup, leaving->lease->group), NULL);
	if (qlog_capture_begin(&replaced))
		qlog_capture_place(leaving->partition->id, leaving->name, flight->position, flight->attempt);
	leaving->has_begun = false;
}

static const QcFlight *
flights_next(const QcFlight *flight)
{
	return QC_AT(qlog_state, QcFlight, flight->of_lease.next);
}

/* Record the flights of a range that the lease holds. They mostly follow each other in its list, which saves a search. */
static void
flights_capture_range(Leaving *leaving, const QcPartition *partition, uint64 first, uint32 count, bool is_listed)
{
	const QcFlight *next = NULL;

	for (uint64 position = first; position - first < count; position++)
	{
		const QcFlight *flight = next != NULL && next->position == position ? next : qc_lease_flight(qlog_state, leaving->lease, partition, position);

		if (flight == NULL)
			continue;
		flights_capture(leaving, flight, is_listed);
		next = flights_next(flight);
		if (next != NULL && next->cursor != flight->cursor)
			next = NULL;
	}
}

/* Begin the end of a lease. Returns false if nothing is to be recorded. */
static bool
flights_begin_release(Leaving *leaving, const QcLease *lease, uint8 reason)
{
	QcPastKind	kind = QC_PAST_ROLLED_BACK_IN_CONFLICT;

	if (reason == QC_RELEASE_EXPIRED)
		kind = QC_PAST_LEASE_EXPIRED;
	else if (reason == QC_RELEASE_ABORT || reason == QC_RELEASE_BROKEN)
		kind = QC_PAST_ROLLED_BACK;
	else if (reason == QC_RELEASE_NACKED)
		kind = QC_PAST_FAILED;
	else if (reason == QC_RELEASE_HANDED_BACK)
		kind = QC_PAST_POSTPONED;
	flights_begin_leaving(leaving, lease, kind);
	return qlog_records_anything(leaving->event.queue) && !lease->is_heir;
}

void
qlog_capture_release(const QcLease *lease, uint8 reason)
{
	Leaving		leaving;

	if (!flights_begin_release(&leaving, lease, reason))
		return;
	for (const QcFlight *flight = QC_AT(qlog_state, QcFlight, lease->flights.head); flight != NULL; flight = flights_next(flight))
		flights_capture(&leaving, flight, true);
}

void
qlog_capture_put_back(const QcLease *lease, uint8 reason, const QcPutBackItem *items, uint32 n)
{
	bool		only_follow = reason == QC_RELEASE_NACKED || reason == QC_RELEASE_HANDED_BACK;
	Leaving		leaving;

	if (!flights_begin_release(&leaving, lease, reason))
		return;
	for (const QcPutBackItem *item = items; item < items + n; item++)
	{
		const QcPartition *partition = qc_resident_by_id(qlog_state, item->partition);

		if (partition != NULL)
			flights_capture_range(&leaving, partition, item->first, item->count, !only_follow);
	}
}

void
qlog_capture_nack(const QcLease *lease, QcPastKind kind, bool is_listed, QcStr reason, const QcAckItem *ranges, uint32 n)
{
	Leaving		leaving;

	flights_begin_leaving(&leaving, lease, kind);
	leaving.event.text = reason;
	for (const QcAckItem *range = ranges; range < ranges + n && qlog_records_anything(leaving.event.queue); range++)
	{
		const QcPartition *partition = qc_resident_by_id(qlog_state, range->partition);
		const QcFlight *first;

		if (partition == NULL)
			continue;
		if (!qc_partition_ordered(qlog_state, partition))
		{
			flights_capture_range(&leaving, partition, range->first, range->count, is_listed);
			continue;
		}

		/* The first range of an ordered partition stands for all later ones. */
		first = range > ranges && range[-1].partition == range->partition ? NULL : qc_lease_flight(qlog_state, lease, partition, range->first);
		for (const QcFlight *flight = first; flight != NULL && flight->cursor == first->cursor; flight = flights_next(flight))
			flights_capture(&leaving, flight, is_listed && flight == first);
	}
}
