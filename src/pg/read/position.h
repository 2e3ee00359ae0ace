/*
 * position.h
 *		Finding a position by the time at which its message was pushed.
 *
 * Times never go back within a partition, so a binary search reads only a few records. Peeks,
 * seeks, new groups and retention call in, without the state lock.
 */
#ifndef QLOG_READ_POSITION_H
#define QLOG_READ_POSITION_H

#include "pg/base/args.h"

/*
 * Return the first position in [low, high) whose message was pushed at `time` (microseconds since
 * the Unix epoch) or later. If there is none, return the position after the last older message, or
 * low without one. Unsettled positions count too. Checks for interrupts, and raises XX001 if a
 * record is damaged.
 */
extern uint64 qlog_position_at(uint64 partition, uint64 low, uint64 high, int64 time);

/* A search in progress.  All messages below low are older than time, and none from high on is. */
typedef struct QlogPositionSearch
{
	uint64		partition;
	int64		time;			/* microseconds since the Unix epoch */
	uint64		low;
	uint64		high;
	int64		high_time;		/* of the first message from high on; 0 = none was seen */
} QlogPositionSearch;

/*
 * The search for a worker that expects the position near low: its cost grows with the logarithm of
 * the distance. It reads only headers of records, which must be written out. Returns false if a time
 * cannot be read; never raises.
 */
extern bool qlog_position_search_near(QlogPositionSearch *search);

/* Convert a timestamptz to the core's clock. The infinities map to the extremes of int64. */
extern int64 qlog_position_time(TimestampTz instant);

#endif							/* QLOG_READ_POSITION_H */
