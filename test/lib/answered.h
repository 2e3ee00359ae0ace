/*
 * answered.h
 *		Stand-ins for pins, for the tests whose transactions log their answers without pinning them first.
 */
#ifndef ANSWERED_H
#define ANSWERED_H

#include "core/state/state.h"

/* Does an unsettled entry answer this flight of the lease or, without a flight, any message of the lease? */
static inline bool
is_answered(QcState *st, const QcLease *lease, const QcFlight *flight)
{
	uint64_t	partition = flight == NULL ? 0 : QC_AT(st, QcPartition, QC_AT(st, QcCursor, flight->cursor)->partition)->id;

	for (const QcUnsettled *entry = QC_AT(st, QcUnsettled, st->unsettled.head); entry != NULL; entry = QC_AT(st, QcUnsettled, entry->all.next))
	{
		for (const QcUnsettledItem *item = QC_AT(st, QcUnsettledItem, entry->items); item != NULL; item = QC_AT(st, QcUnsettledItem, item->next))
		{
			if (item->lease == lease->id && (flight == NULL || (item->partition == partition && flight->position - item->first < item->count)))
				return true;
		}
	}
	return false;
}

/* Return the first flight of the lease that a transaction may still answer, or NULL. */
static inline const QcFlight *
first_unanswered(QcState *st, const QcLease *lease)
{
	const QcFlight *flight = QC_AT(st, QcFlight, lease->flights.head);

	while (flight != NULL && is_answered(st, lease, flight))
		flight = QC_AT(st, QcFlight, flight->of_lease.next);
	return flight;
}

#endif							/* ANSWERED_H */
