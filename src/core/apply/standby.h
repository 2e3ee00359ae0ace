/*
 * standby.h
 *		The changes that a standby makes to its state without an entry.
 *
 * A standby empties the queues that do not travel, and lets time pass without expiring anything.
 * The callers are core/recover/follow.c and the effect that records a promotion. All functions
 * need the exclusive state lock.
 */
#ifndef QC_APPLY_STANDBY_H
#define QC_APPLY_STANDBY_H

#include "core/state/state.h"

/*
 * Remove all messages, leases and dedup ids of the queues that do not travel. Their definitions,
 * groups and partitions stay. One call does a slice of this work, and returns true if more remains.
 * *after is the id of the last queue that is done, and 0 at first.
 */
extern bool qc_standby_empty_slice(QcState *st, uint64_t *after);

/*
 * Apply a promotion. The new primary has decided every joint entry that it knows. Any other came from
 * the old primary's logs and did not travel, so no decision will ever follow: it is rolled back. Then
 * the queues that do not travel are emptied. One call does a slice, as with qc_standby_empty_slice.
 */
extern bool qc_standby_take_over(QcState *st, int64_t monotonic, uint64_t *after);

/*
 * Fire a slice of the due timers, so that retry times pass and delayed messages come due. Leases do
 * not expire. Returns true if more may be due. Times are in microseconds.
 */
extern bool qc_standby_tick(QcState *st, int64_t now, int64_t monotonic);

/* At a promotion, give every lease its whole time again, as a restart does. */
extern void qc_standby_restart_leases(QcState *st, int64_t monotonic);

#endif							/* QC_APPLY_STANDBY_H */
