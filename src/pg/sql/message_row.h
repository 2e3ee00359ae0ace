/*
 * message_row.h
 *		The SQL type qlog_export_row, which export.c forms and import.c takes apart.
 */
#ifndef QLOG_SQL_MESSAGE_ROW_H
#define QLOG_SQL_MESSAGE_ROW_H

#include "postgres.h"

typedef enum QlogField
{
	QLOG_FIELD_ORDINAL,
	QLOG_FIELD_STATE,
	QLOG_FIELD_MESSAGE_ID,
	QLOG_FIELD_PARTITION,
	QLOG_FIELD_ATTEMPTS,
	QLOG_FIELD_PUSHED_AT,
	QLOG_FIELD_DELIVER_AT,
	QLOG_FIELD_EXPIRES_AT,
	QLOG_FIELD_DEDUP_ID,
	QLOG_FIELD_HEADERS,
	QLOG_FIELD_PAYLOAD,
	QLOG_FIELD_PAYLOAD_BYTES,
	QLOG_FIELD_REASON,
	QLOG_FIELD_COUNT
} QlogField;

/* The reason of a message that is no dead letter, if it has steps in qlog_jobs. */
#define QLOG_REASON_LONG_JOB "long job"

/* One value of the type, indexed by QlogField. */
typedef struct QlogMessageRow
{
	Datum		values[QLOG_FIELD_COUNT];
	bool		nulls[QLOG_FIELD_COUNT];
} QlogMessageRow;

#endif							/* QLOG_SQL_MESSAGE_ROW_H */
