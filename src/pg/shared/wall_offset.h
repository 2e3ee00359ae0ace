/*
 * wall_offset.h
 *		Showing a deadline of the monotonic clock as a time of the wall clock.
 *
 * Each reading of the two clocks gives another difference, by a microsecond or two. A deadline would then
 * change from one query to the next, and paging by it would skip rows. So all sessions share one difference.
 */
#ifndef QLOG_SHARED_WALL_OFFSET_H
#define QLOG_SHARED_WALL_OFFSET_H

#include "postgres.h"

extern Size qlog_wall_offset_size(void);
extern void qlog_wall_offset_init(void *block, bool fresh);

/* Return the wall clock minus the monotonic one. The value stays the same until the wall clock is set. Needs no lock. */
extern int64 qlog_wall_offset(void);

#endif							/* QLOG_SHARED_WALL_OFFSET_H */
