/*
 * debug.h
 *		Assertions that the state lock is held, which only a debug build checks.
 */
#ifndef QC_STATE_DEBUG_H
#define QC_STATE_DEBUG_H

#include <stdint.h>

#include "core/base/assertion.h"

typedef enum QcLockMode
{
	QC_UNLOCKED,
	QC_LOCKED_SHARED,
	QC_LOCKED_EXCLUSIVE
} QcLockMode;

/*
 * One process's hold of the state lock, maintained by the lock's wrappers.
 *
 * QcMem.hold points to this struct once the state is shared. The struct itself is private memory,
 * at the same address in all processes because they are forked from one. So a process sees its own
 * hold only, and never that of another reader. The pointer is NULL in a state with a single owner,
 * which needs no lock.
 */
typedef struct QcHold
{
	QcLockMode	mode;
	uint64_t	steps;			/* refs followed since the lock was taken (qc_mem_at) */
} QcHold;

/* This process may read the state: it holds the state lock in either mode, or is the only owner. */
#define qc_assert_locked(st) \
	qc_assert((st)->mem.hold == NULL || (st)->mem.hold->mode != QC_UNLOCKED)

/* This process may change the state: it holds the state lock exclusively, or is the only owner. */
#define qc_assert_exclusive(st) \
	qc_assert((st)->mem.hold == NULL || (st)->mem.hold->mode == QC_LOCKED_EXCLUSIVE)

#endif							/* QC_STATE_DEBUG_H */
