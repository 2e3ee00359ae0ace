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
 * Fire what is due: waiting slots become deliverable; leases whose time is over are returned (at most max ids)
 * for the caller to log a release for each.  Such a lease is armed again a second later, so that a caller that
 * fails loses nothing.	One that is owned or pinned cannot expire: its clock starts anew when that ends.
 */
extern uint32_t qc_timers_run(QcState *st, int64_t monotonic, uint64_t *expired, uint32_t max);

/* As qc_timers_run, but fires, or moves down the wheel, at most `budget` timers; *fired tells how many it were. */
extern uint32_t qc_timers_step(QcState *st, int64_t monotonic, uint32_t budget, uint32_t *fired,
							   uint64_t *expired, uint32_t max);

#endif							/* QC_DELIVERY_DUE_H */
