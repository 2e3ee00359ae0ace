/*
 * steps.h
 *		A counter of the list and tree nodes that are visited under the state lock.
 *
 * A test cannot assert how long a hold takes on a busy machine, but it can assert how many objects
 * the hold visits. All builds count, since one addition is cheap beside a likely cache miss.
 * The leader of group commit also ends its holds by this count.
 * Readers under the shared lock may overwrite each other's counts.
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
