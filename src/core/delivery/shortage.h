/*
 * shortage.h
 *		Consumer groups whose pops find no state memory.
 *
 * Such a pop returns less or nothing, and notes in QcGroup.lacks which kind of object it could not get. The
 * messages that need this kind then count as blocked and wake no waiter (core/state/wait.h). Memory
 * is freed in too many places to watch them all, so the timer worker looks at the noted groups every
 * QC_SHORTAGE_US.
 *
 * Invariant: a group is in QcState.lacking exactly if its `lacks` is not 0. None of this is stored.
 * The caller holds the state lock, exclusively unless a function says otherwise.
 */
#ifndef QC_DELIVERY_SHORTAGE_H
#define QC_DELIVERY_SHORTAGE_H

#include "core/state/state.h"

#define QC_SHORTAGE_US INT64_C(50000)

/* Does the share of its queue allow the group another lease? */
extern bool qc_shortage_may_lease(QcState *st, QcGroup *group);

/* Return how many of n messages that were never delivered it allows. */
extern uint32_t qc_shortage_may_take(QcState *st, QcGroup *group, uint32_t n);

/* Take credit for n cursors of the group, if the share and the reserve allow it. */
extern bool qc_shortage_credit_cursors(QcState *st, QcGroup *group, uint32_t n, QcUrgency urgency);

/* Note that a pop of the group has found no room. `lack` is one of QC_LACKS_*. */
extern void qc_shortage_note(QcState *st, QcGroup *group, uint32_t lack);

/* Rotate the ready list towards a cursor with a due retry, by a bounded number of steps. There must be one. */
extern void qc_shortage_seek_retry(QcState *st, QcGroup *group);

/* Look at a bounded number of noted groups in turn, and wake the waiters of each that has room again. */
extern void qc_shortage_review(QcState *st);

/* Estimate the bytes of state memory with which pops could go on. The shared lock is enough. */
extern uint64_t qc_shortage_needed(QcState *st, const QcGroup *group);

#endif							/* QC_DELIVERY_SHORTAGE_H */
