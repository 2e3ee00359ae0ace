/*
 * json_array.h
 *		Turning fetched messages into one JSON array.
 *
 * Each element is an object with the columns of columns.h, except those that are NULL. Payloads
 * and headers were checked when they were pushed, so they are copied without being parsed. The
 * text does not depend on any setting of the session.
 */
#ifndef QLOG_READ_JSON_ARRAY_H
#define QLOG_READ_JSON_ARRAY_H

#include "pg/read/fetch.h"

#include "lib/stringinfo.h"
#include "utils/datetime.h"

/* An array in the making. */
typedef struct QlogJsonArray
{
	StringInfoData value;		/* room for a varlena header, and the text so far */
	int64		pushed_at;		/* of the last message; the next one often has the same */
	size_t		time_len;		/* 0 before the first message */
	char		time[MAXDATELEN + 1];	/* pushed_at as text */
} QlogJsonArray;

/* Begin an empty array in the current memory context. */
extern void qlog_json_array_begin(QlogJsonArray *array);

/*
 * Add a message, with the key "queue" unless `queue` is NULL. Raises 54000 if the array would be
 * too large for a value.
 */
extern void qlog_json_array_add(QlogJsonArray *array, const QlogLocation *loc, const QcMessage *message,
								int64 created_at, QlogName partition, const QlogName *queue);

/* Close the array and return it as a value of type json, without copying it. */
extern Datum qlog_json_array_end(QlogJsonArray *array);

#endif							/* QLOG_READ_JSON_ARRAY_H */
