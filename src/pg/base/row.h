/*
 * row.h
 *		Values in the rows of views.
 */
#ifndef QLOG_BASE_ROW_H
#define QLOG_BASE_ROW_H

#include "utils/builtins.h"
#include "utils/timestamp.h"

#include "pg/base/args.h"
#include "pg/base/times.h"

static inline Datum
qlog_text_datum(const void *bytes, size_t len)
{
	return PointerGetDatum(cstring_to_text_with_len(bytes, (int) len));
}

/* Convert microseconds since the Unix epoch to a timestamptz. 0 becomes NULL. */
static inline Datum
qlog_instant_datum(int64 unix_us, bool *null)
{
	*null = unix_us == 0;
	return TimestampTzGetDatum(qlog_timestamptz(unix_us));
}

/* Return the interval from unix_us until now, or a zero interval if unix_us is in the future. */
static inline Datum
qlog_age_datum(int64 unix_us, int64 now)
{
	return IntervalPGetDatum(qlog_interval_make(unix_us < now ? now - unix_us : 0));
}

#endif							/* QLOG_BASE_ROW_H */
