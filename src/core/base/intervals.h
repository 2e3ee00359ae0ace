/*
 * intervals.h
 *		Sets of position intervals, by partition.
 *
 * Intervals are added in any order and merged by sorting. qlog_verify adds every message record
 * that it reads, and then asks which positions of the state it has not seen. Recovery uses the
 * same sets. The caller provides the memory.
 */
#ifndef QC_BASE_INTERVALS_H
#define QC_BASE_INTERVALS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The positions [first, end) of one partition. An interval is never empty. */
typedef struct QcInterval
{
	uint64_t	partition;
	uint64_t	first;
	uint64_t	end;
} QcInterval;

/* A set of n intervals, in an array of cap elements that the caller owns. */
typedef struct QcIntervals
{
	QcInterval *ranges;
	size_t		n;
	size_t		cap;
} QcIntervals;

/*
 * Add an interval. Return false if the array is too full even after merging; the caller then
 * enlarges it and tries again.
 */
extern bool qc_intervals_add(QcIntervals *set, uint64_t partition, uint64_t first, uint64_t end);

/* Sort the intervals and merge any that touch or overlap. Call this before qc_intervals_gap. */
extern void qc_intervals_sort(QcIntervals *set);

/*
 * Return the first position in [first, end) that the set lacks, and set *to to the end of that
 * gap. Return `end` if there is no gap.
 */
extern uint64_t qc_intervals_gap(const QcIntervals *set, uint64_t partition, uint64_t first, uint64_t end,
								 uint64_t *to);

#endif							/* QC_BASE_INTERVALS_H */
