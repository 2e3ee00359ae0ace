/*
 * row_format.h
 *		The columns and the words of a dump's rows. doc/internals/format.md describes this frozen format.
 *
 * The columns of qlog_dumped_messages are all text, so that a dump need not parse what the library has just formatted.
 * _qlog_dump_messages.backlog, the table of earlier releases, has the same columns with their proper types.
 */
#ifndef QLOG_DUMP_ROW_FORMAT_H
#define QLOG_DUMP_ROW_FORMAT_H

#include "postgres.h"

#include "access/tupdesc.h"

#define QLOG_DUMP_VERSION	1

/* The columns, in their order. */
typedef enum QlogDumpColumn
{
	QLOG_DUMP_KIND,
	QLOG_DUMP_QUEUE,
	QLOG_DUMP_ORDINAL,
	QLOG_DUMP_MESSAGE_ID,
	QLOG_DUMP_PARTITION,
	QLOG_DUMP_STATE,
	QLOG_DUMP_GROUPS,
	QLOG_DUMP_PUSHED_AT,
	QLOG_DUMP_DELIVER_AT,
	QLOG_DUMP_EXPIRES_AT,
	QLOG_DUMP_DEDUP_ID,
	QLOG_DUMP_HEADERS,
	QLOG_DUMP_PAYLOAD,
	QLOG_DUMP_PAYLOAD_BYTES,
	QLOG_DUMP_DETAILS,
	QLOG_DUMP_COLUMNS
} QlogDumpColumn;

/* Are these exactly the columns above, all as text or else with their proper types? */
extern bool qlog_dump_has_columns(TupleDesc columns, bool as_text);

/* Return the columns with their proper types, in the current memory context. */
extern TupleDesc qlog_dump_typed_columns(void);

/* Return the word for a cause of failure (QC_DEAD_*), or NULL for 0. The reverse returns 0 for an unknown word. */
extern const char *qlog_dump_failure_word(uint8 cause);
extern uint8 qlog_dump_failure_of(const char *word);

#endif							/* QLOG_DUMP_ROW_FORMAT_H */
