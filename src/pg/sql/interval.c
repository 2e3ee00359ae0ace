/*
 * interval.c
 *		The input function of the type qlog_interval. It uses no shared state, so it passes no gate.
 */
#include "postgres.h"

#include "fmgr.h"
#include "utils/timestamp.h"

#include "pg/base/args.h"

PG_FUNCTION_INFO_V1(qlog_interval_in);

/* Like interval_in, but warns of a number without a unit. */
Datum
qlog_interval_in(PG_FUNCTION_ARGS)
{
	PG_RETURN_INTERVAL_P(qlog_interval_parse(PG_GETARG_CSTRING(0), NULL));
}
