/*
 * row_writer.c
 *		Turning queues and messages into columns and JSON (row_writer.h).
 */
#include "pg/dump_messages/row_writer.h"

#include "access/htup_details.h"
#include "catalog/pg_type.h"
#include "utils/json.h"

#include "pg/base/row.h"
#include "pg/catalog/definition.h"

#include "core/delivery/flight.h"

/* ---- columns ---- */

static void
row_set(QlogRow *row, QlogDumpColumn column, Datum value)
{
	row->values[column] = value;
	row->nulls[column] = false;
}

/* Begin a row in which all other columns are NULL. */
static void
row_begin(QlogRow *row, const char *kind)
{
	memset(row->nulls, true, sizeof(row->nulls));
	row_set(row, QLOG_DUMP_KIND, CStringGetTextDatum(kind));
}

static void
row_append(QlogDumpRows *rows, QlogRow *row)
{
	rows->tuples = lappend(rows->tuples, heap_form_tuple(rows->columns, row->values, row->nulls));
}

/* Convert a time. A long time to live may end after the last timestamp, whose output would fail the dump. */
static Datum
row_time_datum(int64 unix_us)
{
	TimestampTz time = qlog_timestamptz(unix_us);

	return TimestampTzGetDatum(Max(MIN_TIMESTAMP, Min(time, END_TIMESTAMP - USECS_PER_DAY)));
}

/* ---- JSON objects ---- */

static StringInfo
row_open_object(void)
{
	StringInfo	json = makeStringInfo();

	appendStringInfoChar(json, '{');
	return json;
}

/* Close the object, and put it into a column. */
static void
row_set_object(QlogRow *row, QlogDumpColumn column, StringInfo json)
{
	appendStringInfoChar(json, '}');
	row_set(row, column, qlog_text_datum(json->data, json->len));
}

/* Append a comma, unless an object or an array has just begun. */
static void
row_put_comma(StringInfo json)
{
	char		last = json->data[json->len - 1];

	if (last != '{' && last != '[')
		appendStringInfoString(json, ", ");
}

static void
row_put_element(StringInfo json, const char *string)
{
	row_put_comma(json);
	escape_json(json, string);
}

/* Append a key, and text that is its value or the beginning of that. */
static void
row_put_key(StringInfo json, const char *key, const char *value)
{
	row_put_element(json, key);
	appendStringInfoString(json, ": ");
	appendStringInfoString(json, value);
}

static void
row_put_string(StringInfo json, const char *key, const char *string)
{
	row_put_key(json, key, "");
	escape_json(json, string);
}

/* Append a number, unless it has the default of 0. */
static void
row_put_count(StringInfo json, const char *key, uint64 count)
{
	if (count != 0)
		row_put_key(json, key, psprintf(UINT64_FORMAT, count));
}

/* Append a time, unless it is 0. */
static void
row_put_time(StringInfo json, const char *key, int64 unix_us)
{
	const int	utc = 0;

	if (unix_us > 0)
		row_put_string(json, key, JsonEncodeDateTime(NULL, row_time_datum(unix_us), TIMESTAMPTZOID, &utc));
}

/* ---- the rows without a message ---- */

void
qlog_write_begin_row(QlogDumpRows *rows, const char *dump_id)
{
	StringInfo	details = row_open_object();
	QlogRow		row;

	row_put_count(details, "version", QLOG_DUMP_VERSION);
	row_put_string(details, "dump_id", dump_id);
	row_begin(&row, "begin");
	row_set_object(&row, QLOG_DUMP_DETAILS, details);
	row_append(rows, &row);
}

void
qlog_write_end_row(QlogDumpRows *rows, int64 nmessages)
{
	StringInfo	details = row_open_object();
	QlogRow		row;

	row_put_count(details, "messages", nmessages);
	row_begin(&row, "end");
	row_set_object(&row, QLOG_DUMP_DETAILS, details);
	row_append(rows, &row);
}

void
qlog_write_queue_row(QlogDumpRows *rows, QlogName name, const QlogQueue *queue, List *groups, uint64 last_number)
{
	StringInfo	details = row_open_object();
	List	   *calls = qlog_definition(queue, groups);
	QlogRow		row;

	row_put_key(details, "calls", "[");
	for (int i = 0; i < list_length(calls); i++)
	{
		const QlogCall *call = list_nth(calls, i);

		row_put_comma(details);
		appendStringInfoChar(details, '[');
		row_put_element(details, call->function);
		row_put_element(details, call->first);
		row_put_element(details, call->second == NULL ? "" : call->second);
		appendStringInfoChar(details, ']');
	}
	appendStringInfoChar(details, ']');
	row_put_count(details, "last_number", last_number);
	row_put_time(details, "dedup_since", queue->options.value[QC_OPT_DEDUP_SINCE]);
	row_begin(&row, "queue");
	row_set(&row, QLOG_DUMP_QUEUE, qlog_text_datum(name.text, name.len));
	row_set_object(&row, QLOG_DUMP_DETAILS, details);
	row_append(rows, &row);
}

void
qlog_write_gap_row(QlogDumpRows *rows, const char *queue, const char *cause, const char *detail)
{
	StringInfo	details = row_open_object();
	QlogRow		row;

	row_put_string(details, "cause", cause);
	row_put_string(details, "detail", detail);
	row_begin(&row, "gap");
	if (queue != NULL)
		row_set(&row, QLOG_DUMP_QUEUE, CStringGetTextDatum(queue));
	row_set_object(&row, QLOG_DUMP_DETAILS, details);
	row_append(rows, &row);
}

/* ---- messages ---- */

/* Set the details of a message, which few messages have. */
static void
row_set_history(QlogRow *row, const QcMessage *frame)
{
	StringInfo	details;

	if (qc_message_attempts(frame, 0) == 0 && !qc_message_has_group(frame))
		return;
	details = row_open_object();
	row_put_count(details, "earlier_attempts", qc_message_attempts(frame, 0));
	if (qc_message_has_group(frame))
		row_put_string(details, "only_group", pnstrdup((const char *) frame->group, frame->group_len));
	row_set_object(row, QLOG_DUMP_DETAILS, details);
}

/* Begin the row of a message with the columns that do not depend on its state. */
static void
row_begin_message(QlogRow *row, const QlogDumpMessage *message, const char *state)
{
	const QcMessage *frame = &message->frame;

	row_begin(row, "message");
	row_set(row, QLOG_DUMP_QUEUE, qlog_text_datum(message->queue.text, message->queue.len));
	row_set(row, QLOG_DUMP_ORDINAL, Int64GetDatum(message->ordinal));
	row_set(row, QLOG_DUMP_MESSAGE_ID, PointerGetDatum(frame->id));
	row_set(row, QLOG_DUMP_STATE, CStringGetTextDatum(state));
	row_set(row, QLOG_DUMP_PUSHED_AT, row_time_datum(qc_message_pushed_at(frame, message->created_at)));
	if (message->partition.len > 0)
		row_set(row, QLOG_DUMP_PARTITION, qlog_text_datum(message->partition.text, message->partition.len));
	if (frame->flags & QC_FRAME_EXPIRES)
		row_set(row, QLOG_DUMP_EXPIRES_AT, row_time_datum(frame->expires_at));
	if (frame->dedup_len > 0)
		row_set(row, QLOG_DUMP_DEDUP_ID, qlog_text_datum(frame->dedup_id, frame->dedup_len));
	if (frame->flags & QC_FRAME_HEADERS)
		row_set(row, QLOG_DUMP_HEADERS, qlog_text_datum(frame->headers, frame->headers_len));

	/* The dead letter of a message that could not be read has neither kind of payload. */
	if (frame->flags & QC_FRAME_BINARY)
		row_set(row, QLOG_DUMP_PAYLOAD_BYTES, qlog_text_datum(frame->data, frame->data_len));
	else if (frame->data_len > 0)
		row_set(row, QLOG_DUMP_PAYLOAD, qlog_text_datum(frame->data, frame->data_len));
	row_set_history(row, frame);
}

/* Name the state of a message that a group has been given, and has not finished. */
static const char *
row_state_of_flight(const QcFlight *flight)
{
	if (flight->state == QC_FLIGHT_LEASED)
		return "leased";
	if (flight->state == QC_FLIGHT_EXHAUSTED)
		return "exhausted";
	if (qc_flight_retries(flight))
		return "retry";
	return flight->due > 0 ? "postponed" : "ready";
}

/* Append the fields of a flight. A delivery that is still running does not count as an attempt. */
static void
row_put_flight(StringInfo json, const QcFlight *flight)
{
	bool		is_leased = flight->state == QC_FLIGHT_LEASED;

	row_put_string(json, "state", row_state_of_flight(flight));
	row_put_count(json, "attempts", is_leased && flight->attempt > 0 ? flight->attempt - 1 : flight->attempt);
	row_put_time(json, "due_at", is_leased ? 0 : flight->due);
	if (qlog_dump_failure_word(flight->cause) != NULL)
		row_put_string(json, "failure", qlog_dump_failure_word(flight->cause));
	row_put_count(json, "spared_failures", flight->spared);
	row_put_count(json, "max_batch", flight->alone == 0 ? 0 : qc_flight_batch_max(flight));
}

void
qlog_write_ready_row(QlogDumpRows *rows, const QlogDumpMessage *message, const QlogDumpDelivery *deliveries, int n)
{
	StringInfo	groups = n > 0 ? row_open_object() : NULL;
	QlogRow		row;

	row_begin_message(&row, message, "ready");
	for (int i = 0; i < n; i++)
	{
		row_put_key(groups, pnstrdup(deliveries[i].group.text, deliveries[i].group.len), "{");
		if (deliveries[i].flight == NULL)
			row_put_string(groups, "state", "done");
		else
			row_put_flight(groups, deliveries[i].flight);
		appendStringInfoChar(groups, '}');
	}
	if (groups != NULL)
		row_set_object(&row, QLOG_DUMP_GROUPS, groups);
	row_append(rows, &row);
}

void
qlog_write_delayed_row(QlogDumpRows *rows, const QlogDumpMessage *message, int64 due)
{
	QlogRow		row;

	row_begin_message(&row, message, "delayed");
	row_set(&row, QLOG_DUMP_DELIVER_AT, row_time_datum(due));
	row_append(rows, &row);
}

void
qlog_write_dead_row(QlogDumpRows *rows, const QlogDumpMessage *message, QlogName group)
{
	const QcMessage *frame = &message->frame;
	StringInfo	groups = row_open_object();
	QlogRow		row;

	row_put_key(groups, pnstrdup(group.text, group.len), "{");
	row_put_string(groups, "state", "dead");
	row_put_count(groups, "attempts", frame->deliveries);
	if (qlog_dump_failure_word(frame->cause) != NULL)
		row_put_string(groups, "failure", qlog_dump_failure_word(frame->cause));
	if (frame->flags & QC_FRAME_DEAD)
		row_put_string(groups, "reason", pnstrdup((const char *) frame->reason, frame->reason_len));
	row_put_count(groups, "position", frame->origin);
	appendStringInfoChar(groups, '}');
	row_begin_message(&row, message, "dead");
	row_set_object(&row, QLOG_DUMP_GROUPS, groups);
	row_append(rows, &row);
}
