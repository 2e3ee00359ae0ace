/*
 * messages.c
 *		pgmq._messages, which gives pg_dump the messages of a queue.
 *
 * pg_dump forbids its session to read views and foreign tables, because they can run their owner's code.
 * This function runs none.
 */
#include "postgres.h"

#include "access/xact.h"
#include "funcapi.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "pg/base/compat.h"
#include "pg/base/jsonb_text.h"
#include "pg/base/row.h"
#include "pg/base/times.h"
#include "pg/pgmq/send.h"
#include "pg/shared/gate.h"
#include "pg/shared/shmem.h"

PG_FUNCTION_INFO_V1(pgmq_messages);

/* Add JSON as it is stored, unless a column of the record gives the same text. */
static void
messages_add_spelling(QlogRow *dumped, const PgmqRecord *record, PgmqColumn column, const uint8 *stored, uint32 len)
{
	const text *shown = len == 0 ? NULL : qlog_jsonb_text(record->values[column]);
	bool		differs = shown != NULL && (VARSIZE_ANY_EXHDR(shown) != len || memcmp(VARDATA_ANY(shown), stored, len) != 0);

	qlog_row_add_if(dumped, differs, differs ? qlog_text_datum(stored, len) : (Datum) 0);
}

/* Form a row of pgmq._dumped_messages. A bytea has the layout of a text. */
static void
messages_form(Datum queue_name, const QlogBacklogRow *row, QlogRow *dumped)
{
	const QcMessage *message = &row->message;
	bool		binary = (message->flags & QC_FRAME_BINARY) != 0;
	bool		has_bytes = binary && message->data_len > 0;
	PgmqRecord	record;

	qlog_pgmq_record(message, qlog_pgmq_standing(row), true, &record);
	record.nulls[PGMQ_MESSAGE] |= binary;
	qlog_row_add(dumped, queue_name);
	qlog_row_add_if(dumped, false, (Datum) 0);
	for (int i = 0; i < PGMQ_COLUMNS; i++)
		qlog_row_add_if(dumped, !record.nulls[i], record.values[i]);
	qlog_row_add(dumped, PointerGetDatum(message->id));
	qlog_row_add(dumped, TimestampTzGetDatum(qlog_timestamptz(row->pushed_at)));
	qlog_row_add(dumped, qlog_text_datum(row->partition.len == 0 ? "" : row->partition.text, row->partition.len));
	qlog_row_add_if(dumped, message->dedup_len > 0, message->dedup_len > 0 ? qlog_text_datum(message->dedup_id, message->dedup_len) : (Datum) 0);
	qlog_row_add_if(dumped, (message->flags & QC_FRAME_EXPIRES) != 0, TimestampTzGetDatum(qlog_timestamptz(message->expires_at)));
	qlog_row_add_if(dumped, has_bytes, has_bytes ? qlog_text_datum(message->data, message->data_len) : (Datum) 0);
	messages_add_spelling(dumped, &record, PGMQ_MESSAGE, message->data, binary ? 0 : message->data_len);
	messages_add_spelling(dumped, &record, PGMQ_HEADERS, message->headers, record.nulls[PGMQ_HEADERS] ? 0 : message->headers_len);
}

/*
 * Has a message been finished since the transaction's snapshot? The time tells that for any consumer. The transaction id
 * tells it even if the snapshot is older than the transaction, as in a parallel dump. Takes the state lock, shared.
 */
static bool
messages_finished_since(uint64 id)
{
	const QcQueue *queue;
	TransactionId xid;
	bool		later;

	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, id);
	xid = queue == NULL ? 0 : queue->finished_xid;
	later = queue != NULL && queue->finished_at > qlog_unix_us(GetCurrentTransactionStartTimestamp());
	qlog_unlock_state();

	/* A very old id would seem to lie in the future. */
	return later || (xid != 0 && TransactionIdPrecedes(xid, ReadNextTransactionId()) && XidInMVCCSnapshot(xid, GetActiveSnapshot()));
}

/* Without --verbose, pg_dump hides warnings. So add a row that makes the restore repeat this one. */
static void
messages_mark_gaps(FunctionCallInfo fcinfo, const PgmqQueue *queue)
{
	QlogRow		mark = {0};

	qlog_pgmq_warn_of_gaps(queue);
	qlog_row_add(&mark, PG_GETARG_DATUM(0));
	qlog_row_add(&mark, Int64GetDatum(PGMQ_DUMP_HAS_GAPS));
	while (mark.n < ((ReturnSetInfo *) fcinfo->resultinfo)->setDesc->natts)
		qlog_row_add_if(&mark, false, (Datum) 0);
	qlog_row_put(fcinfo, &mark);
}

Datum
pgmq_messages(PG_FUNCTION_ARGS)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "qlog dumped message", ALLOCSET_DEFAULT_SIZES);
	PgmqQueue	queue;
	QlogBacklogFilter *filter;
	QlogBacklog *scan;
	const QlogBacklogRow *row;

	qlog_enter_read();
	qlog_pgmq_open(fcinfo, ACL_SELECT, &queue);
	InitMaterializedSRF(fcinfo, 0);
	filter = qlog_pgmq_filter(&queue, qlog_stage_horizon(InvalidCommandId), PGMQ_STATES);
	filter->dump = true;
	scan = qlog_pgmq_scan_filtered(&queue, filter);
	while (scan != NULL && (row = qlog_backlog_next(scan)) != NULL)
	{
		MemoryContext caller = MemoryContextSwitchTo(context);
		QlogRow		dumped = {0};

		messages_form(PG_GETARG_DATUM(0), row, &dumped);
		qlog_row_put(fcinfo, &dumped);
		MemoryContextSwitchTo(caller);
		MemoryContextReset(context);
	}
	MemoryContextDelete(context);

	/* This is the kind of transaction that pg_dump has. */
	if (XactReadOnly && IsolationUsesXactSnapshot() && messages_finished_since(queue.queue.id))
		messages_mark_gaps(fcinfo, &queue);
	return (Datum) 0;
}
