/*
 * row_reader.h
 *		Reading and checking the row of a dumped message (doc/internals/format.md).
 *
 * A role may insert any rows, and an effect that does not fit the state would stop the server. So every value is checked
 * here, as a push would check it.
 */
#ifndef QLOG_DUMP_ROW_READER_H
#define QLOG_DUMP_ROW_READER_H

#include "pg/dump/restoring.h"
#include "pg/dump/row_format.h"

/* Has this text column of a deformed row exactly this value? */
extern bool qlog_row_has_word(const TupleTableSlot *row, QlogDumpColumn column, const char *word);

/* Fill in *message, which points into the row and the current memory context. Its groups join queue->named_groups. */
extern void qlog_read_message_row(const TupleTableSlot *row, QlogRestoredQueue *queue, QlogSpooled *message);

/* The same for a row "dedup_id". It sets only the partition and the frame. */
extern void qlog_read_dedup_row(const TupleTableSlot *row, QlogSpooled *message);

#endif							/* QLOG_DUMP_ROW_READER_H */
