/*
 * position.h
 *		Finding a position by the time at which its message was pushed.
 *
 * Times never go back within a partition, so a few records are read, without any lock.  Callers: pg/sql/peek.c, fn_seek.c,
 * group.c.
 */
#ifndef QLOG_MESSAGE_POSITION_H
#define QLOG_MESSAGE_POSITION_H

#include "pg/base/args.h"

/*
 * First position of [low, high) whose message was pushed at this time (microseconds since the Unix epoch) or later; high
 * when there is none, or the partition has gone.  Positions that are not settled yet count as well.  Interruptible; XX001
 * when a record cannot be read.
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
 * The search for a worker that expects the position near low: its cost grows with the distance.  It may stop early,
 * with low < high.  It reads only headers of records, which must be written out.  Returns false if a time cannot be
 * read; never raises.
 */
extern bool qlog_position_search_near(QlogPositionSearch *search);

/* An instant on the core's clock, where the infinities lie outside. */
extern int64 qlog_position_time(TimestampTz instant);

#endif							/* QLOG_MESSAGE_POSITION_H */
