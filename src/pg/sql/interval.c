/*
 * interval.c
 *		The input function of the type qlog_interval. It uses no shared state, so it passes no gate.
 */
#include "postgres.h"

#include "fmgr.h"
#include "utils/timestamp.h"

#include "pg/base/args.h"
#include "pg/base/compat.h"

PG_FUNCTION_INFO_V1(qlog_interval_in);

/* Like interval_in, but warns of a number without a unit, and reads 'infinity' before PostgreSQL 17 too. */
Datum
qlog_interval_in(PG_FUNCTION_ARGS)
{
	if (!QLOG_HAS_INFINITE_INTERVALS && pg_strcasecmp(PG_GETARG_CSTRING(0), "infinity") == 0)
	{
		Interval   *infinite = qlog_interval_make(0);

		infinite->month = QLOG_INFINITE_MONTHS;
		PG_RETURN_INTERVAL_P(infinite);
	}
	PG_RETURN_INTERVAL_P(qlog_interval_parse(PG_GETARG_CSTRING(0), NULL));
}
