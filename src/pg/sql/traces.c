/*
 * traces.c
 *		queue_traces, queue_trace and the view qlog_stat_traces.
 *
 * Traces contain message ids, so they are shown to the roles that may see ids elsewhere. Reasons
 * and notes may quote a payload, so they need the privilege to pop. Client addresses are for
 * monitoring roles, as in pg_stat_activity.
 */
#include "postgres.h"

#include "funcapi.h"
#include "miscadmin.h"
#include "utils/hsearch.h"
#include "utils/uuid.h"

#include "pg/base/compat.h"
#include "pg/base/row.h"
#include "pg/base/settings.h"
#include "pg/catalog/admin.h"
#include "pg/catalog/list.h"
#include "pg/catalog/lookup.h"
#include "pg/shared/gate.h"
#include "pg/trace/archive.h"
#include "pg/trace/capture.h"
#include "pg/trace/query.h"

/* Arguments. */
enum
{
	ARG_QUEUE,
	ARG_MESSAGE_ID,
	ARG_TRACE_ID,
	ARG_SINCE,
	ARG_UNTIL,
	ARG_BATCH,
	ARG_NOTE = ARG_TRACE_ID		/* of queue_trace */
};

#define BATCH_DEFAULT	1000
#define BATCH_MAX		100000

PG_FUNCTION_INFO_V1(queue_traces);
PG_FUNCTION_INFO_V1(queue_trace);
PG_FUNCTION_INFO_V1(qlog_stat_traces);

/* A queue that an event has named, and the current role's access to it. */
typedef struct TracedQueue
{
	uint64		id;
	bool		shown;			/* false also if it is dropped or in another database */
	bool		details;
	Datum		name;
} TracedQueue;

/* Look a queue up, once for each call of queue_traces. */
static const TracedQueue *
traces_queue(HTAB *queues, uint64 id)
{
	bool		found;
	TracedQueue *queue = hash_search(queues, &id, HASH_ENTER, &found);
	QlogListed	listed;

	if (found)
		return queue;
	queue->shown = qlog_list_get(id, &listed) && qlog_queue_shows_ids(id, listed.queue.owner, listed.queue.flags);
	if (queue->shown)
	{
		queue->details = qlog_acl_reads(&listed.queue);
		queue->name = qlog_text_datum(listed.name.text, listed.name.len);
	}
	return queue;
}

static bool
traces_may_see(void *queues, uint64 id)
{
	return traces_queue(queues, id)->shown;
}

/* Decode the argument trace_id into palloc'ed bytes. */
static const uint8 *
traces_parse_id(const text *digits)
{
	uint8	   *id = palloc(QC_ID_SIZE);

	if (VARSIZE_ANY_EXHDR(digits) != 2 * QC_ID_SIZE ||
		!qc_trace_hex((const uint8 *) VARDATA_ANY(digits), id, QC_ID_SIZE) || qc_trace_id_empty(id, QC_ID_SIZE))
		qlog_arg_invalid("trace_id", "It must be the second field of a traceparent: 32 lowercase hexadecimal digits, not all zero.");
	return id;
}

/* Check the arguments of queue_traces. Events beyond the retention are hidden at once. */
static void
traces_arguments(FunctionCallInfo fcinfo, QlogTraceQuery *query)
{
	int32		batch = PG_ARGISNULL(ARG_BATCH) ? BATCH_DEFAULT : PG_GETARG_INT32(ARG_BATCH);

	if (batch < 1 || batch > BATCH_MAX)
		qlog_arg_invalid("batch", "It must be between 1 and 100000.");
	query->limit = (uint32) batch;
	if (!PG_ARGISNULL(ARG_QUEUE))
	{
		QlogName	name = qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE));
		QlogQueue	queue;

		qlog_queue_require(name, &queue);
		if (!traces_may_see(query->context, queue.id))
			qlog_acl_check(&queue, QLOG_POP, name);
		query->queue = queue.id;
	}
	if (!PG_ARGISNULL(ARG_MESSAGE_ID))
		query->message_id = PG_GETARG_UUID_P(ARG_MESSAGE_ID)->data;
	if (!PG_ARGISNULL(ARG_TRACE_ID))
		query->trace_id = traces_parse_id(PG_GETARG_TEXT_PP(ARG_TRACE_ID));
	query->since = qlog_now() - qlog_trace_retention * USECS_PER_SEC;
	if (!PG_ARGISNULL(ARG_SINCE))
		query->since = Max(query->since, qlog_unix_us(PG_GETARG_TIMESTAMPTZ(ARG_SINCE)));
	query->until = PG_ARGISNULL(ARG_UNTIL) ? PG_INT64_MAX : qlog_unix_us(PG_GETARG_TIMESTAMPTZ(ARG_UNTIL));
}

static void
traces_add_text(QlogRow *row, bool known, QcStr value)
{
	qlog_row_add_if(row, known, known ? qlog_text_datum(value.bytes, value.len) : (Datum) 0);
}

static void
traces_add_hex(QlogRow *row, const uint8 *id, Size len)
{
	char		digits[2 * QC_ID_SIZE];

	hex_encode((const char *) id, len, digits);
	traces_add_text(row, !qc_trace_id_empty(id, len), (QcStr) {(const uint8 *) digits, 2 * len});
}

/* Emit one row of queue_traces. */
static void
traces_put_row(FunctionCallInfo fcinfo, const QcTraceEvent *event, const TracedQueue *queue)
{
	QlogRow		row = {0};

	qlog_row_add(&row, TimestampTzGetDatum(qlog_timestamptz(event->at)));
	qlog_row_add(&row, queue->name);
	qlog_row_add(&row, PointerGetDatum(event->message_id));
	qlog_row_add(&row, CStringGetTextDatum(qc_trace_kind_name(event->kind)));
	traces_add_text(&row, event->lease != 0, event->group_name);
	traces_add_text(&row, event->partition != 0, event->partition_name);
	qlog_row_add_if(&row, event->partition != 0, Int64GetDatum((int64) event->position));
	qlog_row_add_if(&row, event->attempt != 0, Int32GetDatum((int32) event->attempt));
	qlog_row_add_if(&row, event->lease != 0, Int64GetDatum((int64) event->lease));
	qlog_row_add_if(&row, event->role != InvalidOid, ObjectIdGetDatum(event->role));
	traces_add_text(&row, event->application.len > 0, event->application);
	traces_add_text(&row, event->client.len > 0 && qlog_acl_monitors(), event->client);
	qlog_row_add(&row, Int32GetDatum((int32) event->pid));
	traces_add_hex(&row, event->context.trace_id, QC_ID_SIZE);
	traces_add_hex(&row, event->context.span_id, QC_SPAN_ID_SIZE);
	traces_add_text(&row, event->detail.len > 0 && queue->details, event->detail);
	qlog_row_put(fcinfo, &row);
}

/* Return the matching events of the queues whose traces the role may see. */
Datum
queue_traces(PG_FUNCTION_ARGS)
{
	HASHCTL		control = {.keysize = sizeof(uint64), .entrysize = sizeof(TracedQueue), .hcxt = CurrentMemoryContext};
	QlogTraceQuery query = {.may_see = traces_may_see};
	QcTraceEvent *events;
	uint32		n;

	qlog_enter_read();
	query.context = hash_create("qlog traced queues", 16, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	traces_arguments(fcinfo, &query);
	InitMaterializedSRF(fcinfo, 0);
	events = qlog_trace_query(&query, &n);
	for (uint32 i = 0; i < n; i++)
	{
		CHECK_FOR_INTERRUPTS();
		traces_put_row(fcinfo, &events[i], traces_queue(query.context, events[i].queue));
	}
	return (Datum) 0;
}

/* Add a note to the trace of a message. The id of an uncommitted queue may yet go to another. */
Datum
queue_trace(PG_FUNCTION_ARGS)
{
	QcTraceEvent event = {.kind = QC_TRACE_NOTE};
	QcMessage	message = {0};
	QlogQueue	queue;

	qlog_enter("queue_trace()");
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	qlog_require(fcinfo, ARG_MESSAGE_ID, "message_id");
	qlog_require(fcinfo, ARG_NOTE, "note");
	qlog_queue_get(qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE)), QLOG_POP, &queue);
	memcpy(message.id, PG_GETARG_UUID_P(ARG_MESSAGE_ID)->data, QC_ID_SIZE);
	if (queue.own || !qlog_trace_samples(qlog_trace_every(&queue), message.id))
		PG_RETURN_BOOL(false);
	event.queue = queue.id;
	event.detail = qlog_reason(PG_GETARG_DATUM(ARG_NOTE));
	qlog_trace_message(event, &message);
	PG_RETURN_BOOL(true);
}

/* Return the one row of the view. An unreadable directory must not fail a scrape of all metrics. */
Datum
qlog_stat_traces(PG_FUNCTION_ARGS)
{
	QlogTraceFigures figures;
	QlogTraceFiles list;
	QlogRow		row = {0};
	QcError		err;
	bool		listed;

	qlog_admin_check(fcinfo, ROLE_PG_MONITOR);
	qlog_enter_read();
	InitMaterializedSRF(fcinfo, 0);
	figures = qlog_trace_buffer_figures();
	listed = qlog_archive_list(&list, &err) == QC_OK;
	qlog_row_add(&row, Int64GetDatum((int64) figures.events));
	qlog_row_add(&row, Int64GetDatum((int64) figures.dropped));
	qlog_row_add(&row, Int64GetDatum((int64) figures.buffered));
	qlog_row_add_if(&row, listed, Int64GetDatum(list.n));
	qlog_row_add_if(&row, listed, Int64GetDatum((int64) list.bytes));
	qlog_row_put(fcinfo, &row);
	return (Datum) 0;
}
