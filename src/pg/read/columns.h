/*
 * columns.h
 *		Turning a fetched message into the columns of a row.
 *
 * The strings are not copied into datums. Each is lent as an expanded object, which PostgreSQL
 * flattens straight into the tuple. So a row costs no allocation besides its tuple, and one copy
 * of the payload.
 */
#ifndef QLOG_READ_COLUMNS_H
#define QLOG_READ_COLUMNS_H

#include "pg/read/fetch.h"

#include "utils/expandeddatum.h"

/* The columns that every row of messages begins with. */
typedef enum QlogColumn
{
	QLOG_COLUMN_MESSAGE_ID,
	QLOG_COLUMN_PARTITION,
	QLOG_COLUMN_POSITION,
	QLOG_COLUMN_ATTEMPT,
	QLOG_COLUMN_PAYLOAD,
	QLOG_COLUMN_PAYLOAD_BYTES,
	QLOG_COLUMN_HEADERS,
	QLOG_COLUMN_DEDUP_ID,
	QLOG_COLUMN_PUSHED_AT,
	QLOG_COLUMN_COUNT
} QlogColumn;

/* Bytes of the read cache that pose as a value of type text, json or bytea. */
typedef struct QlogLent
{
	ExpandedObjectHeader header;
	const void *bytes;
	uint32		len;
} QlogLent;

/* The strings of a row. The struct points into itself, so it must not be copied. */
typedef struct QlogStrings
{
	QlogLent	partition;
	QlogLent	payload;
	QlogLent	headers;
	QlogLent	dedup_id;
} QlogStrings;

/* Prepare *strings for any number of rows. */
extern void qlog_strings_init(QlogStrings *strings);

/*
 * Fill in the columns of a fetched message. The values point into *message, *strings and the read
 * cache, so the tuple must be formed before the next fetch.
 */
extern void qlog_message_row(const QlogLocation *loc, const QcMessage *message, int64 created_at,
							 QlogName partition, QlogStrings *strings, Datum *values, bool *nulls);

#endif							/* QLOG_READ_COLUMNS_H */
