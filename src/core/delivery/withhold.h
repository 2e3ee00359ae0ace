/*
 * withhold.h
 *		Keeping a message that was given back from pops, until the transaction that gave it back has ended.
 *
 * The message has left its lease as the log says. Only its timer is set later, which is neither logged nor stored: a
 * crash ends the transaction too. So a withheld message needs no lock, and delays no other consumer group. If nobody
 * ends the withholding, the timer does, once that lease has ended.
 *
 * The caller holds the state lock exclusively.
 */
#ifndef QC_DELIVERY_WITHHOLD_H
#define QC_DELIVERY_WITHHOLD_H

#include "core/state/state.h"

/* One withheld message. */
typedef struct QcWithheld
{
	uint64_t	partition;
	uint64_t	position;
	uint64_t	group;
	uint64_t	lease;			/* that it has left */
	uint64_t	own_tick;		/* of the timer wheel, at which its own delay ends; 0 = it has none */
	int64_t		due;			/* QcFlight.due, which only a reschedule changes */
} QcWithheld;

/*
 * Withhold the message that the first four fields name, at least until the monotonic time `until`, and fill in the others.
 * Call this in the hold that has put it back. Returns false if it does not wait, or if there is no memory for a timer.
 */
extern bool qc_withhold(QcState *st, QcWithheld *message, int64_t until, int64_t monotonic);

/* Is the message still withheld? Then it has not been delivered since. */
extern bool qc_withhold_lasts(QcState *st, const QcWithheld *message);

/* Like qc_flight_reschedule, but a withheld flight stays so, for at most the time of one more lease. */
extern void qc_withhold_reschedule(QcState *st, QcFlight *flight, int64_t due, int64_t monotonic);

/* Give the message its own time again. Does nothing if it has fallen due, or was removed meanwhile. */
extern void qc_withhold_end(QcState *st, const QcWithheld *message);

/* The timer of a flight has fired. If it withholds the flight for a lease that still runs, set it later and return true. */
extern bool qc_withhold_goes_on(QcState *st, QcFlight *flight, int64_t monotonic);

#endif							/* QC_DELIVERY_WITHHOLD_H */
