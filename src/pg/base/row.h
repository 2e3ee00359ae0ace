/*
 * row.h
 *		Values in the rows of views.
 */
#ifndef QLOG_BASE_ROW_H
#define QLOG_BASE_ROW_H

#include "funcapi.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"

#include "pg/base/args.h"
#include "pg/base/times.h"

#define QLOG_ROW_COLUMNS 24

/* A row that is built column by column. It begins as all zeros. */
typedef struct QlogRow
{
	int			n;
	Datum		values[QLOG_ROW_COLUMNS];
	bool		nulls[QLOG_ROW_COLUMNS];
} QlogRow;

/* Add a column that is NULL unless `known` is set. */
static inline void
qlog_row_add_if(QlogRow *row, bool known, Datum value)
{
	Assert(row->n < QLOG_ROW_COLUMNS);
	row->nulls[row->n] = !known;
	row->values[row->n++] = value;
}

static inline void
qlog_row_add(QlogRow *row, Datum value)
{
	qlog_row_add_if(row, true, value);
}

/* Add the row to the result of a function that has called InitMaterializedSRF(). */
static inline void
qlog_row_put(FunctionCallInfo fcinfo, QlogRow *row)
{
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;

	Assert(row->n >= result->setDesc->natts);
	tuplestore_putvalues(result->setResult, result->setDesc, row->values, row->nulls);
}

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
