/*
 * transaction.c
 *		queue_transaction: pushes and acks on any queues in one call, all or nothing.
 *
 * It runs the same code as queue_push and queue_ack, for clients that can send only one statement.
 * If an ack finds one of its messages gone, the whole call fails, because the message's new
 * consumer will make the same pushes.
 */
#include "postgres.h"

#include "catalog/pg_type.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/json.h"
#include "utils/jsonb.h"
#include "utils/timestamp.h"
#include "utils/uuid.h"

#include "pg/base/compat.h"
#include "pg/catalog/lookup.h"
#include "pg/catalog/partition.h"
#include "pg/message/lease.h"
#include "pg/message/message.h"
#include "pg/shared/gate.h"

PG_FUNCTION_INFO_V1(queue_transaction);

/* Members that an operation may have. */
typedef enum Member
{
	MEMBER_OP,
	MEMBER_QUEUE,
	MEMBER_PAYLOAD,
	MEMBER_PARTITION,
	MEMBER_HEADERS,
	MEMBER_DEDUP_ID,
	MEMBER_DELIVER_AT,
	MEMBER_DELAY,
	MEMBER_TTL,
	MEMBER_LEASE_ID,
	MEMBER_MESSAGE_IDS,
	MEMBER_COUNT
} Member;

static const char *const member_names[MEMBER_COUNT] = {
	"op", "queue", "payload", "partition", "headers", "dedup_id", "deliver_at", "delay", "ttl",
	"lease_id", "message_ids"
};

#define PUSH_MEMBERS ((1 << MEMBER_OP) | (1 << MEMBER_QUEUE) | (1 << MEMBER_PAYLOAD) | \
					  (1 << MEMBER_PARTITION) | (1 << MEMBER_HEADERS) | (1 << MEMBER_DEDUP_ID) | \
					  (1 << MEMBER_DELIVER_AT) | (1 << MEMBER_DELAY) | (1 << MEMBER_TTL))
#define ACK_MEMBERS ((1 << MEMBER_OP) | (1 << MEMBER_LEASE_ID) | (1 << MEMBER_MESSAGE_IDS))

/* One operation taken apart. */
typedef struct Operation
{
	int			number;			/* index from 0, for error messages */
	uint32		given;			/* bit per member that is there and not null */
	uint32		present;		/* bit per member that is there */
	JsonbValue	members[MEMBER_COUNT];
} Operation;

static _Noreturn void transaction_refuse(const Operation *operation, const char *detail);

static void
transaction_refuse(const Operation *operation, const char *detail)
{
	ereport(ERROR,
			(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
			 errmsg("invalid operation %d of queue_transaction()", operation->number),
			 errdetail_internal("%s", detail)));
}

/* Store one member of an operation. An unknown key is an error. */
static void
transaction_take_member(Operation *operation, const JsonbValue *key, const JsonbValue *value)
{
	for (int i = 0; i < MEMBER_COUNT; i++)
	{
		if (key->val.string.len == (int) strlen(member_names[i]) &&
			memcmp(key->val.string.val, member_names[i], key->val.string.len) == 0)
		{
			operation->members[i] = *value;
			operation->present |= 1u << i;
			if (value->type != jbvNull)
				operation->given |= 1u << i;
			return;
		}
	}
	transaction_refuse(operation, psprintf("Unrecognized member \"%s\".",
										   pnstrdup(key->val.string.val, key->val.string.len)));
}

/* Split a JSON object into the members of an operation. */
static void
transaction_parse_operation(JsonbContainer *object, Operation *operation)
{
	JsonbIterator *iterator = JsonbIteratorInit(object);
	JsonbIteratorToken token;
	JsonbValue	key;
	JsonbValue	value;

	if (!JsonContainerIsObject(object))
		transaction_refuse(operation, "It must be a JSON object.");
	while ((token = JsonbIteratorNext(&iterator, &key, true)) != WJB_DONE)
	{
		if (token != WJB_KEY)
			continue;
		(void) JsonbIteratorNext(&iterator, &value, true);
		transaction_take_member(operation, &key, &value);
	}
}

static bool
transaction_has_member(const Operation *operation, Member member)
{
	return (operation->given & (1u << member)) != 0;
}

/* A member that must be a string, as a text datum. */
static Datum
transaction_string_member(const Operation *operation, Member member)
{
	const JsonbValue *value = &operation->members[member];

	if (!transaction_has_member(operation, member))
		transaction_refuse(operation, psprintf("It needs a member \"%s\".", member_names[member]));
	if (value->type != jbvString)
		transaction_refuse(operation, psprintf("Member \"%s\" must be a string.", member_names[member]));
	return PointerGetDatum(cstring_to_text_with_len(value->val.string.val,
													value->val.string.len));
}

/* Parse an optional member: deliver_at as a timestamptz, the others as intervals. */
static NullableDatum
transaction_time_member(const Operation *operation, Member member)
{
	NullableDatum result = {.isnull = !transaction_has_member(operation, member)};
	char	   *value;

	if (result.isnull)
		return result;
	if (member != MEMBER_DELIVER_AT && operation->members[member].type == jbvNumeric)
		transaction_refuse(operation, psprintf("Member \"%s\" must be a string with a unit, such as \"30 s\".", member_names[member]));
	value = TextDatumGetCString(transaction_string_member(operation, member));
	if (member == MEMBER_DELIVER_AT)
		result.value = DirectFunctionCall3(timestamptz_in, CStringGetDatum(value),
										   ObjectIdGetDatum(InvalidOid), Int32GetDatum(-1));
	else
		result.value = IntervalPGetDatum(qlog_interval_parse(value, member_names[member]));
	return result;
}

/* A member of any kind printed as JSON. */
static char *
transaction_json_member(Operation *operation, Member member, uint32 *len)
{
	Jsonb	   *json = JsonbValueToJsonb(&operation->members[member]);
	StringInfoData out;

	initStringInfo(&out);
	(void) JsonbToCString(&out, &json->root, VARSIZE(json));
	*len = (uint32) out.len;
	return out.data;
}

/* Parse lease_id. It may be a string, for clients whose numbers have only 53 bits. */
static uint64
transaction_lease_member(const Operation *operation)
{
	const JsonbValue *value = &operation->members[MEMBER_LEASE_ID];
	char	   *digits;

	if (!transaction_has_member(operation, MEMBER_LEASE_ID))
		transaction_refuse(operation, "It needs a member \"lease_id\".");
	if (value->type != jbvNumeric && value->type != jbvString)
		transaction_refuse(operation, "Member \"lease_id\" must be a number or a string.");
	if (value->type == jbvString)
		digits = pnstrdup(value->val.string.val, value->val.string.len);
	else
		digits = DatumGetCString(DirectFunctionCall1(numeric_out,
													 NumericGetDatum(value->val.numeric)));
	return qlog_lease_id(DirectFunctionCall1(int8in, CStringGetDatum(digits)));
}

/* Convert message_ids, an array of strings, to a uuid[] datum. */
static Datum
transaction_ids_member(const Operation *operation)
{
	const JsonbValue *value = &operation->members[MEMBER_MESSAGE_IDS];
	JsonbIterator *iterator;
	JsonbIteratorToken token;
	JsonbValue	element;
	ArrayBuildState *ids = initArrayResult(UUIDOID, CurrentMemoryContext, false);

	if (value->type != jbvBinary || !JsonContainerIsArray(value->val.binary.data))
		transaction_refuse(operation, "Member \"message_ids\" must be an array of strings.");
	iterator = JsonbIteratorInit(value->val.binary.data);
	while ((token = JsonbIteratorNext(&iterator, &element, true)) != WJB_DONE)
	{
		Datum		id;

		if (token != WJB_ELEM)
			continue;
		if (element.type != jbvString)
			transaction_refuse(operation, "Member \"message_ids\" must be an array of strings.");
		id = DirectFunctionCall1(uuid_in, CStringGetDatum(pnstrdup(element.val.string.val,
																   element.val.string.len)));
		ids = accumArrayResult(ids, id, false, UUIDOID, CurrentMemoryContext);
	}
	return makeArrayResult(ids, CurrentMemoryContext);
}

/* Stage a push and append its result as JSON. A JSON null is a valid payload. */
static void
transaction_stage_push(Operation *operation, StringInfo result)
{
	QlogPayload payload = {0};
	QlogName	name = qlog_queue_name(transaction_string_member(operation, MEMBER_QUEUE));
	QlogName	partition = {"", 0};
	QlogQueue	queue;
	QlogTarget	target;
	NullableDatum times[QLOG_TIME_COUNT];
	pg_uuid_t	id;

	if ((operation->present & (1u << MEMBER_PAYLOAD)) == 0)
		transaction_refuse(operation, "It needs a member \"payload\".");
	if (transaction_has_member(operation, MEMBER_DEDUP_ID))
		qlog_payload_dedup(&payload, transaction_string_member(operation, MEMBER_DEDUP_ID));
	payload.strict = true;
	times[QLOG_TIME_DELIVER_AT] = transaction_time_member(operation, MEMBER_DELIVER_AT);
	times[QLOG_TIME_DELAY] = transaction_time_member(operation, MEMBER_DELAY);
	times[QLOG_TIME_TTL] = transaction_time_member(operation, MEMBER_TTL);
	if (transaction_has_member(operation, MEMBER_PARTITION))
		partition = qlog_partition_name(transaction_string_member(operation, MEMBER_PARTITION));
	payload.data = transaction_json_member(operation, MEMBER_PAYLOAD, &payload.len);
	if (transaction_has_member(operation, MEMBER_HEADERS))
		payload.headers = transaction_json_member(operation, MEMBER_HEADERS, &payload.headers_len);
	qlog_queue_for_push(name, &queue);
	qlog_partition_for_push(&queue, name, partition, &target);
	qlog_delay_target(&queue, name, times, &target);
	qlog_push(&target, &payload, id.data);
	appendStringInfo(result, "{\"op\": \"push\", \"message_id\": \"%s\"}",
					 DatumGetCString(DirectFunctionCall1(uuid_out, UUIDPGetDatum(&id))));
}

static void
transaction_stage_ack(Operation *operation, StringInfo result)
{
	uint64		lease = transaction_lease_member(operation);
	bool		by_id = transaction_has_member(operation, MEMBER_MESSAGE_IDS);
	int64		n = qlog_lease_ack_all(lease, by_id, by_id ? transaction_ids_member(operation) : (Datum) 0,
									   psprintf("Operation %d", operation->number));

	appendStringInfo(result, "{\"op\": \"ack\", \"acked\": " INT64_FORMAT "}", n);
}

/* Check that the members fit the kind of operation, then stage it and append its result. */
static void
transaction_stage_operation(Operation *operation, StringInfo result)
{
	char	   *op = TextDatumGetCString(transaction_string_member(operation, MEMBER_OP));
	bool		push = strcmp(op, "push") == 0;

	if (!push && strcmp(op, "ack") != 0)
		transaction_refuse(operation, "Member \"op\" must be \"push\" or \"ack\".");
	for (int i = 0; i < MEMBER_COUNT; i++)
	{
		if ((operation->present & ~(push ? PUSH_MEMBERS : ACK_MEMBERS) & (1u << i)) != 0)
			transaction_refuse(operation, psprintf("Member \"%s\" does not belong to \"%s\".",
												   member_names[i], op));
	}
	if (push)
		transaction_stage_push(operation, result);
	else
		transaction_stage_ack(operation, result);
}

static void
transaction_name_operation(void *arg)
{
	errcontext("operation %d of queue_transaction(), counted from 0", *(int *) arg);
}

/* Convert the argument to jsonb. A syntax error is raised again, so that the log quotes no payload. */
static Jsonb *
transaction_parse_json(const char *text)
{
	MemoryContext caller = CurrentMemoryContext;
	Datum		json;

	PG_TRY();
	{
		json = DirectFunctionCall1(jsonb_in, CStringGetDatum(text));
	}
	PG_CATCH();
	{
		ErrorData  *error;

		MemoryContextSwitchTo(caller);
		error = CopyErrorData();
		FlushErrorState();
		error->context = NULL;
		if (error->detail != NULL)
			error->detail_log = "The argument of queue_transaction() is not logged.";
		ReThrowError(error);
	}
	PG_END_TRY();
	return DatumGetJsonbP(json);
}

/* Stage a JSON array of operations in order, and return the array of their results. */
Datum
queue_transaction(PG_FUNCTION_ARGS)
{
	Jsonb	   *operations;
	JsonbIterator *iterator;
	JsonbIteratorToken token;
	JsonbValue	element;
	StringInfoData result;
	int			number = 0;
	ErrorContextCallback context = {error_context_stack, transaction_name_operation, &number};

	qlog_enter("queue_transaction()");
	qlog_require(fcinfo, 0, "operations");

	/* The first release declared the argument as jsonb. */
	operations = qlog_arg_type(fcinfo, 0) == JSONBOID ? PG_GETARG_JSONB_P(0) :
		transaction_parse_json(TextDatumGetCString(PG_GETARG_DATUM(0)));
	if (!JB_ROOT_IS_ARRAY(operations) || JB_ROOT_IS_SCALAR(operations))
		qlog_arg_invalid("operations", "It must be a JSON array of objects.");
	initStringInfo(&result);
	appendStringInfoChar(&result, '[');
	iterator = JsonbIteratorInit(&operations->root);
	while ((token = JsonbIteratorNext(&iterator, &element, true)) != WJB_DONE)
	{
		Operation	operation = {.number = number};

		if (token != WJB_ELEM)
			continue;
		if (element.type != jbvBinary)
			transaction_refuse(&operation, "It must be a JSON object.");
		transaction_parse_operation(element.val.binary.data, &operation);
		if (number > 0)
			appendStringInfoString(&result, ", ");
		error_context_stack = &context;
		transaction_stage_operation(&operation, &result);
		error_context_stack = context.previous;
		number++;
	}
	appendStringInfoChar(&result, ']');
	return DirectFunctionCall1(jsonb_in, CStringGetDatum(result.data));
}
