/*
 * failure.h
 *		Why the last delivery of a message has failed, in words (core/state/reason.h).
 *
 * No lock may be held.
 */
#ifndef QLOG_GROUP_FAILURE_H
#define QLOG_GROUP_FAILURE_H

#include "postgres.h"

#include "core/state/state.h"

/* The last failure of a message, as the state or its dead letter has it. */
typedef struct QlogFailure
{
	uint8		cause;			/* QC_DEAD_*, or 0 if there is none to show */
	uint8		expiries;		/* of a flight's leases, in a row */
	uint64		reason;			/* the key of a nack's reason, or 0 */
} QlogFailure;

/* Return the last failure of a flight. Unlike the other functions, this one needs the state lock. */
extern QlogFailure qlog_failure_of(const QcFlight *flight);

/*
 * Return the consumer's reason, or else a phrase for the cause, which must not be 0. The text is valid until
 * the next call. Raises an error if the checkpoint cannot be read.
 */
extern QcStr qlog_failure_text(QlogFailure failure);

/* Set *reason to a palloc'ed copy of the reason with this key in a state, which may be a private one. It is empty if the state has none. */
extern QcStatus qlog_failure_read_reason(QcState *st, uint64 key, QcStr *reason, QcError *err);

/* Return a palloc'ed copy of the reason with this key. Its bytes are NULL if the key is 0 or the reason cannot be read. */
extern QcStr qlog_failure_copy_reason(uint64 key);

/* Call this before logging a reason. It waits briefly for a checkpoint if the buffer of reasons needs one. */
extern void qlog_failure_make_room(void);

#endif							/* QLOG_GROUP_FAILURE_H */
