/*
 * traces.c
 *		queue_traces, queue_trace and the view qlog_stat_traces.
 *
 * The traces are the rows of the history that concern sampled messages. Client addresses are for
 * monitoring roles, as in pg_stat_activity.
 */
#include "postgres.h"

#include "funcapi.h"
#include "utils/hsearch.h"
#include "utils/uuid.h"

#include "pg/answer/dead_letter.h"
#include "pg/base/compat.h"
#include "pg/catalog/admin.h"
#include "pg/catalog/lookup.h"
#include "pg/group/copies.h"
#include "pg/past/columns.h"
#include "pg/past/search.h"
#include "pg/shared/gate.h"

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

/* One call of queue_traces. It counts only the events that end no delivery, and finds the oldest of these first. */
typedef struct TracesCall
{
	QlogPastCall call;
	uint64		counted;
	QcPastRow	first;			/* of these; its strings are invalid */
	bool		has_begun;
	HTAB	   *leases;			/* of the deliveries that are returned */
	int64		until;
} TracesCall;

static bool
traces_may_see(void *context, const QcPastRow *row)
{
	return qlog_past_queue(&((TracesCall *) context)->call.scope, row->queue)->is_shown;
}

static bool
traces_is_answer(const QcPastRow *row)
{
	return row->trace.lease != 0 && row->kind != QC_PAST_DELIVERED;
}

static bool
traces_counts(void *context, const QcPastRow *row)
{
	return !traces_is_answer(row) && traces_may_see(context, row);
}

static void
traces_count(void *context, const QcPastRow *row)
{
	TracesCall *traces = context;

	if (traces->counted++ == 0)
		traces->first = *row;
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

/* Check the arguments of queue_traces. */
static void
traces_arguments(FunctionCallInfo fcinfo, QlogPastQuery *query)
{
	int32		batch = PG_ARGISNULL(ARG_BATCH) ? BATCH_DEFAULT : PG_GETARG_INT32(ARG_BATCH);

	if (batch < 1 || batch > BATCH_MAX)
		qlog_arg_invalid("batch", "It must be between 1 and 100000.");
	query->limit = (uint32) batch;
	if (!PG_ARGISNULL(ARG_MESSAGE_ID))
		query->id = PG_GETARG_UUID_P(ARG_MESSAGE_ID)->data;
	if (!PG_ARGISNULL(ARG_TRACE_ID))
		query->trace_id = traces_parse_id(PG_GETARG_TEXT_PP(ARG_TRACE_ID));
	query->since = qlog_past_time_argument(fcinfo->args[ARG_SINCE], PG_INT64_MIN);
	query->until = qlog_past_time_argument(fcinfo->args[ARG_UNTIL], PG_INT64_MAX);
}

static void
traces_add_hex(QlogRow *row, const uint8 *id, Size len)
{
	char		digits[2 * QC_ID_SIZE];

	hex_encode((const char *) id, len, digits);
	qlog_past_add_text(row, !qc_trace_id_empty(id, len), (QcStr) {(const uint8 *) digits, 2 * len});
}

/* Is this one of the newest events, or the end of such a delivery? Many events may share the time of the first. */
static bool
traces_is_within_batch(TracesCall *traces, const QcPastRow *event)
{
	bool		is_known;

	traces->has_begun |= event->at > traces->first.at || (event->kind == traces->first.kind && memcmp(event->id, traces->first.id, QC_ID_SIZE) == 0);
	if (!traces->has_begun || (event->at >= traces->until && !traces_is_answer(event)))
		return false;
	if (event->trace.lease == 0)
		return true;
	(void) hash_search(traces->leases, &event->trace.lease, traces_is_answer(event) ? HASH_FIND : HASH_ENTER, &is_known);
	return is_known || !traces_is_answer(event);
}

/* Emit one row of queue_traces. */
static void
traces_put_row(void *context, const QcPastRow *event)
{
	TracesCall *traces = context;
	const QlogPastQueue *queue = qlog_past_queue(&traces->call.scope, event->queue);
	const QcPastTrace *trace = &event->trace;
	QlogRow		row;

	if (!traces_is_within_batch(traces, event))
		return;
	row = qlog_past_begin_row(&traces->call);
	qlog_past_add_time(&row, event->at);
	qlog_row_add(&row, queue->name);
	qlog_row_add(&row, PointerGetDatum(event->id));
	qlog_row_add(&row, CStringGetTextDatum(qc_past_kind_name(event->kind)));
	qlog_past_add_text(&row, trace->lease != 0, event->group);
	qlog_past_add_text(&row, trace->position != 0, event->partition);
	qlog_row_add_if(&row, trace->position != 0, Int64GetDatum((int64) trace->position - 1));
	qlog_row_add_if(&row, trace->position != 0 && event->attempt != 0, Int32GetDatum((int32) event->attempt));
	qlog_row_add_if(&row, trace->lease != 0, Int64GetDatum((int64) trace->lease));
	qlog_row_add_if(&row, trace->role != InvalidOid, ObjectIdGetDatum(trace->role));
	qlog_past_add_text(&row, trace->application.len > 0, trace->application);
	qlog_past_add_text(&row, trace->client.len > 0 && qlog_acl_monitors(), trace->client);
	qlog_row_add(&row, Int32GetDatum((int32) trace->pid));
	traces_add_hex(&row, trace->context.trace_id, QC_ID_SIZE);
	traces_add_hex(&row, trace->context.span_id, QC_SPAN_ID_SIZE);
	qlog_past_add_text(&row, queue->shows_texts, event->cause != 0 ? qlog_dead_reason(event->cause) : event->text);
	qlog_past_end_row(&traces->call, &row);
}

/* Return the matching events of the queues whose traces the role may see. */
Datum
queue_traces(PG_FUNCTION_ARGS)
{
	HASHCTL		control = {.keysize = sizeof(uint64), .entrysize = sizeof(uint64), .hcxt = CurrentMemoryContext};
	TracesCall	traces = {.call = qlog_past_call(fcinfo, false)};
	QlogPastQuery query = {.kinds = PG_UINT32_MAX, .flags = QC_PAST_TRACED, .accepts = traces_counts, .context = &traces};
	QlogPastSnapshot snapshot;

	traces_arguments(fcinfo, &query);
	query.queue = traces.call.scope.only == NULL ? 0 : traces.call.scope.only->past_id;
	snapshot = qlog_past_snapshot();
	qlog_past_search(&snapshot, &query, traces_count);
	if (traces.counted == 0)
		return (Datum) 0;
	traces.leases = hash_create("qlog traced leases", 64, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	traces.until = query.until;
	query.since = traces.first.at;
	query.until = PG_INT64_MAX;
	query.limit = 0;
	query.accepts = traces_may_see;
	qlog_past_search(&snapshot, &query, traces_put_row);
	return (Datum) 0;
}

/* Return the job of a note. While the queue's log has the message, a search by its partition or dedup id finds the note too. */
static QlogEventJob
traces_job_of(const QlogQueue *queue, const uint8 *id)
{
	QlogEventJob job = {.position = QLOG_NO_PLACE, .id = id};
	List	   *copies = queue->options.value[QC_OPT_HISTORY] != 0 ? qlog_copies(queue->id, queue->log, id) : NIL;

	for (int i = 0; i < list_length(copies); i++)
	{
		const QlogCopy *copy = list_nth(copies, i);

		job.partition = copy->target != 0 ? copy->target : job.partition;
		job.dedup = copy->dedup ? qc_past_dedup_of_hash(copy->hash) : job.dedup;
	}
	list_free_deep(copies);
	return job;
}

/* Add a note to the history of a message. The id of an uncommitted queue may yet go to another. */
Datum
queue_trace(PG_FUNCTION_ARGS)
{
	QlogEvent	event = {.kind = QC_PAST_NOTE, .is_by_session = true};
	QlogEventJob job;
	QlogQueue	queue;
	const uint8 *id;

	qlog_enter("queue_trace()");
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	qlog_require(fcinfo, ARG_MESSAGE_ID, "message_id");
	qlog_require(fcinfo, ARG_NOTE, "note");
	qlog_queue_get(qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE)), QLOG_POP, &queue);
	id = PG_GETARG_UUID_P(ARG_MESSAGE_ID)->data;
	event.queue = qlog_recording(queue.id, queue.log, &queue.options);
	if (queue.own || qc_trace_id_empty(id, QC_ID_SIZE) || !(event.queue.has_history || qlog_trace_samples(event.queue.trace_every, id)))
		PG_RETURN_BOOL(false);
	job = traces_job_of(&queue, id);
	event.text = qlog_reason(PG_GETARG_DATUM(ARG_NOTE));
	if (qlog_capture_begin(&event))
		qlog_capture_job(&job);
	qlog_capture_publish();
	PG_RETURN_BOOL(true);
}

/* Return the one row of the view. */
Datum
qlog_stat_traces(PG_FUNCTION_ARGS)
{
	QlogBufferFigures figures;
	QcPastInventory *inventory;
	QlogRow		row = {0};
	uint64		bytes = 0;

	qlog_admin_check(fcinfo, ROLE_PG_MONITOR);
	qlog_enter_read();
	InitMaterializedSRF(fcinfo, 0);
	inventory = qlog_archive_inventory(&figures);
	for (uint32 i = 0; i < inventory->nfiles; i++)
		bytes += qc_past_file_size(&inventory->files[i]);
	qlog_row_add(&row, Int64GetDatum((int64) figures.rows));
	qlog_row_add(&row, Int64GetDatum((int64) figures.dropped));
	qlog_row_add(&row, Int64GetDatum((int64) (figures.head - figures.tail)));
	qlog_row_add(&row, Int64GetDatum(inventory->nfiles));
	qlog_row_add(&row, Int64GetDatum((int64) bytes));
	qlog_row_put(fcinfo, &row);
	return (Datum) 0;
}
