/*
 * due.h
 *		What happens when a timer fires: a lease expires, or a retry or a delayed message comes due.
 *
 * The wheel (core/state/timer.h) only keeps the times. All functions need the state lock.
 */
#ifndef QC_DELIVERY_DUE_H
#define QC_DELIVERY_DUE_H

#include "core/state/state.h"

/*
 * Fire or cascade at most `budget` due timers, count them in *fired, and end overdue turns and throttlings. The ids of up to max expired leases go into
 * `expired`, and their number is returned; the caller logs a release for each. Such a lease fires
 * again a second later, so nothing is lost if the caller fails. An owned or pinned lease cannot
 * expire, and its clock restarts when it is no longer held.
 */
extern uint32_t qc_timers_step(QcState *st, int64_t monotonic, uint32_t budget, uint32_t *fired,
							   uint64_t *expired, uint32_t max);

#endif							/* QC_DELIVERY_DUE_H */
