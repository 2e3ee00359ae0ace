/*
 * alarm.h
 *		Waking the timer worker before the end of its sleep.
 *
 * Timers and waiters call this under the exclusive state lock. See qc_timers_rest in timer.h.
 */
#ifndef QC_STATE_ALARM_H
#define QC_STATE_ALARM_H

#include "core/state/state.h"

/* Raise the alarm if the timer worker would sleep past `when`. INT64_MIN means now. */
static inline void
qc_timers_call(QcState *st, int64_t when)
{
	if (when >= st->rest_until)
		return;
	st->rest_until = INT64_MIN;
	st->alarm = 1;
}

#endif							/* QC_STATE_ALARM_H */
