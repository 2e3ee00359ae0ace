/*
 * batch.h
 *		The text in which some rows of a dump travel to its filter (filter.h).
 *
 * It has one column after the other, because SQL splits a few long lists much faster than many short ones. An empty value
 * stands for NULL, and the NULLs at the end of a column are left out. Names and JSON cannot contain the separators.
 * A dedup id can, so it is written in hexadecimal.
 *
 * No batch has a message or a dedup id behind another kind of row. So the filter need not look for NULLs in the columns that
 * these two always have.
 */
#ifndef QLOG_DUMP_BATCH_H
#define QLOG_DUMP_BATCH_H

#include "pg/dump/row_format.h"

#include "lib/stringinfo.h"

#define QLOG_BATCH_BYTES (32 * 1024)	/* the last row may go beyond this */

/* A row. A column of length 0 is NULL. */
typedef struct QlogDumpRow
{
	const char *texts[QLOG_DUMP_COLUMNS];
	size_t		lengths[QLOG_DUMP_COLUMNS];
} QlogDumpRow;

/* The rows that wait to be returned. */
typedef struct QlogDumpRows
{
	StringInfoData columns[QLOG_DUMP_COLUMNS];
	int			nseparators[QLOG_DUMP_COLUMNS];
	int			nwaiting;
	size_t		bytes;
	StringInfoData text;		/* the last batch */
	int64		count;			/* of all rows that have been added */
	int64		nskipped;		/* so many of the next rows have been added before */
} QlogDumpRows;

/* A place in the text of a batch. */
typedef struct QlogBatchReader
{
	const char *columns[QLOG_DUMP_COLUMNS];
} QlogBatchReader;

/* Prepare a zeroed struct. Its buffers lie in the current memory context. */
extern void qlog_batch_init(QlogDumpRows *rows);

extern void qlog_batch_add(QlogDumpRows *rows, const QlogDumpRow *row);

/* Add a row that a second pass might not have. It is not counted, so it may come twice, but shifts no other row. */
extern void qlog_batch_add_uncounted(QlogDumpRows *rows, const QlogDumpRow *row);

/* Let the next row begin a new batch. */
static inline void
qlog_batch_close(QlogDumpRows *rows)
{
	if (rows->nwaiting > 0)
		rows->bytes = QLOG_BATCH_BYTES;
}

static inline bool
qlog_batch_is_full(const QlogDumpRows *rows)
{
	return rows->bytes >= QLOG_BATCH_BYTES;
}

/* Return the text of the waiting rows, or "" if there is none. It is valid until the next call. */
extern char *qlog_batch_take(QlogDumpRows *rows);

/* Read such a text. The second function returns false at its end. */
extern void qlog_batch_open(QlogBatchReader *reader, const char *batch);
extern bool qlog_batch_read(QlogBatchReader *reader, QlogDumpRow *row);

#endif							/* QLOG_DUMP_BATCH_H */
