/*
 * delegate.h
 *		Letting the current holder of the state lock sequence a plain push.
 *
 * core/commit/errand.h says why, and has the rules.
 */
#ifndef QLOG_COMMIT_DELEGATE_H
#define QLOG_COMMIT_DELEGATE_H

#include "pg/shared/shmem.h"

#include "core/commit/plan.h"

/*
 * Either have a credited plan sequenced and return true without the state lock, or return false with
 * the lock held exclusively. The caller is in a critical section, so it cannot leave an errand
 * behind. Not interruptible.
 */
extern bool qlog_delegate_or_lock(QcPlan *plan);

/* Run the posted errands, in a critical section and an exclusive hold of the state lock. */
extern void qlog_delegate_serve(void);

/* Size and attach the errands in shared memory. If `fresh` is set, initialize them. */
extern Size qlog_delegate_size(void);
extern void qlog_delegate_init(void *block, bool fresh);

#endif							/* QLOG_COMMIT_DELEGATE_H */
