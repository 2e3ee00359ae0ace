/*
 * clock.h
 *		The wall clock, and the correction of timestamps after it has been set.
 *
 * Order never depends on the wall clock, but on numbers that only grow: seqs, positions and the
 * ticks of the timer wheel. Deadlines of leases and timers use the monotonic clock. The wall clock
 * only says when things are due and how old they are. It can be wrong, and can be set at any
 * moment.
 *
 * An entry's created_at is therefore the clock's reading, not a running maximum. Retention, idle
 * partitions, searches by time and views pass such timestamps through qc_clock_told, which corrects
 * two errors.
 *
 * If the clock was set back, a timestamp that now lies in the future was taken before that. It
 * counts as the moment at which the clock was set.
 *
 * If the clock was set forward while the server ran, the timestamps of the preceding run may be
 * too early by any amount. They too count as the moment at which the clock was set, so nothing is
 * removed for an age that it only seems to have. A suspended virtual machine has the same effect,
 * and keeps its messages longer for once.
 *
 * Apart from small steps, corrected times ascend along a partition and along a log, which allows a
 * binary search. All functions need the state lock, except qc_clock_told, which tolerates stale
 * values.
 */
#ifndef QC_STATE_CLOCK_H
#define QC_STATE_CLOCK_H

#include "core/state/state.h"

/*
 * Return created_at for an entry that is being sequenced, and note whether the clock was set.
 * After a step back of up to a second, the previous value is repeated.
 */
extern int64_t qc_clock_take(QcState *st, int64_t now, int64_t monotonic);

/*
 * Note whether the clock has jumped. Call this before judging ages; qc_clock_take does so
 * too.
 */
extern void qc_clock_look(QcState *st, int64_t now, int64_t monotonic);

/* Follow the clock through the timestamp of a replayed entry. */
extern void qc_clock_replay(QcState *st, int64_t created_at);

/* Return the best estimate of when the clock showed `at`. The result is never later than now. */
extern int64_t qc_clock_told(const QcState *st, int64_t at, int64_t now);

/*
 * As qc_clock_told, and never later, but a time keeps the age that it had when the clock was set.
 * This is for dedup ids, where too young an age drops a push.
 */
extern int64_t qc_clock_aged(const QcState *st, int64_t at, int64_t now);

/* Return the lowest raw timestamp that qc_clock_told can correct to `since` or later. */
extern int64_t qc_clock_earliest(const QcState *st, int64_t since);

/* After loading the state, note whether the clock was set back while the server was down. */
extern void qc_clock_loaded(QcState *st, int64_t now);

/* Correct a stored retry time if the clock has since been set back by a day or more. */
extern int64_t qc_clock_due(const QcState *st, int64_t due);

#endif							/* QC_STATE_CLOCK_H */
