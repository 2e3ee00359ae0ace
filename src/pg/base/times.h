/*
 * times.h
 *		Clocks, and the conversion between the times of the core and those of PostgreSQL.
 *
 * The wall clock says when things are due and how old they are. The monotonic clock measures waits
 * and leases. Both count microseconds.
 */
#ifndef QLOG_BASE_TIMES_H
#define QLOG_BASE_TIMES_H

#include "postgres.h"

#include "utils/timestamp.h"

/* Between the core's clock (microseconds since the Unix epoch) and PostgreSQL's. */
#define QLOG_EPOCH_DIFFERENCE \
	((int64) (POSTGRES_EPOCH_JDATE - UNIX_EPOCH_JDATE) * USECS_PER_DAY)

static inline TimestampTz
qlog_timestamptz(int64 unix_us)
{
	return unix_us - QLOG_EPOCH_DIFFERENCE;
}

/* The last years that PostgreSQL knows lie beyond the core's: they are the end of its time. */
static inline int64
qlog_unix_us(TimestampTz instant)
{
	return instant > PG_INT64_MAX - QLOG_EPOCH_DIFFERENCE ? PG_INT64_MAX :
		instant + QLOG_EPOCH_DIFFERENCE;
}

/* Clocks for the core: wall (microseconds since the Unix epoch) and monotonic. */
extern int64 qlog_now(void);
extern int64 qlog_monotonic(void);

#endif							/* QLOG_BASE_TIMES_H */
