/*
 * range_entry.h
 *		The ranges of a partition that are not settled or hold no messages, as the objects of the state name them (state.h).
 */
#ifndef QC_STATE_RANGE_ENTRY_H
#define QC_STATE_RANGE_ENTRY_H

#include "core/state/links.h"

#define QC_PENDING_ABORTED 2	/* of QcPending.settled */

/* Positions of one entry in one partition that are not settled yet. */
typedef struct QcPending
{
	uint64_t	seq;
	uint64_t	first;
	uint32_t	count;
	uint8_t		settled;		/* 0 unsettled, 1 visible, 2 aborted, 3 visible except for the
								 * ranges that lie in it */
	uint8_t		joint;			/* while unsettled: its entry has a transaction id */
	uint8_t		unused[2];
	QcRef		partition;
	QcLink		of_partition;
	QcRef		of_unsettled;	/* next one of the same entry */
	uint64_t	bytes;			/* of their records */
} QcPending;

/*
 * A range of positions without messages (range.h); of class PENDING, so that undoing an entry
 * needs no memory.
 */
typedef struct QcAbortedRange
{
	uint64_t	first;
	uint32_t	count;
	QcRef		next;
	int64_t		at;				/* aborted: no message of it was pushed later */
	uint8_t		gone;			/* it held messages, which retention has removed */
	uint8_t		unused[7];
	QcTreeLink	tree;			/* of the partition */
	uint64_t	covered;		/* sum of `count` over its subtree; never stored */
} QcAbortedRange;

#endif							/* QC_STATE_RANGE_ENTRY_H */
