/*
 * assertion.h
 *		Assertions that only a debug build checks (make DEBUG=1, which defines QLOG_DEBUG).
 *
 * assert() is checked in every build, so it is for cheap conditions whose failure could damage
 * data. qc_assert() is for all others. Its argument must have no side effects. Neither may judge
 * bytes that come from a file or a user: those get an error.
 */
#ifndef QC_BASE_ASSERTION_H
#define QC_BASE_ASSERTION_H

#include <assert.h>

#ifdef QLOG_DEBUG
#define qc_assert(condition) assert(condition)
#else
#define qc_assert(condition) ((void) sizeof(!(condition)))
#endif

#endif							/* QC_BASE_ASSERTION_H */
