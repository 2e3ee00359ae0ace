/*
 * times.c
 *		Clocks, and the conversion between the times of the core and those of PostgreSQL.
 */
#include "pg/base/times.h"

#include <time.h>

#ifdef QLOG_DEBUG
pg_atomic_uint64 *qlog_clock_lead;

#define CLOCK_LEAD (qlog_clock_lead == nullptr ? 0 : (int64) pg_atomic_read_u64(qlog_clock_lead))
#else
#define CLOCK_LEAD 0
#endif

int64
qlog_now(void)
{
	return qlog_unix_us(GetCurrentTimestamp()) + CLOCK_LEAD;
}

int64
qlog_monotonic(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return (int64) now.tv_sec * 1000000 + now.tv_nsec / 1000 + CLOCK_LEAD;
}
