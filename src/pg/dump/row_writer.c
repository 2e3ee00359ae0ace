/*
 * row_writer.c
 *		Turning queues and messages into columns and JSON (row_writer.h).
 */
#include "pg/dump/row_writer.h"

#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/datetime.h"
#include "utils/json.h"

#include "pg/base/times.h"
#include "pg/catalog/definition.h"

#include "core/delivery/flight.h"

#define UUID_TEXT_SIZE	(2 * QC_ID_SIZE + 4)

/* A row before it is added, with room for the values that each message has. */
typedef struct Row
{
	QlogDumpRow values;
	char		ordinal[MAXINT8LEN + 1];
	char		id[UUID_TEXT_SIZE];
} Row;

/* The last time that a column has had. Messages often share theirs. */
typedef struct LastTime
{
	int64		unix_us;
	size_t		len;			/* 0 before the first one */
	char		text[MAXDATELEN + 1];
} LastTime;

static LastTime last_times[QLOG_DUMP_COLUMNS];

/* ---- columns ---- */

static void
row_set(Row *row, QlogDumpColumn column, const void *text, size_t len)
{
	row->values.texts[column] = text;

	row->values.lengths[column] = len;
}

static void
row_set_string(Row *row, QlogDumpColumn column, const char *string)
{
	row_set(row, column, string, strlen(string));
}

/* Begin a row in which all other columns are NULL. */
static void
row_begin(Row *row, const char *kind)
{
	memset(row->values.lengths, 0, sizeof(row->values.lengths));
	row_set_string(row, QLOG_DUMP_KIND, kind);
}

/* Set a column to a prefix and the hexadecimal digits of these bytes. */
static void
row_set_hex(Row *row, QlogDumpColumn column, const char *prefix, const uint8 *bytes, size_t len)
{
	size_t		at = strlen(prefix);
	char	   *hex = palloc(at + 2 * len + 1);

	strlcpy(hex, prefix, at + 1);
	row_set(row, column, hex, at + hex_encode((const char *) bytes, len, hex + at));
}

static void
row_set_id(Row *row, const uint8 *id)
{
	static const uint8 places[QC_ID_SIZE] = {0, 2, 4, 6, 9, 11, 14, 16, 19, 21, 24, 26, 28, 30, 32, 34};

	memset(row->id, '-', UUID_TEXT_SIZE);
	for (int i = 0; i < QC_ID_SIZE; i++)
	{
		row->id[places[i]] = "0123456789abcdef"[id[i] >> 4];
		row->id[places[i] + 1] = "0123456789abcdef"[id[i] & 15];
	}
	row_set(row, QLOG_DUMP_MESSAGE_ID, row->id, UUID_TEXT_SIZE);
}

/* Convert a time. A long time to live may end after the last timestamp, whose output would fail the dump. */
static Datum
row_time_datum(int64 unix_us)
{
	TimestampTz time = qlog_timestamptz(unix_us);

	return TimestampTzGetDatum(Max(MIN_TIMESTAMP, Min(time, END_TIMESTAMP - USECS_PER_DAY)));
}

/* Set a time in ISO's style and in UTC, whatever the session's settings are. */
static void
row_set_time(Row *row, QlogDumpColumn column, int64 unix_us)
{
	LastTime   *last = &last_times[column];
	struct pg_tm parts;
	fsec_t		fraction;

	if (last->len == 0 || last->unix_us != unix_us)
	{
		if (timestamp2tm(DatumGetTimestampTz(row_time_datum(unix_us)), NULL, &parts, &fraction, NULL, NULL) != 0)
			elog(ERROR, "the time of a message is out of range");
		parts.tm_isdst = 0;
		EncodeDateTime(&parts, fraction, /* print_tz */ true, 0, NULL, USE_ISO_DATES, last->text);
		last->unix_us = unix_us;
		last->len = strlen(last->text);
	}
	row_set(row, column, last->text, last->len);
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
row_set_object(Row *row, QlogDumpColumn column, StringInfo json)
{
	appendStringInfoChar(json, '}');
	row_set(row, column, json->data, json->len);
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
	Row			row;

	row_put_count(details, "version", QLOG_DUMP_VERSION);
	row_put_string(details, "dump_id", dump_id);
	row_begin(&row, "begin");
	row_set_object(&row, QLOG_DUMP_DETAILS, details);
	qlog_batch_add(rows, &row.values);
}

void
qlog_write_end_row(QlogDumpRows *rows, int64 nmessages)
{
	StringInfo	details = row_open_object();
	Row			row;

	row_put_count(details, "messages", nmessages);
	row_begin(&row, "end");
	row_set_object(&row, QLOG_DUMP_DETAILS, details);
	qlog_batch_add(rows, &row.values);
}

void
qlog_write_queue_row(QlogDumpRows *rows, QlogName name, const QlogQueue *queue, List *groups, List *definitions, uint64 last_number)
{
	StringInfo	details = row_open_object();
	List	   *calls = qlog_definition(queue, groups, definitions);
	Row			row;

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
	row_set(&row, QLOG_DUMP_QUEUE, name.text, name.len);
	row_set_object(&row, QLOG_DUMP_DETAILS, details);
	qlog_batch_add(rows, &row.values);
}

/* ---- messages ---- */

/* Set the details of a message, which few messages have. `arrived_at` is 0 if a restore needs none. */
static void
row_set_history(Row *row, const QcMessage *frame, int64 arrived_at)
{
	StringInfo	details;

	if (qc_message_attempts(frame, 0) == 0 && !qc_message_has_group(frame) && arrived_at == 0)
		return;
	details = row_open_object();
	row_put_count(details, "earlier_attempts", qc_message_attempts(frame, 0));
	row_put_time(details, "arrived_at", arrived_at);
	if (qc_message_has_group(frame))
		row_put_string(details, "only_group", pnstrdup((const char *) frame->group, frame->group_len));
	row_set_object(row, QLOG_DUMP_DETAILS, details);
}

/* Begin the row of a message with the columns that do not depend on its state. */
static void
row_begin_message(Row *row, const QlogDumpMessage *message, const char *state, int64 pushed_at, int64 arrived_at)
{
	const QcMessage *frame = &message->frame;

	row_begin(row, "message");
	row_set(row, QLOG_DUMP_QUEUE, message->queue.text, message->queue.len);
	row_set(row, QLOG_DUMP_ORDINAL, row->ordinal, pg_lltoa(message->ordinal, row->ordinal));
	row_set_id(row, frame->id);
	row_set_string(row, QLOG_DUMP_STATE, state);
	row_set_time(row, QLOG_DUMP_PUSHED_AT, pushed_at);
	if (message->partition.len > 0)
		row_set(row, QLOG_DUMP_PARTITION, message->partition.text, message->partition.len);
	if (frame->flags & QC_FRAME_EXPIRES)
		row_set_time(row, QLOG_DUMP_EXPIRES_AT, frame->expires_at);
	if (frame->dedup_len > 0)
		row_set_hex(row, QLOG_DUMP_DEDUP_ID, "", frame->dedup_id, frame->dedup_len);
	if (frame->flags & QC_FRAME_HEADERS)
		row_set(row, QLOG_DUMP_HEADERS, frame->headers, frame->headers_len);

	/* The dead letter of a message that could not be read has neither kind of payload. */
	if (frame->flags & QC_FRAME_BINARY)
		row_set_hex(row, QLOG_DUMP_PAYLOAD_BYTES, "\\x", frame->data, frame->data_len);
	else if (frame->data_len > 0)
		row_set(row, QLOG_DUMP_PAYLOAD, frame->data, frame->data_len);
	row_set_history(row, frame, arrived_at);
}

/* Name the state of a message that a group has been given, and has not finished. */
static const char *
row_state_of_flight(const QcFlight *flight)
{
	if (flight->state == QC_FLIGHT_LEASED)
		return "leased";
	if (flight->state == QC_FLIGHT_EXHAUSTED)
		return "exhausted";
	if (qc_flight_is_paused(flight))
		return "paused";
	if (qc_flight_retries(flight))
		return "retry";
	return flight->due > 0 ? "postponed" : "ready";
}

/* Append the fields of a flight. A delivery that is still running does not count as an attempt. */
static void
row_put_flight(StringInfo json, const QlogDumpDelivery *delivery)
{
	const QcFlight *flight = &delivery->flight;
	int64		hidden_until = delivery->hidden_until;
	bool		is_leased = flight->state == QC_FLIGHT_LEASED && hidden_until == 0;
	const char *failure = qlog_dump_failure_word(qc_cause_without_count(flight->cause));

	row_put_string(json, "state", hidden_until != 0 ? "retry" : row_state_of_flight(flight));
	row_put_count(json, "attempts", is_leased && flight->attempt > 0 ? flight->attempt - 1 : flight->attempt);
	row_put_time(json, "due_at", hidden_until != 0 ? hidden_until : is_leased || qc_flight_is_paused(flight) ? 0 : flight->due);
	if (failure != NULL)
		row_put_string(json, "failure", failure);
	if (delivery->reason.len > 0)
		row_put_string(json, "reason", pnstrdup((const char *) delivery->reason.bytes, delivery->reason.len));
	if (qc_cause_expiries(flight->cause) > 1)
		row_put_count(json, "expired_leases", qc_cause_expiries(flight->cause));
	row_put_count(json, "holds_key", qc_flight_holds_as_refused(flight));
	row_put_count(json, "spared_failures", flight->spared);
	row_put_count(json, "max_batch", flight->alone == 0 ? 0 : qc_flight_batch_max(flight));
}

void
qlog_write_ready_row(QlogDumpRows *rows, const QlogDumpMessage *message, const QlogDumpDelivery *deliveries, int n)
{
	StringInfo	groups = n > 0 ? row_open_object() : NULL;
	int64		pushed_at = qc_message_pushed_at(&message->frame, message->created_at);
	int64		arrived_at = qc_message_arrived_at(&message->frame, message->created_at);
	Row			row;

	row_begin_message(&row, message, "ready", pushed_at, arrived_at == pushed_at ? 0 : arrived_at);
	for (int i = 0; i < n; i++)
	{
		row_put_key(groups, pnstrdup(deliveries[i].group.text, deliveries[i].group.len), "{");
		if (deliveries[i].is_done)
			row_put_string(groups, "state", "done");
		else
			row_put_flight(groups, &deliveries[i]);
		appendStringInfoChar(groups, '}');
	}
	if (groups != NULL)
		row_set_object(&row, QLOG_DUMP_GROUPS, groups);
	qlog_batch_add(rows, &row.values);
}

void
qlog_write_delayed_row(QlogDumpRows *rows, const QlogDumpMessage *message, int64 due)
{
	Row			row;

	row_begin_message(&row, message, "delayed", qc_message_pushed_at(&message->frame, message->created_at), 0);
	row_set_time(&row, QLOG_DUMP_DELIVER_AT, due);
	qlog_batch_add(rows, &row.values);
}

void
qlog_write_dead_row(QlogDumpRows *rows, const QlogDumpMessage *message, QlogName group)
{
	const QcMessage *frame = &message->frame;
	StringInfo	groups = row_open_object();
	int64		died_at = qc_message_arrived_at(frame, message->created_at);

	/*
	 * The record has the time of the death, so only the id tells that of the push, if there is
	 * one.
	 */
	int64		pushed_at = qc_message_pushed_at(frame, frame->cause == QC_DEAD_UNREADABLE ? died_at : qc_id_time(frame->id));
	Row			row;

	row_put_key(groups, pnstrdup(group.text, group.len), "{");
	row_put_string(groups, "state", "dead");
	row_put_count(groups, "attempts", frame->deliveries);
	if (qlog_dump_failure_word(frame->cause) != NULL)
		row_put_string(groups, "failure", qlog_dump_failure_word(frame->cause));
	if (frame->flags & QC_FRAME_DEAD)
		row_put_string(groups, "reason", pnstrdup((const char *) frame->reason, frame->reason_len));
	row_put_count(groups, "position", frame->origin);
	appendStringInfoChar(groups, '}');
	row_begin_message(&row, message, "dead", pushed_at, died_at);
	row_set_object(&row, QLOG_DUMP_GROUPS, groups);
	qlog_batch_add(rows, &row.values);
}

/* The clock decides which ranges are still known as undone, so two passes may differ in these rows. */
void
qlog_write_dedup_row(QlogDumpRows *rows, const QlogDumpMessage *message)
{
	const QcMessage *frame = &message->frame;
	Row			row;

	row_begin(&row, "dedup_id");
	row_set(&row, QLOG_DUMP_QUEUE, message->queue.text, message->queue.len);
	row_set_id(&row, frame->id);
	row_set(&row, QLOG_DUMP_PARTITION, message->partition.text, message->partition.len);
	row_set_hex(&row, QLOG_DUMP_DEDUP_ID, "", frame->dedup_id, frame->dedup_len);

	/* No restore reads these, but the filter needs them (batch.h). */
	row_set_string(&row, QLOG_DUMP_ORDINAL, "0");
	row_set_string(&row, QLOG_DUMP_STATE, "done");
	row_set_time(&row, QLOG_DUMP_PUSHED_AT, qc_message_pushed_at(frame, message->created_at));
	qlog_batch_add_uncounted(rows, &row.values);
}
