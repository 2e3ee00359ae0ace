/*
 * push.c
 *		queue_push for the four payload types. The message is staged until COMMIT.
 *
 * This is a hot path. The only catalog lookup is for role membership, the payload is copied once
 * into its frame, and JSON is checked without building a value.
 */
#include "postgres.h"

#include "utils/builtins.h"
#include "utils/jsonb.h"
#include "utils/uuid.h"

#include "pg/base/compat.h"
#include "pg/catalog/lookup.h"
#include "pg/catalog/partition.h"
#include "pg/message/message.h"
#include "pg/shared/gate.h"

/* Arguments of queue_push. */
enum
{
	ARG_QUEUE,
	ARG_PAYLOAD,
	ARG_PARTITION,
	ARG_DEDUP_ID,
	ARG_HEADERS,
	ARG_TIMES					/* deliver_at, delay, ttl */
};

PG_FUNCTION_INFO_V1(queue_push_text);
PG_FUNCTION_INFO_V1(queue_push_json);
PG_FUNCTION_INFO_V1(queue_push_jsonb);
PG_FUNCTION_INFO_V1(queue_push_bytea);

/* Checks that do not depend on the type of the payload. */
static void
push_begin(FunctionCallInfo fcinfo)
{
	qlog_enter("queue_push()");
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	qlog_require(fcinfo, ARG_PAYLOAD, "payload");
}

/* Read the remaining arguments, find the target, stage the message and return its id. */
static Datum
push_finish(FunctionCallInfo fcinfo, QlogPayload *payload)
{
	QlogName	name = qlog_queue_name(fcinfo->args[ARG_QUEUE].value);
	QlogName	partition = {"", 0};
	pg_uuid_t  *id = palloc(sizeof(pg_uuid_t));
	QlogQueue	queue;
	QlogTarget	target;

	if (!fcinfo->args[ARG_PARTITION].isnull)
		partition = qlog_partition_name(fcinfo->args[ARG_PARTITION].value);
	if (!fcinfo->args[ARG_HEADERS].isnull)
		qlog_payload_headers(payload, fcinfo->args[ARG_HEADERS].value);
	if (!fcinfo->args[ARG_DEDUP_ID].isnull)
		qlog_payload_dedup(payload, fcinfo->args[ARG_DEDUP_ID].value);
	qlog_queue_for_push(name, &queue);
	qlog_partition_for_push(&queue, name, partition, &target);
	qlog_delay_target(&queue, name, &fcinfo->args[ARG_TIMES], &target);
	qlog_push(&target, payload, id->data);
	PG_RETURN_UUID_P(id);
}

/* Return the payload argument, pointing into its detoasted varlena. */
static QlogPayload
push_payload_arg(FunctionCallInfo fcinfo)
{
	struct varlena *value = PG_DETOAST_DATUM_PACKED(fcinfo->args[ARG_PAYLOAD].value);
	QlogPayload payload = {.data = VARDATA_ANY(value), .len = VARSIZE_ANY_EXHDR(value)};

	return payload;
}

Datum
queue_push_text(PG_FUNCTION_ARGS)
{
	QlogPayload payload;

	push_begin(fcinfo);
	payload = push_payload_arg(fcinfo);
	qlog_json_check(payload.data, (int) payload.len);
	return push_finish(fcinfo, &payload);
}

/* A json value has been checked when it was made. */
Datum
queue_push_json(PG_FUNCTION_ARGS)
{
	QlogPayload payload;

	push_begin(fcinfo);
	payload = push_payload_arg(fcinfo);
	return push_finish(fcinfo, &payload);
}

/* Push a jsonb value, which is stored as text. */
Datum
queue_push_jsonb(PG_FUNCTION_ARGS)
{
	Jsonb	   *value;
	StringInfoData printed;
	QlogPayload payload = {0};

	push_begin(fcinfo);
	value = DatumGetJsonbP(fcinfo->args[ARG_PAYLOAD].value);
	initStringInfo(&printed);
	(void) JsonbToCString(&printed, &value->root, VARSIZE(value));
	payload.data = printed.data;
	payload.len = (uint32) printed.len;
	return push_finish(fcinfo, &payload);
}

Datum
queue_push_bytea(PG_FUNCTION_ARGS)
{
	QlogPayload payload;

	push_begin(fcinfo);
	payload = push_payload_arg(fcinfo);
	payload.binary = true;
	return push_finish(fcinfo, &payload);
}
