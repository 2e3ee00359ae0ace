/*
 * timer.h
 *		Deadlines of leases and retry times of slots on one timer wheel of 10 ms ticks, and those of claims (wait.h).
 *
 * Derived state: never stored, armed again when rows are loaded.  Monotonic microseconds.	State lock.
 */
#ifndef QC_STATE_TIMER_H
#define QC_STATE_TIMER_H

#include "core/state/state.h"

/*
 * Arm; the target's `timer` field is set.  Rounds up to the next tick.	false = state memory is full (only when
 * no timer was promised: promised = true takes it out of what qc_mem_credit promised).
 */
extern bool qc_timer_arm_lease(QcState *st, QcLease *lease, int64_t when, int64_t monotonic,
							   bool credited);
extern bool qc_timer_arm_flight(QcState *st, QcFlight *flight, int64_t when, int64_t monotonic,
							  bool credited);

/*
 * Timers of delayed messages (core/delivery/delay.h), which exist as long as these: taken (false = full), put on the wheel, from there
 * into the list of those that are due.
 */
extern bool qc_timer_take(QcState *st, QcSideItem *item, bool credited);
extern void qc_timer_arm_item(QcState *st, QcSideItem *item, int64_t when, int64_t monotonic);
extern bool qc_timer_waits(QcState *st, const QcSideItem *item);
extern void qc_timer_item_due(QcState *st, QcSideItem *item);

/* Disarm if armed, and free it. */
extern void qc_timer_disarm(QcState *st, QcRef *timer);

/*
 * The one who runs the timers goes to sleep, until the time returned (as qc_timers_next).  From now on QcState.alarm is
 * set by whatever has to be looked at earlier; the one who sees it before giving up the state lock clears it and wakes
 * the sleeper.
 */
extern int64_t qc_timers_rest(QcState *st);

/* It has woken up: no alarms any more. */
extern void qc_timers_awake(QcState *st);

/* There is something to be looked at from this time on; INT64_MIN = now. */
static inline void
qc_timers_call(QcState *st, int64_t when)
{
	if (when >= st->rest_until)
		return;
	st->rest_until = INT64_MIN;
	st->alarm = 1;
}

/* When qc_timers_run should be called next, INT64_MAX when no timer is armed; may be early, never late. */
extern int64_t qc_timers_next(QcState *st);

/*
 * Turn the wheel to the first timer that is due, and return it.  The caller must disarm or postpone
 * it.  Timers that move down a level are added to *moved.  Returns NULL if no timer is due, or if
 * *moved has reached the budget.
 */
extern QcTimer *qc_timer_first_due(QcState *st, int64_t monotonic, uint32_t budget, uint32_t *moved);

/* Move a timer that is on the wheel to a later time. */
extern void qc_timer_postpone(QcState *st, QcTimer *timer, int64_t when);

#endif							/* QC_STATE_TIMER_H */
