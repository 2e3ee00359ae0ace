/*
 * put_back.h
 *		Shrinking a large lease in slices, so that its release or nack is a short hold of the state lock.
 */
#ifndef QLOG_COMMIT_PUT_BACK_H
#define QLOG_COMMIT_PUT_BACK_H

#include "postgres.h"

#include "core/delivery/lease.h"

/* Choose the next slice as qc_lease_slice does, or return 0 to stop. It runs under the state lock. */
typedef uint32 (*QlogSliceChooser) (const QcLease *lease, const void *context, QcPutBackItem *items);

/*
 * Log put_back effects until `choose` stops, the lease is gone or pinned, or the log has no room.
 * Returns the number of messages that were put back. Takes the state lock, and raises no error
 * unless it is interrupted.
 */
extern uint32 qlog_put_back(const QcPutBack *effect, QlogSliceChooser choose, const void *context);

#endif							/* QLOG_COMMIT_PUT_BACK_H */
