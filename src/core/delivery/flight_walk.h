/*
 * flight_walk.h
 *		Walking over the unfinished flights of a group, by partition and position, across several holds of the state lock.
 */
#ifndef QC_DELIVERY_FLIGHT_WALK_H
#define QC_DELIVERY_FLIGHT_WALK_H

#include "core/delivery/flight.h"
#include "core/delivery/purge.h"
#include "core/state/walk.h"

/* Set `queue` and `group`, and leave the rest at zero. A walk may also begin at a later partition. */
typedef struct QcFlightWalk
{
	uint64_t	queue;
	uint64_t	group;
	uint64_t	partition;		/* the walk goes on at this id ... */
	uint64_t	position;		/* ... and this position */
	bool		has_ended;

	/* These are valid for one hold. */
	const QcGroup *held;
	const QcFlight *next;		/* in that partition, if it is known */
	int			budget;
} QcFlightWalk;

/* Begin a hold, for which the shared lock is enough. Returns the group. If that is gone, the walk has ended. */
static inline const QcGroup *
qc_flight_walk_resume(QcState *st, QcFlightWalk *walk)
{
	walk->held = qc_walk_find_group(st, walk->queue, walk->group);
	walk->has_ended |= walk->held == NULL;
	walk->next = NULL;
	walk->budget = QC_WALK_SLICE;
	return walk->held;
}

/* Pass over the rest of the partition of a flight. */
static inline void
qc_flight_walk_skip(const QcState *st, QcFlightWalk *walk, const QcFlight *flight)
{
	walk->partition = QC_AT(st, QcPartition, QC_AT(st, QcCursor, flight->cursor)->partition)->id + 1;
	walk->position = 0;
	walk->next = NULL;
}

/* Return the next flight, or NULL if the walk has ended or the hold has had its slice. Those that a lazy purge has taken are left out. */
static inline const QcFlight *
qc_flight_walk_next(const QcState *st, QcFlightWalk *walk)
{
	while (!walk->has_ended && walk->budget-- > 0)
	{
		const QcFlight *flight = walk->next;
		const QcCursor *cursor = flight != NULL ? QC_AT(st, QcCursor, flight->cursor) : qc_busy_cursor(st, walk->held, walk->partition, false);
		const QcPartition *partition;

		walk->has_ended = cursor == NULL;
		if (walk->has_ended)
			break;
		partition = QC_AT(st, QcPartition, cursor->partition);
		if (flight == NULL)
			flight = qc_cursor_seek(st, cursor, partition->id == walk->partition ? walk->position : 0);
		walk->next = flight == NULL ? NULL : QC_AT(st, QcFlight, flight->of_cursor.next);
		walk->partition = partition->id + (walk->next == NULL);
		walk->position = walk->next == NULL ? 0 : walk->next->position;
		if (flight != NULL && (!qc_partition_stale(st, partition) || qc_flight_outlives_purge(st, flight)))
			return flight;
	}
	return NULL;
}

#endif							/* QC_DELIVERY_FLIGHT_WALK_H */
