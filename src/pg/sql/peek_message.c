/*
 * peek_message.c
 *		queue_peek_message: one message by its id.
 *
 * A delayed message is found in its side queue until it has entered its partition.
 */
#include "postgres.h"

#include "funcapi.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/uuid.h"

#include "pg/catalog/list.h"
#include "pg/catalog/lookup.h"
#include "pg/read/columns.h"
#include "pg/group/copies.h"
#include "pg/group/dead_walk.h"
#include "pg/group/group.h"
#include "pg/shared/gate.h"

/* Arguments. */
enum
{
	ARG_QUEUE,
	ARG_MESSAGE_ID
};

PG_FUNCTION_INFO_V1(queue_peek_message);

/* Return the row of a copy, with the default group's attempts unless that has finished it. */
static void
peek_put_copy(FunctionCallInfo fcinfo, const QlogQueue *queue, QlogCopy *copy)
{
	ReturnSetInfo *rsinfo = (ReturnSetInfo *) fcinfo->resultinfo;
	bool		gone;
	QlogName	partition = qlog_partition_name(qlog_dead_partition_datum(copy->target, &gone));
	uint64		group;
	bool		has_group = qlog_group_find(queue, (QlogName) {"", 0}, &group) == QLOG_GROUP_THERE;
	const QlogHolder *holder = has_group ? qlog_copy_holder(copy, group) : NULL;
	Datum		values[QLOG_COLUMN_COUNT];
	bool		nulls[QLOG_COLUMN_COUNT];
	QcMessage	message;
	int64		created_at;
	QlogStrings strings;

	if (gone || !qlog_fetch_if_there(&copy->loc, &message, &created_at))
		return;
	copy->loc.attempt = holder == NULL ? 0 : holder->attempt;
	qlog_strings_init(&strings);
	qlog_message_row(&copy->loc, &message, created_at, partition, &strings, values, nulls);
	nulls[QLOG_COLUMN_ATTEMPT] = has_group && holder == NULL;
	nulls[QLOG_COLUMN_POSITION] = copy->side == QC_SIDE_DELAY;
	tuplestore_putvalues(rsinfo->setResult, rsinfo->setDesc, values, nulls);
}

/* Return the oldest committed copy of a message that is still retained, or no row. Dead letters do not count. */
Datum
queue_peek_message(PG_FUNCTION_ARGS)
{
	QlogQueue	queue;
	List	   *copies;
	ListCell   *cell;

	qlog_enter_read();
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	qlog_require(fcinfo, ARG_MESSAGE_ID, "message_id");
	qlog_queue_get_readable(qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE)), &queue);
	InitMaterializedSRF(fcinfo, 0);
	copies = queue.own ? NIL : qlog_copies(queue.id, queue.log, PG_GETARG_UUID_P(ARG_MESSAGE_ID)->data);
	foreach(cell, copies)
	{
		QlogCopy   *copy = lfirst(cell);

		if (copy->arrival == QLOG_ARRIVED && copy->side != QC_SIDE_DEAD)
		{
			peek_put_copy(fcinfo, &queue, copy);
			break;
		}
	}
	qlog_list_check_read(&(QlogListed) {.queue = queue}, false);
	PG_RETURN_NULL();
}
