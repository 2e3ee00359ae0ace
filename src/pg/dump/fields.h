/*
 * fields.h
 *		Reading the JSON objects in the rows of a dump.
 *
 * An object may be NULL, which has no fields. A field that is JSON's null counts as missing, and unknown fields are
 * ignored. A value of the wrong type raises 22023. Results are in the current memory context.
 */
#ifndef QLOG_DUMP_FIELDS_H
#define QLOG_DUMP_FIELDS_H

#include "pg/dump/row_format.h"

#include "executor/tuptable.h"
#include "utils/jsonb.h"

/* Return the object in a column of a row, or NULL. */
extern JsonbContainer *qlog_fields_of(const TupleTableSlot *row, QlogDumpColumn column);

/* Return a string, or NULL if it is missing. */
extern char *qlog_field_string(JsonbContainer *object, const char *key);

/* Return a whole number up to `max`, or 0 if it is missing. */
extern int64 qlog_field_count(JsonbContainer *object, const char *key, int64 max);

/* Return a time in microseconds since the Unix epoch and at least 1, or 0 if it is missing. */
extern int64 qlog_field_time(JsonbContainer *object, const char *key);

/* Return the QlogCalls in the field "calls", of which there is at least one. */
extern List *qlog_field_calls(JsonbContainer *object);

#endif							/* QLOG_DUMP_FIELDS_H */
