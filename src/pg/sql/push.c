/*
 * push.c
 *		queue_push for the four payload types. The message is staged until COMMIT.
 *
 * This is a hot path. The only catalog lookup is for role membership, the payload is copied once
 * into its frame, and JSON is checked without building a value.
 */
#include "pg/sql/push.h"

#include "catalog/pg_type.h"
#include "utils/builtins.h"
#include "utils/uuid.h"

#include "pg/base/compat.h"
#include "pg/base/jsonb_text.h"
#include "pg/base/times.h"
#include "pg/catalog/acl.h"
#include "pg/catalog/longer_form.h"
#include "pg/catalog/lookup.h"
#include "pg/catalog/partition.h"
#include "pg/push/numbers.h"
#include "pg/push/priority.h"
#include "pg/shared/gate.h"

PG_FUNCTION_INFO_V1(queue_push_text);
PG_FUNCTION_INFO_V1(queue_push_json);
PG_FUNCTION_INFO_V1(queue_push_jsonb);
PG_FUNCTION_INFO_V1(queue_push_bytea);
PG_FUNCTION_INFO_V1(qlog_json_from_jsonb);
PG_FUNCTION_INFO_V1(qlog_json_from_bytea);

/* The first byte of a qlog_json that was cast from bytea. No text contains it. */
#define BINARY_MARK '\0'

/* The arguments that the longer declarations add. Those of queue_push_1_1 and of version 3.0 lack the last. */
enum
{
	ARG_ON_DUPLICATE = QLOG_PUSH_ARGS,
	ARG_PRIORITY
};

/* Only text is checked, because json and jsonb always hold JSON. */
QlogPayload
qlog_push_payload(Datum datum, Oid type)
{
	struct varlena *value = type == JSONBOID ? qlog_jsonb_text(datum) : PG_DETOAST_DATUM_PACKED(datum);
	QlogPayload payload = {.data = VARDATA_ANY(value), .len = VARSIZE_ANY_EXHDR(value), .binary = type == BYTEAOID};

	if (type == TEXTOID && payload.len > 0 && payload.data[0] == BINARY_MARK)
		payload = (QlogPayload) {.data = payload.data + 1, .len = payload.len - 1, .binary = true};
	else if (type == TEXTOID)
		qlog_json_check(payload.data, (int) payload.len);
	return payload;
}

/* Searches and dedup windows rely on the time in a UUIDv7. */
void
qlog_push_choose_id(QlogHistory *history, Datum id)
{
	memcpy(history->id, DatumGetUUIDP(id)->data, UUID_LEN);
	if (history->id[6] >> 4 != 7 && !qc_id_is_numbered(history->id))
		qlog_arg_invalid("message_id", "It must be a UUID of version 7, or NULL for a new id.");
}

/* Prepare the push of a message that brings its id. */
static void
push_admit_id(const QlogQueue *queue, QlogName name, const QlogHistory *history)
{
	qlog_acl_check(queue, QLOG_MANAGE, name);

	/*
	 * A queue that is not numbered yet may become so, since a dump's definitions can follow its
	 * messages.
	 */
	if (history->keeps_number)
		qlog_number_raise(queue, qc_id_number(history->id));
}

/* As qlog_push_args. on_duplicate is a text datum, or 0. priority and first_due may be NULL. */
static bool
push_one(const NullableDatum *args, Oid payload_type, Datum on_duplicate, const NullableDatum *priority,
		 const QlogHistory *history, int64 *first_due, uint8 id[QLOG_UUID_SIZE])
{
	QlogPayload payload = qlog_push_payload(args[QLOG_PUSH_PAYLOAD].value, payload_type);
	QlogName	name = qlog_queue_name(args[QLOG_PUSH_QUEUE].value);
	QlogName	partition = {"", 0};
	const NullableDatum *deliver_at = &args[QLOG_PUSH_TIMES + QLOG_TIME_DELIVER_AT];
	QlogQueue	queue;
	QlogTarget	target;

	if (!args[QLOG_PUSH_PARTITION].isnull)
		partition = qlog_partition_name(args[QLOG_PUSH_PARTITION].value);
	if (!args[QLOG_PUSH_HEADERS].isnull)
		qlog_payload_headers(&payload, args[QLOG_PUSH_HEADERS].value);
	if (priority != NULL)
		qlog_priority_put(&payload, DatumGetInt64(priority->value));
	if (!args[QLOG_PUSH_DEDUP_ID].isnull)
		qlog_payload_dedup(&payload, args[QLOG_PUSH_DEDUP_ID].value);
	qlog_queue_for_push(name, &queue);
	if (on_duplicate != (Datum) 0)
		qlog_payload_on_duplicate(&payload, on_duplicate, &queue, name);
	qlog_partition_for_push(&queue, name, partition, &target);
	qlog_delay_target(&queue, name, &args[QLOG_PUSH_TIMES], &target);
	payload.history = history;
	if (history != NULL)
		push_admit_id(&queue, name, history);

	/*
	 * If the time of an earlier row has come during the load, a row that is not due before it must
	 * not overtake it.
	 */
	if (first_due != NULL && target.side != 0)
		*first_due = *first_due == 0 ? target.due : Min(*first_due, target.due);
	else if (first_due != NULL && *first_due != 0 && !deliver_at->isnull && DatumGetTimestampTz(deliver_at->value) >= qlog_timestamptz(*first_due))
		target.side = qlog_delay_side(&queue, name);
	return qlog_push(&target, &payload, id);
}

bool
qlog_push_args(const NullableDatum *args, Oid payload_type, const QlogHistory *history, int64 *first_due, uint8 id[QLOG_UUID_SIZE])
{
	return push_one(args, payload_type, (Datum) 0, NULL, history, first_due, id);
}

/* The types qlog_queue and qlog_key of the longer declarations are stored as text is. */
static Datum
push_call(FunctionCallInfo fcinfo, Oid payload_type)
{
	pg_uuid_t  *id = palloc(sizeof(pg_uuid_t));
	Datum		on_duplicate = (Datum) 0;
	const NullableDatum *priority = NULL;

	if (PG_NARGS() > QLOG_PUSH_ARGS)
	{
		qlog_longer_form_check_push(fcinfo, "queue_push", TEXTOID);
		on_duplicate = PG_ARGISNULL(ARG_ON_DUPLICATE) ? (Datum) 0 : PG_GETARG_DATUM(ARG_ON_DUPLICATE);
		priority = qlog_arg_given(fcinfo, ARG_PRIORITY) ? &fcinfo->args[ARG_PRIORITY] : NULL;
	}
	qlog_enter("queue_push()");
	qlog_require(fcinfo, QLOG_PUSH_QUEUE, "queue");
	qlog_require(fcinfo, QLOG_PUSH_PAYLOAD, "payload");
	push_one(qlog_args_padded(fcinfo, QLOG_PUSH_ARGS), payload_type, on_duplicate, priority, NULL, NULL, id->data);
	PG_RETURN_UUID_P(id);
}

Datum
queue_push_text(PG_FUNCTION_ARGS)
{
	return push_call(fcinfo, TEXTOID);
}

Datum
queue_push_json(PG_FUNCTION_ARGS)
{
	return push_call(fcinfo, JSONOID);
}

Datum
queue_push_jsonb(PG_FUNCTION_ARGS)
{
	return push_call(fcinfo, JSONBOID);
}

Datum
queue_push_bytea(PG_FUNCTION_ARGS)
{
	return push_call(fcinfo, BYTEAOID);
}

/* The cast from jsonb to qlog_json. */
Datum
qlog_json_from_jsonb(PG_FUNCTION_ARGS)
{
	PG_RETURN_TEXT_P(qlog_jsonb_text(PG_GETARG_DATUM(0)));
}

/* The cast from bytea to qlog_json, for queue_push(payload => bytea). Anywhere else the mark fails as JSON. */
Datum
qlog_json_from_bytea(PG_FUNCTION_ARGS)
{
	bytea	   *bytes = PG_GETARG_BYTEA_PP(0);
	Size		len = VARSIZE_ANY_EXHDR(bytes);
	text	   *marked = palloc(VARHDRSZ + 1 + len);

	SET_VARSIZE(marked, VARHDRSZ + 1 + len);
	VARDATA(marked)[0] = BINARY_MARK;
	memcpy(VARDATA(marked) + 1, VARDATA_ANY(bytes), len);
	PG_RETURN_TEXT_P(marked);
}
