/*
 * columns.h
 *		The rows that the SQL functions of the history return.
 */
#ifndef QLOG_PAST_COLUMNS_H
#define QLOG_PAST_COLUMNS_H

#include "postgres.h"

#include "pg/base/row.h"
#include "pg/past/scope.h"

/* One call that returns many rows. */
typedef struct QlogPastCall
{
	FunctionCallInfo fcinfo;
	QlogPastScope scope;
	MemoryContext row_context;
	MemoryContext caller;
} QlogPastCall;

/* Begin a call whose first argument may name a queue. It raises as qlog_past_scope does. */
extern QlogPastCall qlog_past_call(FunctionCallInfo fcinfo, bool needs_texts);

/* Begin and end a row. What is allocated in between is freed. */
extern QlogRow qlog_past_begin_row(QlogPastCall *call);
extern void qlog_past_end_row(QlogPastCall *call, QlogRow *row);

/* Add a string, which is NULL if it has no bytes or is not shown. */
static inline void
qlog_past_add_text(QlogRow *row, bool is_shown, QcStr value)
{
	is_shown &= value.bytes != NULL;
	qlog_row_add_if(row, is_shown, is_shown ? qlog_text_datum(value.bytes, value.len) : (Datum) 0);
}

/* Add a time. The least and the greatest are infinite, and 0 is NULL. */
extern void qlog_past_add_time(QlogRow *row, int64 time);

#endif							/* QLOG_PAST_COLUMNS_H */
