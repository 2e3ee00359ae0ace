/*
 * lease_capture.c
 *		From the copy of a lease to the jobs of an event (lease_capture.h).
 */
#include "pg/answer/lease_capture.h"

#include "pg/capture/flights.h"
#include "pg/shared/shmem.h"

#define SLICE 256				/* messages in one hold of the state lock */

/* The ids that the session knows. They are in the order of delivery, as the selected messages are. */
typedef struct KnownIds
{
	const QlogLeasedId **named; /* if the answer names its messages: these include all selected
								 * ones */
	const QlogLeasedId *next;	/* otherwise */
	const QlogLeasedId *end;
} KnownIds;

static bool
answered_is_at(const QlogLeasedId *message, const QlogLocation *loc)
{
	return message->position == loc->position && message->partition == loc->partition;
}

static const QlogLeasedId *
answered_find_id(KnownIds *known, const QlogLocation *loc)
{
	if (known->named != NULL)
	{
		while (!answered_is_at(*known->named, loc))
			known->named++;
		return *known->named++;
	}
	while (known->next < known->end && !answered_is_at(known->next, loc))
		known->next++;
	return known->next < known->end ? known->next++ : NULL;
}

/* Add the messages [loc, end) to the event. Only the name of a partition needs the state lock. */
static void
answered_add_slice(const QlogLease *lease, KnownIds *known, const QlogLocation *loc, const QlogLocation *end)
{
	uint64		partition = lease->queue.default_partition;
	QcStr		name = qlog_event_str("", 0);
	bool		is_locked = false;

	qlog_capture_reserve();
	for (; loc < end; loc++)
	{
		const QlogLeasedId *message = answered_find_id(known, loc);

		if (loc->partition != partition)
		{
			if (!is_locked)
				qlog_lock_state_shared();
			is_locked = true;
			partition = loc->partition;
			name = qlog_event_partition(qc_resident_by_id(qlog_state, partition));
		}
		if (message != NULL)
			qlog_capture_leased(message, name, loc->attempt);
		else
			qlog_capture_place(partition, name, loc->position, loc->attempt);
	}
	if (is_locked)
		qlog_unlock_state();
}

void
qlog_lease_capture(const QlogLease *lease, QcPastKind kind, QcStr reason)
{
	QlogEvent	event = lease->ending;
	KnownIds	known = {.named = lease->named};
	const QlogLeaseIds *cached;

	event.kind = kind;
	event.is_at_commit = true;
	event.lease = lease->id;
	event.text = reason;
	if (!qlog_capture_begin(&event))
		return;
	if (known.named == NULL && (cached = qlog_lease_ids_cached(lease->id)) != NULL)
		known = (KnownIds) {NULL, cached->messages, cached->messages + cached->n};
	for (uint32 at = 0; at < lease->nlocs; at += SLICE)
		answered_add_slice(lease, &known, lease->locs + at, lease->locs + Min(at + SLICE, lease->nlocs));
}
