/*
 * intervals.h
 *		Which positions of which partitions have been seen: ranges, gathered in any order and made few by sorting.
 *
 * qlog_verify notes every message record that it reads, and then asks for what the state says is there and was not seen.	The
 * caller gives memory; nothing is allocated.
 */
#ifndef QC_BASE_INTERVALS_H
#define QC_BASE_INTERVALS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

typedef struct QcInterval
{
	uint64_t	partition;
	uint64_t	first;
	uint64_t	end;
} QcInterval;

typedef struct QcIntervals
{
	QcInterval *ranges;
	size_t		n;
	size_t		cap;
} QcIntervals;

/* Add a range; false = no room, also after making them few: give a larger array and add it again. */
extern bool qc_intervals_add(QcIntervals *cover, uint64_t partition, uint64_t first, uint64_t end);

/* Sort, and make one of those that touch or overlap.  Before the first question. */
extern void qc_intervals_sort(QcIntervals *cover);

/* First position in [first, end) that was not seen, and in *to where that gap ends; end when all were. */
extern uint64_t qc_intervals_gap(const QcIntervals *cover, uint64_t partition, uint64_t first, uint64_t end,
							 uint64_t *to);

#endif							/* QC_BASE_INTERVALS_H */
