/*
 * peek.c
 *		queue_peek: reading messages without leasing them.
 *
 * By default it shows the messages that the default group has not finished, including leased ones.
 * Given a position or a time, it shows every retained message from there on.
 */
#include "postgres.h"

#include "funcapi.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"

#include "pg/catalog/lookup.h"
#include "pg/message/columns.h"
#include "pg/message/peek_walk.h"
#include "pg/message/position.h"
#include "pg/shared/gate.h"

/* Arguments. */
enum
{
	ARG_QUEUE,
	ARG_PARTITION,
	ARG_FROM_POSITION,
	ARG_FROM_TIME,
	ARG_BATCH
};

PG_FUNCTION_INFO_V1(queue_peek);

/* Check the arguments and find the queue. */
static void
peek_arguments(FunctionCallInfo fcinfo, QlogSelection *peek)
{
	int32		batch = PG_ARGISNULL(ARG_BATCH) ? 10 : PG_GETARG_INT32(ARG_BATCH);

	qlog_require(fcinfo, ARG_QUEUE, "queue");
	if (batch < 1)
		qlog_arg_invalid("batch", "It must be at least 1.");
	peek->limit = (uint64) batch;
	peek->name = qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE));
	peek->by_partition = !PG_ARGISNULL(ARG_PARTITION);
	if (peek->by_partition)
		peek->partition = qlog_partition_name(PG_GETARG_DATUM(ARG_PARTITION));
	if (!PG_ARGISNULL(ARG_FROM_POSITION))
	{
		if (PG_GETARG_INT64(ARG_FROM_POSITION) < 0)
			qlog_arg_invalid("from_position", "It must not be negative.");
		if (!peek->by_partition)
			qlog_arg_invalid("from_position",
							 "A position needs a partition; the default one is named ''.");
		peek->from_position = (uint64) PG_GETARG_INT64(ARG_FROM_POSITION);
		peek->all = true;
	}
	if (!PG_ARGISNULL(ARG_FROM_TIME))
	{
		peek->from_time = qlog_position_time(PG_GETARG_TIMESTAMPTZ(ARG_FROM_TIME));
		peek->all = peek->by_time = true;
	}
	qlog_queue_get_readable(peek->name, &peek->queue);
}

/* A QlogVisitor that emits a row of queue_peek. */
static void
peek_put_row(void *context, const QlogVisited *visited)
{
	ReturnSetInfo *result = context;
	Datum		values[QLOG_COLUMN_COUNT];
	bool		nulls[QLOG_COLUMN_COUNT];
	QlogStrings strings;

	qlog_strings_init(&strings);
	qlog_message_row(visited->loc, &visited->message, visited->created_at, visited->partition, &strings, values, nulls);
	nulls[QLOG_COLUMN_ATTEMPT] = visited->loc->attempt == QLOG_ATTEMPT_UNKNOWN;
	tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
}

/* Return up to `batch` messages. */
Datum
queue_peek(PG_FUNCTION_ARGS)
{
	QlogSelection peek = {.group = {"", 0}};

	qlog_enter_read();
	peek_arguments(fcinfo, &peek);
	InitMaterializedSRF(fcinfo, 0);
	qlog_visit_messages(&peek, peek_put_row, fcinfo->resultinfo);
	PG_RETURN_NULL();
}
