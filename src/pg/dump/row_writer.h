/*
 * row_writer.h
 *		Making the rows of a dump (doc/internals/format.md).
 *
 * Each function adds one row to a batch, and may leave garbage in the current memory context.
 */
#ifndef QLOG_DUMP_ROW_WRITER_H
#define QLOG_DUMP_ROW_WRITER_H

#include "pg/dump/batch.h"

#include "nodes/pg_list.h"

#include "pg/xact/stage.h"

/* A group that has been given a message. */
typedef struct QlogDumpDelivery
{
	QlogName	group;
	bool		is_done;
	QcFlight	flight;			/* a copy, unless the group is done with the message */
	uint64		reason_key;		/* of the flight, or 0 */
	QcStr		reason;			/* its text */
	int64		hidden_until;	/* the end of a lease that is to outlast the restore, or 0 */
} QlogDumpDelivery;

/* What the rows of all messages have. */
typedef struct QlogDumpMessage
{
	QlogName	queue;
	QlogName	partition;
	int64		ordinal;
	int64		created_at;		/* of its record */
	QcMessage	frame;
} QlogDumpMessage;

/* The first and the last row. */
extern void qlog_write_begin_row(QlogDumpRows *rows, const char *dump_id);
extern void qlog_write_end_row(QlogDumpRows *rows, int64 nmessages);

/* A queue with the names of its groups, as Strings, their definitions, and its counter. */
extern void qlog_write_queue_row(QlogDumpRows *rows, QlogName name, const QlogQueue *queue, List *groups, List *definitions, uint64 last_number);

/* A message in its partition, a delayed message, and a dead letter whose frame names its origin. */
extern void qlog_write_ready_row(QlogDumpRows *rows, const QlogDumpMessage *message, const QlogDumpDelivery *deliveries, int n);
extern void qlog_write_delayed_row(QlogDumpRows *rows, const QlogDumpMessage *message, int64 due);
extern void qlog_write_dead_row(QlogDumpRows *rows, const QlogDumpMessage *message, QlogName group);

/* The dedup id of a finished message. */
extern void qlog_write_dedup_row(QlogDumpRows *rows, const QlogDumpMessage *message);

#endif							/* QLOG_DUMP_ROW_WRITER_H */
