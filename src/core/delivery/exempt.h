/*
 * exempt.h
 *		Exempting the flights from a purge that were leased or postponed at its call (core/state/call.h).
 *
 * A flight that is still so at the COMMIT stays anyway. So it gets an exemption only when it leaves that state.
 * The caller holds the state lock exclusively.
 */
#ifndef QC_DELIVERY_EXEMPT_H
#define QC_DELIVERY_EXEMPT_H

#include "core/state/call.h"

/* Call this before an unfinished flight leaves its lease, or is delivered or rescheduled, if QcState.calls is not 0. */
extern void qc_exempt_flight(QcState *st, const QcFlight *flight);

/* Count the logged purges that include the partition. If `flight` is not NULL, count only those that exempt it. */
extern uint32_t qc_exempt_count_purges(const QcState *st, const QcPartition *partition, const QcFlight *flight);

/* Count the exempt flights of a cursor that wait without being dormant. */
extern uint32_t qc_exempt_count_waiting(const QcState *st, const QcCall *call, const QcCursor *cursor);

#endif							/* QC_DELIVERY_EXEMPT_H */
