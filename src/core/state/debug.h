/*
 * debug.h
 *		Checks that only a debug build makes (make DEBUG=1, which defines QLOG_DEBUG).
 *
 * assert() is checked in every build, so it is for cheap conditions whose failure could damage data.  The macros here compile
 * to nothing in a normal build.  Their arguments must have no side effects.
 */
#ifndef QC_STATE_DEBUG_H
#define QC_STATE_DEBUG_H

#include <assert.h>
#include <stdint.h>

typedef enum QcLockMode
{
	QC_UNLOCKED,
	QC_LOCKED_SHARED,
	QC_LOCKED_EXCLUSIVE
} QcLockMode;

/*
 * One process's hold of the state lock, maintained by the lock's wrappers.
 *
 * QcMem.hold points to this struct once the state is shared.  The struct itself is private memory, at the same address in all
 * processes because they are forked from one.  So a process sees its own hold only, and never that of another reader.  The
 * pointer is NULL in a state with a single owner, which needs no lock.
 */
typedef struct QcHold
{
	QcLockMode	mode;
	uint64_t	steps;			/* refs followed since the lock was taken (qc_mem_at) */
} QcHold;

#ifdef QLOG_DEBUG
#define qc_assert(condition) assert(condition)
#else
#define qc_assert(condition) ((void) sizeof(!(condition)))
#endif

/* This process may read the state: it holds the state lock in either mode, or is the only owner. */
#define qc_assert_locked(st) \
	qc_assert((st)->mem.hold == NULL || (st)->mem.hold->mode != QC_UNLOCKED)

/* This process may change the state: it holds the state lock exclusively, or is the only owner. */
#define qc_assert_exclusive(st) \
	qc_assert((st)->mem.hold == NULL || (st)->mem.hold->mode == QC_LOCKED_EXCLUSIVE)

#endif							/* QC_STATE_DEBUG_H */
