/*
 * steps.h
 *		Steps of the work that is done under the state lock: objects of lists and trees that were looked at.
 *
 * How long a hold takes on a machine that others use cannot be asserted, how many objects it visits can: tests note the number
 * before and after.	 Counted always: it is one addition beside a load from memory that is mostly not in the processor's cache.
 * Those who only look, under the shared lock, may lose each other's steps.
 */
#ifndef QC_STATE_STEPS_H
#define QC_STATE_STEPS_H

#include <stdatomic.h>

#include "core/state/state.h"

static inline void
qc_step(const QcState *st)
{
	_Atomic uint64_t *steps = &((QcState *) (uintptr_t) st)->steps;

	atomic_store_explicit(steps, atomic_load_explicit(steps, memory_order_relaxed) + 1,
						  memory_order_relaxed);
}

#endif							/* QC_STATE_STEPS_H */
