/*
 * clock.h
 *		What order rests on, and what time rests on.
 *
 * Order rests on numbers that only grow: seq over all entries, positions within a partition, due lists in the order of the wheel.	The
 * wall clock says when things are due and how old they are, and nothing else: it can be wrong, and be set at any moment.  So created_at
 * of an entry is what the clock said, not what it said at most before, and readers of such times (retention, dedup windows, idle
 * partitions, searches by time, ages in views) ask qc_clock_told, which knows of two mistakes:
 *
 *	 ahead	 the clock was set back.  A time that lies in the future now was told by the clock of before, so it happened before the
 *			 clock was set: it counts as that moment.
 *	 behind	 the clock was set forward while the server ran.	A time that the clock has told since it began to run like that, and before
 *			 it was set, may be too early by any amount: it counts as the moment at which the clock was set.  So nothing is removed for
 *			 an age that it only seems to have.  (A server that sleeps, as virtual machines do, meets this as well; its messages
 *			 are kept longer for once.)
 *
 * Along the positions of a partition, and along the files of a log, these times ascend but for small steps, so that they can be searched by
 * halves.	Deadlines of leases and timers run on the monotonic clock.
 *
 * State lock, but for qc_clock_told, which may read an older state.
 */
#ifndef QC_STATE_CLOCK_H
#define QC_STATE_CLOCK_H

#include "core/state/state.h"

/* The clock is read for an entry that is reserved: its created_at. Small steps back are not followed. */
extern int64_t qc_clock_take(QcState *st, int64_t now, int64_t monotonic);

/* Has the clock been set forward?	To be asked before ages are judged; an entry that is reserved asks. */
extern void qc_clock_look(QcState *st, int64_t now, int64_t monotonic);

/* An entry that is replayed was made at this time. */
extern void qc_clock_replay(QcState *st, int64_t created_at);

/* When it was, as far as is known, that the clock told `at`; never later than now. */
extern int64_t qc_clock_told(const QcState *st, int64_t at, int64_t now);

/* Nothing that counts as `since` or later was told before the time that this returns. */
extern int64_t qc_clock_earliest(const QcState *st, int64_t since);

/* The state has been loaded, and the clock says now. */
extern void qc_clock_loaded(QcState *st, int64_t now);

/* A time that was reckoned from the clock (a retry), when it is loaded: in terms of the clock of now. */
extern int64_t qc_clock_due(const QcState *st, int64_t due);

#endif							/* QC_STATE_CLOCK_H */
