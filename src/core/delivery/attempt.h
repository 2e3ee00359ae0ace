/*
 * attempt.h
 *		One attempt at a message: it is taken, and then finished or put back for a retry.
 *
 * This file decides whether a failure is charged to the message, how long the message waits, and
 * when its attempts are exhausted. It keeps the counts of cursor and group in step.
 *
 * All functions need the state lock.
 */
#ifndef QC_DELIVERY_ATTEMPT_H
#define QC_DELIVERY_ATTEMPT_H

#include <assert.h>

#include "core/state/state.h"

/*
 * Is a delivery that failed charged to the message?	What ends with QC_CHARGE_SPARES is not the message's own failure, as far
 * as can be told: the first QC_SPARED_MAX times it is not charged, and the message can be taken again at once.  So one
 * that brings its consumer down each time dies all the same, later.	The delivery of several messages that fail together is
 * charged as usual, but no message dies of it (which counts as one of these times): each is handed out alone from then on.
 */
typedef enum QcCharge
{
	QC_CHARGE_COUNTS,
	QC_CHARGE_SPARES,
	QC_CHARGE_NOT				/* it was only handed back */
} QcCharge;

/* How messages come back that were delivered. */
typedef struct QcReturn
{
	int64_t		delay_us;		/* (int64_t) QC_DELAY_RULE: as the queue's options have it */
	int64_t		now;
	int64_t		monotonic;
	uint8_t		cause;			/* QC_DEAD_* */
	uint8_t		charge;			/* QcCharge */
	bool		batch;			/* it failed together with others */
} QcReturn;

/*
 * Give position to a lease: its retry slot is taken over, or, when position is at or above `fetch`, a new slot is
 * made and fetch moves behind it.  NULL = state memory is full (never when slots were promised).
 */
extern QcFlight *qc_cursor_take(QcState *st, QcCursor *cursor, uint64_t position, uint32_t attempt,
							  bool credited);

/* Is the limit of deliveries used up for a message that has come back so often? */
extern bool qc_queue_exhausted(const QcQueue *queue, uint32_t attempt);

/*
 * Put a slot that lost its lease back, to be taken after the delay, or exhausted when the queue's retry_limit is used up.
 * charged = false: whatever `how` says, this delivery does not count, and there is no delay (ordered partitions: what
 * stood behind the message that failed).
 */
extern void qc_cursor_put_back(QcState *st, QcCursor *cursor, QcFlight *flight, const QcReturn *how,
							   bool charged);

/*
 * A exhausted slot cannot be moved now: it comes back into QcState.exhausted after a while.	false = no memory for that: it stays
 * there, behind all others.
 */
extern bool qc_flight_defer(QcState *st, QcFlight *flight, int64_t delay_us, int64_t monotonic);

/* A exhausted slot need not die: the option has changed.  It can be taken again. */
extern void qc_flight_revive(QcState *st, QcFlight *flight);

/* The time of a waiting or a deferred slot has come (called by the timer wheel). */
extern void qc_flight_due(QcState *st, QcFlight *flight);

/* The message is done: free its slot, which has no lease any more. */
extern void qc_cursor_finish(QcState *st, QcCursor *cursor, QcFlight *flight);

/* One of its slots is leased now (1), or not any more (-1). */
static inline void
qc_cursor_leased(QcState *st, QcCursor *cursor, int by)
{
	QcGroup    *group = QC_AT(st, QcGroup, cursor->group);

	assert(by > 0 || (cursor->nleased > 0 && group->nleased > 0));
	group->nfull -= cursor->nleased >= st->max_leased;
	cursor->nleased += (uint32_t) by;
	group->nleased += (uint64_t) by;
	group->nfull += cursor->nleased >= st->max_leased;
}

#endif							/* QC_DELIVERY_ATTEMPT_H */
