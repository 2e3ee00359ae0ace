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

#include "port/atomics.h"
#include "utils/timestamp.h"

/* Microseconds from the Unix epoch, which the core uses, to PostgreSQL's epoch. */
#define QLOG_EPOCH_DIFFERENCE \
	((int64) (POSTGRES_EPOCH_JDATE - UNIX_EPOCH_JDATE) * USECS_PER_DAY)

static inline TimestampTz
qlog_timestamptz(int64 unix_us)
{
	return unix_us - QLOG_EPOCH_DIFFERENCE;
}

/* PostgreSQL's last years lie beyond the core's range and are clamped to its maximum. */
static inline int64
qlog_unix_us(TimestampTz instant)
{
	return instant > PG_INT64_MAX - QLOG_EPOCH_DIFFERENCE ? PG_INT64_MAX :
		instant + QLOG_EPOCH_DIFFERENCE;
}

/* Clocks for the core: wall (microseconds since the Unix epoch) and monotonic. */
extern int64 qlog_now(void);
extern int64 qlog_monotonic(void);

#ifdef QLOG_DEBUG
/* The microseconds by which a test has advanced both clocks (pg/shared/debug_time.h). */
extern pg_atomic_uint64 *qlog_clock_lead;
#endif

#endif							/* QLOG_BASE_TIMES_H */
