/*
 * exempt.c
 *		The flights that are exempt from a purge (exempt.h).
 */
#include "core/delivery/exempt.h"

#include "core/delivery/flight.h"
#include "core/state/steps.h"

void
qc_exempt_flight(QcState *st, const QcFlight *flight)
{
	const QcCursor *cursor = QC_AT(st, QcCursor, flight->cursor);
	const QcPartition *partition = QC_AT(st, QcPartition, cursor->partition);
	const QcLease *lease = QC_AT(st, QcLease, flight->lease);
	QcExemption exemption = {.partition = partition->id, .first = flight->position, .count = 1,
		.group = (uint32_t) QC_AT(st, QcGroup, cursor->group)->id};

	for (QcCall *call = NULL; (call = qc_call_next(st, partition, call)) != NULL;)
	{
		if (call->kind == QC_CALL_PURGE && (lease != NULL ? lease->delivered <= call->seq : qc_flight_postponed(flight, call->at)))
			qc_call_exempt(st, call, exemption);
	}
}

uint32_t
qc_exempt_count_purges(const QcState *st, const QcPartition *partition, const QcFlight *flight)
{
	uint32_t	n = 0;

	for (const QcCall *call = NULL; (call = qc_call_next(st, partition, call)) != NULL;)
		n += call->is_logged && call->kind == QC_CALL_PURGE && (flight == NULL || qc_call_exempts_flight(st, call, flight));
	return n;
}

/* Count such flights in [*from, end), and move *from behind them. */
static uint32_t
exempt_count_range(const QcState *st, const QcCursor *cursor, uint64_t *from, uint64_t end)
{
	uint32_t	n = 0;

	for (const QcFlight *flight = qc_cursor_seek(st, cursor, *from); flight != NULL && flight->position < end;
		 flight = QC_AT(st, QcFlight, flight->of_cursor.next))
	{
		qc_step(st);
		n += (flight->state == QC_FLIGHT_WAITING || flight->state == QC_FLIGHT_EXHAUSTED) && !flight->dormant;
		*from = flight->position + 1;
	}
	return n;
}

uint32_t
qc_exempt_count_waiting(const QcState *st, const QcCall *call, const QcCursor *cursor)
{
	uint64_t	partition = QC_AT(st, QcPartition, cursor->partition)->id;
	uint32_t	group = (uint32_t) QC_AT(st, QcGroup, cursor->group)->id;
	uint64_t	bound = qc_call_bound(st, call, partition);
	uint64_t	from = 0;
	uint32_t	n = 0;

	for (const QcExemption *run = qc_exemption_seek(st, call, partition, group, 0);
		 run != NULL && run->partition == partition && run->group == group && run->first < bound; run = qc_exemption_next(st, call, run))
	{
		from = from > run->first ? from : run->first;
		n += exempt_count_range(st, cursor, &from, run->first + run->count);
	}
	from = from > bound ? from : bound;
	return n + exempt_count_range(st, cursor, &from, UINT64_MAX);
}
