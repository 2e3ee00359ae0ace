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

/* Find the names of the partitions of n messages. They are valid until the next call. Most leases need no hold of the state lock for that. */
static void
answered_find_names(const QlogLease *lease, const QlogLocation *locs, uint32 n, QcStr *names)
{
	static uint8 room[SLICE * QC_PAST_NAME_MAX];
	uint8	   *unused = room;
	uint64		partition = lease->known_partition != 0 ? lease->known_partition : lease->queue.default_partition;
	QcStr		name = lease->known_partition != 0 ? lease->known_name : qlog_event_str("", 0);
	uint32		i = 0;

	for (; i < n && locs[i].partition == partition; i++)
		names[i] = name;
	if (i == n)
		return;
	qlog_lock_state_shared();
	for (; i < n; i++)
	{
		if (locs[i].partition != partition)
		{
			partition = locs[i].partition;
			name = qlog_event_copy_partition(partition, unused);
			unused += name.len;
		}
		names[i] = name;
	}
	qlog_unlock_state();
}

/* Add n messages to the event. */
static void
answered_add_slice(const QlogLease *lease, KnownIds *known, const QlogLocation *locs, uint32 n)
{
	QcStr		names[SLICE];

	answered_find_names(lease, locs, n, names);
	for (uint32 i = 0; i < n; i++)
	{
		const QlogLeasedId *message = answered_find_id(known, &locs[i]);

		if (message != NULL)
			qlog_capture_leased(message, names[i], locs[i].attempt);
		else
			qlog_capture_place(locs[i].partition, names[i], locs[i].position, locs[i].attempt);
	}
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
		answered_add_slice(lease, &known, lease->locs + at, Min(SLICE, lease->nlocs - at));
}
