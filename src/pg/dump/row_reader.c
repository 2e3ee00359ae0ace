/*
 * row_reader.c
 *		From the row of a message to its frame and the states of its groups (row_reader.h).
 */
#include "pg/dump/row_reader.h"

#include "port/pg_bitutils.h"
#include "utils/builtins.h"

#include "pg/base/times.h"
#include "pg/dump/fields.h"
#include "pg/answer/dead_letter.h"
#include "pg/push/message.h"
#include "pg/replace/copy_batch.h"

#include "core/delivery/conflict.h"
#include "core/delivery/flight.h"
#include "core/format/number.h"
#include "core/state/reason.h"

#define ATTEMPTS_MAX	(PG_INT32_MAX - 1)	/* so that a further attempt can be counted */
#define FLIGHT_DUE_MAX	(PG_INT64_MAX / 2)	/* so that a timer can be set for it */

/* ---- columns ---- */

/* Return the bytes of a column, which must not be NULL. */
static const uint8 *
reader_bytes(const TupleTableSlot *row, QlogDumpColumn column, uint32 *len)
{
	const struct varlena *value = PG_DETOAST_DATUM_PACKED(row->tts_values[column]);

	*len = VARSIZE_ANY_EXHDR(value);
	return (const uint8 *) VARDATA_ANY(value);
}

bool
qlog_row_has_word(const TupleTableSlot *row, QlogDumpColumn column, const char *word)
{
	uint32		len;
	const uint8 *bytes;

	if (row->tts_isnull[column])
		return false;
	bytes = reader_bytes(row, column, &len);
	return len == strlen(word) && memcmp(bytes, word, len) == 0;
}

/* Return a column that the message must have. */
static Datum
reader_require(const TupleTableSlot *row, QlogDumpColumn column)
{
	if (row->tts_isnull[column])
		qlog_restoring_refuse(psprintf("A message lacks its \"%s\".", NameStr(TupleDescAttr(row->tts_tupleDescriptor, column)->attname)));
	return row->tts_values[column];
}

/* Convert a timestamptz to microseconds since the Unix epoch. */
static int64
reader_time(Datum time)
{
	if (TIMESTAMP_NOT_FINITE(DatumGetTimestampTz(time)))
		qlog_restoring_refuse("The times of a message must be finite.");
	return qlog_unix_us(DatumGetTimestampTz(time));
}

/* The same for a due time or an expiry, for which 0 would mean that there is none. */
static int64
reader_deadline(Datum time)
{
	int64		unix_us = reader_time(time);

	return Max(unix_us, 1);
}

/* ---- the groups ---- */

/* Return the index of a group among those that the queue's messages have named. */
static uint8
reader_index_group(QlogRestoredQueue *queue, const char *name)
{
	int			n = list_length(queue->named_groups);
	MemoryContext caller;

	for (int i = 0; i < n; i++)
	{
		if (strcmp(strVal(list_nth(queue->named_groups, i)), name) == 0)
			return (uint8) i;
	}
	if (n == QC_GROUPS_MAX)
		qlog_restoring_refuse(psprintf("The messages of queue \"%s\" name too many consumer groups.", queue->string));
	caller = MemoryContextSwitchTo(qlog_restoring->memory);
	queue->named_groups = lappend(queue->named_groups, makeString(pstrdup(name)));
	MemoryContextSwitchTo(caller);
	return (uint8) n;
}

/* Return the cause of a group's last failure (QC_DEAD_*), or 0. */
static uint8
reader_failure(JsonbContainer *fields)
{
	const char *word = qlog_field_string(fields, "failure");
	uint8		cause = word == NULL ? 0 : qlog_dump_failure_of(word);

	if (word != NULL && cause == 0)
		qlog_restoring_refuse(psprintf("The failure \"%s\" is unknown.", word));
	return cause;
}

/* Read the fields of a group that has been given the message, and gets it again. */
static void
reader_flight(JsonbContainer *fields, const char *state, QlogSpooledDelivery *delivery)
{
	QcInheritCursorItem *flight = &delivery->flight;
	const char *reason = qlog_field_string(fields, "reason");
	int64		due_at = qlog_field_time(fields, "due_at");
	uint32		max_batch = (uint32) qlog_field_count(fields, "max_batch", 1 << (QC_ALONE_MAX - 1));
	bool		is_postponed = strcmp(state, "postponed") == 0;
	bool		is_paused = strcmp(state, "paused") == 0;
	bool		holds_key = qlog_field_count(fields, "holds_key", 1) != 0;
	bool		is_exhausted = strcmp(state, "exhausted") == 0;
	bool		may_wait = is_postponed || strcmp(state, "retry") == 0 || is_exhausted;
	uint32		expiries = (uint32) qlog_field_count(fields, "expired_leases", QC_EXPIRIES_MAX);
	uint8		cause = reader_failure(fields);

	if (!may_wait && !is_paused && strcmp(state, "ready") != 0 && strcmp(state, "leased") != 0)
		qlog_restoring_refuse(psprintf("A ready message cannot have the state \"%s\" in a group.", state));
	if (due_at != 0 && !may_wait)
		qlog_restoring_refuse("Only a retry or a postponed message has the field \"due_at\".");
	flight->due = is_paused ? QC_STORED_NEVER : Min(due_at, FLIGHT_DUE_MAX);
	flight->attempt = (uint32) qlog_field_count(fields, "attempts", ATTEMPTS_MAX);
	if (expiries > 0 && cause != QC_DEAD_EXPIRED)
		qlog_restoring_refuse("Only a message whose lease has expired has the field \"expired_leases\".");
	flight->cause = (expiries > 0 ? qc_cause_of_expiries(expiries) : cause) | (is_postponed ? QC_CAUSE_POSTPONED : 0);
	if (holds_key && flight->cause != QC_DEAD_REFUSED)
		qlog_restoring_refuse("Only a refused retry has the field \"holds_key\".");
	flight->cause |= (holds_key ? QC_CAUSE_HOLDS_KEY : 0) | (is_exhausted ? QC_CAUSE_EXHAUSTED : 0);
	if (reason != NULL && !qc_cause_has_reason(cause))
		qlog_restoring_refuse("Only a dead letter or a message that was given back has the field \"reason\".");
	if (reason != NULL)
		delivery->reason = qlog_reason(CStringGetTextDatum(reason));
	flight->spared = (uint8) qlog_field_count(fields, "spared_failures", QC_SPARED_CHARGED);
	flight->alone = max_batch == 0 ? 0 : (uint8) (pg_leftmost_one_pos32(max_batch) + 1);
}

/* Make the message's frame that of a dead letter, from the fields of its group. */
static void
reader_letter(JsonbContainer *fields, const char *state, QlogSpooled *message)
{
	QcMessage  *frame = &message->frame;
	const char *given = qlog_field_string(fields, "reason");
	QcStr		reason;

	if (strcmp(state, "dead") != 0)
		qlog_restoring_refuse(psprintf("A dead letter cannot have the state \"%s\" in its group.", state));
	frame->flags |= QC_FRAME_DEAD | QC_FRAME_ROUTE;
	frame->partition = (const uint8 *) message->partition.text;
	frame->partition_len = message->partition.len;
	frame->origin = qlog_field_count(fields, "position", PG_INT64_MAX);
	frame->deliveries = (uint32) qlog_field_count(fields, "attempts", PG_INT32_MAX);
	frame->cause = reader_failure(fields);
	reason = given != NULL ? qlog_reason(CStringGetTextDatum(given)) : qlog_dead_reason(frame->cause);
	frame->reason = reason.bytes;
	frame->reason_len = reason.len;
}

/* Add the delivery to the group with this index. */
static void
reader_delivery(uint8 group, const JsonbValue *value, QlogSpooled *message)
{
	bool		is_object = value->type == jbvBinary && JsonContainerIsObject(value->val.binary.data);
	JsonbContainer *fields = is_object ? value->val.binary.data : NULL;
	const char *state = qlog_field_string(fields, "state");
	QlogSpooledDelivery *delivery = &message->deliveries[message->ndeliveries++];

	if (state == NULL)
		qlog_restoring_refuse("Each value in \"groups\" must be an object with the field \"state\".");
	memset(delivery, 0, sizeof(*delivery));
	delivery->group = group;
	delivery->is_done = strcmp(state, "done") == 0;
	if (message->state == QLOG_SPOOLED_DEAD)
		reader_letter(fields, state, message);
	else if (!delivery->is_done)
		reader_flight(fields, state, delivery);
}

/* Read the column "groups". The keys of a jsonb differ, so the limit of the groups is that of the deliveries too. */
static void
reader_groups(const TupleTableSlot *row, QlogRestoredQueue *queue, QlogSpooled *message)
{
	JsonbContainer *groups = qlog_fields_of(row, QLOG_DUMP_GROUPS);
	uint32		n = groups == NULL ? 0 : JsonContainerSize(groups);
	JsonbIterator *iterator;
	JsonbValue	value;

	if (message->state == QLOG_SPOOLED_DEAD && n != 1)
		qlog_restoring_refuse("A dead letter must name exactly one group.");
	if (message->state == QLOG_SPOOLED_DELAYED && n != 0)
		qlog_restoring_refuse("A delayed message cannot have a state in a group.");
	message->ndeliveries = 0;
	if (n == 0)
		return;
	iterator = JsonbIteratorInit(groups);
	(void) JsonbIteratorNext(&iterator, &value, /* skipNested */ true);
	while (JsonbIteratorNext(&iterator, &value, true) == WJB_KEY)
	{
		uint8		group = reader_index_group(queue, pnstrdup(value.val.string.val, value.val.string.len));

		(void) JsonbIteratorNext(&iterator, &value, true);
		reader_delivery(group, &value, message);
	}
}

/* ---- the frame ---- */

/* Read the id and the payload. A payload that was masked with NULL becomes JSON's null. */
static void
reader_content(const TupleTableSlot *row, QcMessage *frame)
{
	static const uint8 no_id[QC_ID_SIZE] = {0};
	bool		has_json = !row->tts_isnull[QLOG_DUMP_PAYLOAD];
	bool		has_bytes = !row->tts_isnull[QLOG_DUMP_PAYLOAD_BYTES];

	memcpy(frame->id, DatumGetPointer(reader_require(row, QLOG_DUMP_MESSAGE_ID)), QC_ID_SIZE);

	/* The dead letter of a message that could not be read has neither an id nor a payload. */
	if (frame->cause == QC_DEAD_UNREADABLE && memcmp(frame->id, no_id, QC_ID_SIZE) == 0)
		return;
	if (!qc_id_is_numbered(frame->id) && frame->id[6] >> 4 != 7)
		qlog_restoring_refuse("The id of a message must be a UUID of version 7, or come from a numbered queue.");
	if (has_json && has_bytes)
		qlog_restoring_refuse("A message cannot have both \"payload\" and \"payload_bytes\".");
	if (has_json || has_bytes)
		frame->data = reader_bytes(row, has_json ? QLOG_DUMP_PAYLOAD : QLOG_DUMP_PAYLOAD_BYTES, &frame->data_len);
	else
	{
		frame->data = (const uint8 *) "null";
		frame->data_len = strlen("null");
	}
	if (has_bytes)
		frame->flags |= QC_FRAME_BINARY;
}

/* Read the headers, the dedup id and the time to live. A dedup id that was masked with '' counts as none. */
static void
reader_optional_columns(const TupleTableSlot *row, QcMessage *frame)
{
	if (!row->tts_isnull[QLOG_DUMP_HEADERS])
	{
		frame->flags |= QC_FRAME_HEADERS;
		frame->headers = reader_bytes(row, QLOG_DUMP_HEADERS, &frame->headers_len);
	}
	if (!row->tts_isnull[QLOG_DUMP_DEDUP_ID] && !qlog_row_has_word(row, QLOG_DUMP_DEDUP_ID, ""))
	{
		QlogPayload payload = {0};

		qlog_payload_dedup(&payload, row->tts_values[QLOG_DUMP_DEDUP_ID]);
		frame->dedup_id = (const uint8 *) payload.dedup_id;
		frame->dedup_len = payload.dedup_len;
	}
	if (!row->tts_isnull[QLOG_DUMP_EXPIRES_AT] && (frame->flags & QC_FRAME_DEAD) == 0)
	{
		frame->flags |= QC_FRAME_EXPIRES;
		frame->expires_at = reader_deadline(row->tts_values[QLOG_DUMP_EXPIRES_AT]);
	}
}

/* Read the column "details". */
static void
reader_details(JsonbContainer *details, QcMessage *frame)
{
	const char *only_group = qlog_field_string(details, "only_group");

	frame->attempts = (uint32) qlog_field_count(details, "earlier_attempts", PG_INT32_MAX);
	if (only_group == NULL)
		return;
	if (frame->flags & QC_FRAME_DEAD)
		qlog_restoring_refuse("A dead letter cannot have the field \"only_group\".");
	frame->flags |= QC_FRAME_ROUTE;
	frame->group = (const uint8 *) only_group;
	frame->group_len = qlog_partition_name(CStringGetTextDatum(only_group)).len;
}

static QlogSpooledState
reader_state(const TupleTableSlot *row)
{
	if (qlog_row_has_word(row, QLOG_DUMP_STATE, "ready"))
		return QLOG_SPOOLED_READY;
	if (qlog_row_has_word(row, QLOG_DUMP_STATE, "delayed"))
		return QLOG_SPOOLED_DELAYED;
	if (!qlog_row_has_word(row, QLOG_DUMP_STATE, "dead"))
		qlog_restoring_refuse("The state of a message must be \"ready\", \"delayed\" or \"dead\".");
	return QLOG_SPOOLED_DEAD;
}

static QlogName
reader_partition(const TupleTableSlot *row)
{
	return row->tts_isnull[QLOG_DUMP_PARTITION] ? (QlogName) {"", 0} : qlog_partition_name(row->tts_values[QLOG_DUMP_PARTITION]);
}

void
qlog_read_dedup_row(const TupleTableSlot *row, QlogSpooled *message)
{
	message->partition = reader_partition(row);
	message->frame = (QcMessage) {0};
	reader_content(row, &message->frame);
	reader_optional_columns(row, &message->frame);
}

void
qlog_read_message_row(const TupleTableSlot *row, QlogRestoredQueue *queue, QlogSpooled *message)
{
	JsonbContainer *details = qlog_fields_of(row, QLOG_DUMP_DETAILS);
	int64		arrived_at = qlog_field_time(details, "arrived_at");

	message->queue = queue->index;
	message->state = reader_state(row);
	message->ordinal = DatumGetInt64(reader_require(row, QLOG_DUMP_ORDINAL));
	if (message->ordinal < 1)
		qlog_restoring_refuse("The ordinal of a message must be positive.");
	message->due = 0;
	if (message->state == QLOG_SPOOLED_DELAYED)
		message->due = reader_deadline(reader_require(row, QLOG_DUMP_DELIVER_AT));
	else if (!row->tts_isnull[QLOG_DUMP_DELIVER_AT])
		qlog_restoring_refuse("Only a delayed message has a \"deliver_at\".");
	message->partition = reader_partition(row);
	message->frame = (QcMessage) {.flags = QC_FRAME_IMPORTED, .pushed_at = reader_time(reader_require(row, QLOG_DUMP_PUSHED_AT))};

	/* The groups come first, because they make the frame that of a dead letter. */
	reader_groups(row, queue, message);
	reader_content(row, &message->frame);
	reader_optional_columns(row, &message->frame);
	reader_details(details, &message->frame);
	if (arrived_at != 0 && message->state == QLOG_SPOOLED_DELAYED)
		qlog_restoring_refuse("A delayed message cannot have the field \"arrived_at\".");

	/*
	 * Most messages enter their partition with their push. A dead letter of an older dump dies
	 * now.
	 */
	if (arrived_at == 0 && message->state == QLOG_SPOOLED_READY)
		arrived_at = message->frame.pushed_at;
	qlog_copy_keep_times(&message->frame, message->frame.pushed_at, arrived_at);
}
