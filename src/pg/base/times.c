/*
 * times.c
 *		Clocks, and the conversion between the times of the core and those of PostgreSQL.
 */
#include "pg/base/times.h"

#include <time.h>

int64
qlog_now(void)
{
	return qlog_unix_us(GetCurrentTimestamp());
}

int64
qlog_monotonic(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return (int64) now.tv_sec * 1000000 + now.tv_nsec / 1000;
}
