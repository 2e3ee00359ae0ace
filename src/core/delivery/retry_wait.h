/*
 * retry_wait.h
 *		How long a failed message waits for its next attempt.
 */
#ifndef QC_DELIVERY_RETRY_WAIT_H
#define QC_DELIVERY_RETRY_WAIT_H

#include "core/state/state.h"

/* Return the wait that the queue's options give a flight after its present attempt. */
extern int64_t qc_flight_backoff(const QcState *st, const QcQueue *queue, const QcFlight *flight);

#endif							/* QC_DELIVERY_RETRY_WAIT_H */
