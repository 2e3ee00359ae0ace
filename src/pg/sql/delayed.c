/*
 * delayed.c
 *		The view qlog_delayed_messages.
 */
#include "postgres.h"

#include "funcapi.h"
#include "miscadmin.h"
#include "utils/memutils.h"
#include "utils/uuid.h"

#include "pg/base/report.h"
#include "pg/base/row.h"
#include "pg/catalog/acl.h"
#include "pg/catalog/list.h"
#include "pg/catalog/lookup.h"
#include "pg/message/delayed.h"
#include "pg/shared/gate.h"

/* Columns of the view. */
enum
{
	COLUMN_QUEUE,
	COLUMN_PARTITION,
	COLUMN_MESSAGE_ID,
	COLUMN_PUSHED_AT,
	COLUMN_DELIVER_AT,
	COLUMN_EXPIRES_AT,
	COLUMN_DEDUP_ID,
	COLUMN_PAYLOAD,
	COLUMN_PAYLOAD_BYTES,
	COLUMN_HEADERS,
	COLUMN_COUNT
};

PG_FUNCTION_INFO_V1(qlog_delayed_messages);

/* A row that is being filled; its columns begin as NULL. */
typedef struct DelayedRow
{
	Datum		values[COLUMN_COUNT];
	bool		nulls[COLUMN_COUNT];
} DelayedRow;

static void
delayed_set(DelayedRow *row, int column, Datum value)
{
	row->values[column] = value;
	row->nulls[column] = false;
}

/* The columns that only roles with the privilege pop may see. */
static void
delayed_set_content(DelayedRow *row, const QcMessage *message)
{
	delayed_set(row, (message->flags & QC_FRAME_BINARY) ? COLUMN_PAYLOAD_BYTES : COLUMN_PAYLOAD,
				qlog_text_datum(message->data, message->data_len));
	if (message->dedup_len > 0)
		delayed_set(row, COLUMN_DEDUP_ID, qlog_text_datum(message->dedup_id, message->dedup_len));
	if (message->flags & QC_FRAME_HEADERS)
		delayed_set(row, COLUMN_HEADERS, qlog_text_datum(message->headers, message->headers_len));
}

/*
 * Read a message and emit its row. For a damaged message, only the columns known from the state
 * are set. No lock is held.
 */
static void
delayed_put_row(ReturnSetInfo *result, QlogName queue, const QlogDelayed *delayed, bool id,
				bool content)
{
	DelayedRow	row = {0};
	QcMessage	message;
	int64		created_at;
	QcError		err;
	QcStatus	status = qlog_fetch_try(&delayed->loc, &message, &created_at, &err);

	if (status == QC_NOTFOUND)
		return;
	if (status != QC_OK && !qlog_fetch_lost(status))
		qlog_report(ERROR, &err, "could not read a message");
	memset(row.nulls, true, sizeof(row.nulls));
	delayed_set(&row, COLUMN_QUEUE, qlog_text_datum(queue.text, queue.len));
	delayed_set(&row, COLUMN_PARTITION, qlog_text_datum(delayed->target_name, delayed->target_len));
	delayed_set(&row, COLUMN_DELIVER_AT, TimestampTzGetDatum(qlog_timestamptz(delayed->due)));
	if (status == QC_OK)
	{
		if (id)
			delayed_set(&row, COLUMN_MESSAGE_ID, PointerGetDatum(message.id));
		delayed_set(&row, COLUMN_PUSHED_AT, TimestampTzGetDatum(qlog_timestamptz(qc_message_pushed_at(&message, created_at))));
		if (message.flags & QC_FRAME_EXPIRES)
			delayed_set(&row, COLUMN_EXPIRES_AT, TimestampTzGetDatum(qlog_timestamptz(message.expires_at)));
		if (content)
			delayed_set_content(&row, &message);
	}
	tuplestore_putvalues(result->setResult, result->setDesc, row.values, row.nulls);
}

/* Put the rows of one queue.  The memory of each row is freed before the next is read. */
static void
delayed_put_queue(ReturnSetInfo *result, const QlogListed *queue)
{
	bool		ids = qlog_queue_shows_ids(queue->queue.id, queue->queue.owner, queue->queue.flags);
	bool		content = qlog_acl_reads(&queue->queue);
	QlogDelayedWalk *walk = qlog_delayed_begin(queue->queue.id);
	MemoryContext row = AllocSetContextCreate(CurrentMemoryContext, "qlog_delayed_messages row",
											  ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(row);

	while (qlog_delayed_next(walk))
	{
		for (uint32 i = 0; i < walk->n; i++)
		{
			CHECK_FOR_INTERRUPTS();
			delayed_put_row(result, queue->name, &walk->messages[i], ids, content);
			MemoryContextReset(row);
		}
	}
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(row);
	pfree(walk);
}

/* The delayed messages of every queue that the role may see. */
Datum
qlog_delayed_messages(PG_FUNCTION_ARGS)
{
	uint32		nids;
	uint64	   *ids;

	qlog_enter_read();
	InitMaterializedSRF(fcinfo, 0);
	ids = qlog_list_visible(&nids);
	for (uint32 i = 0; i < nids; i++)
	{
		QlogListed	queue;

		CHECK_FOR_INTERRUPTS();
		if (qlog_list_get(ids[i], &queue) && qlog_acl_sees(&queue.queue))
			delayed_put_queue((ReturnSetInfo *) fcinfo->resultinfo, &queue);
	}
	return (Datum) 0;
}
