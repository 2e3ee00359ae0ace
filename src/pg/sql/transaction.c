/*
 * transaction.c
 *		queue_transaction: pushes and acks on any queues in one call, all or nothing.
 *
 * It runs the same code as queue_push and queue_ack, for clients that can send only one statement.
 * If an ack finds one of its messages gone, the whole call fails, because the message's new
 * consumer will make the same pushes.
 *
 * The argument is split as text and never becomes jsonb, which would rewrite the payloads and take
 * many times their size. Only the staged work and the results outlive an operation.
 */
#include "postgres.h"

#include "catalog/pg_type.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/json.h"
#include "utils/jsonb.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"
#include "utils/uuid.h"

#include "pg/base/compat.h"
#include "pg/base/jsonb_array.h"
#include "pg/catalog/lookup.h"
#include "pg/catalog/partition.h"
#include "pg/answer/late_answer.h"
#include "pg/answer/lease.h"
#include "pg/push/priority.h"
#include "pg/answer/run.h"
#include "pg/shared/gate.h"

#include "core/base/json.h"

PG_FUNCTION_INFO_V1(queue_transaction_3_0);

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
	MEMBER_ON_DUPLICATE,
	MEMBER_PRIORITY,
	MEMBER_LEASE_ID,
	MEMBER_MESSAGE_IDS,
	MEMBER_COUNT
} Member;

static const char *const member_names[MEMBER_COUNT] = {
	"op", "queue", "payload", "partition", "headers", "dedup_id", "deliver_at", "delay", "ttl",
	"on_duplicate", "priority", "lease_id", "message_ids"
};

#define PUSH_MEMBERS ((1 << MEMBER_OP) | (1 << MEMBER_QUEUE) | (1 << MEMBER_PAYLOAD) | \
					  (1 << MEMBER_PARTITION) | (1 << MEMBER_HEADERS) | (1 << MEMBER_DEDUP_ID) | \
					  (1 << MEMBER_DELIVER_AT) | (1 << MEMBER_DELAY) | (1 << MEMBER_TTL) | \
					  (1 << MEMBER_ON_DUPLICATE) | (1 << MEMBER_PRIORITY))
#define ACK_MEMBERS ((1 << MEMBER_OP) | (1 << MEMBER_LEASE_ID) | (1 << MEMBER_MESSAGE_IDS))

/* A valid JSON value inside the argument, without white space around it. */
typedef struct JsonPart
{
	const char *text;
	uint32		len;
} JsonPart;

/* One operation taken apart. */
typedef struct Operation
{
	int			number;			/* index from 0, for error messages */
	const char *text;
	Member		key;			/* whose value comes next, or MEMBER_COUNT if a key does */
	uint32		given;			/* bit per member that is there and not null */
	uint32		present;		/* bit per member that is there */
	JsonPart	members[MEMBER_COUNT];
} Operation;

/* The member message_ids while it is converted. */
typedef struct IdList
{
	const Operation *operation;
	ArrayBuildState *ids;
} IdList;

/* One call. */
typedef struct Transaction
{
	const char *text;
	int			number;			/* of the current operation */
	MemoryContext each;			/* reset after each operation */
	QlogJsonbArray results;
} Transaction;

static _Noreturn void transaction_refuse(const Operation *operation, const char *detail);

static void
transaction_refuse(const Operation *operation, const char *detail)
{
	ereport(ERROR,
			(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
			 errmsg("invalid operation %d of queue_transaction()", operation->number),
			 errdetail_internal("%s", detail)));
}

static bool
transaction_is_number(JsonPart value)
{
	return value.text[0] == '-' || (value.text[0] >= '0' && value.text[0] <= '9');
}

/* Return the content of a JSON string. PostgreSQL undoes its escapes, if it has any. */
static char *
transaction_unquote(JsonPart string)
{
	JsonbValue	value;

	if (memchr(string.text, '\\', string.len) == NULL)
		return pnstrdup(string.text +1, string.len - 2);
	(void) JsonbExtractScalar(&DatumGetJsonbP(DirectFunctionCall1(jsonb_in, CStringGetDatum(pnstrdup(string.text, string.len))))->root,
							  &value);
	return pnstrdup(value.val.string.val, value.val.string.len);
}

/* QcJsonVisit: take a key or a value of an operation. An unknown key is an error; of two equal ones the last counts. */
static void
transaction_take_member(void *arg, size_t offset, size_t len)
{
	Operation  *operation = arg;
	JsonPart	part = {operation->text +offset, (uint32) len};
	char	   *key;

	if (operation->key != MEMBER_COUNT)
	{
		uint32		bit = 1u << operation->key;

		operation->members[operation->key] = part;
		operation->present |= bit;
		operation->given = part.text[0] == 'n' ? operation->given & ~bit : operation->given | bit;
		operation->key = MEMBER_COUNT;
		return;
	}
	key = transaction_unquote(part);
	for (operation->key = 0; strcmp(key, member_names[operation->key]) != 0;)
	{
		if (++operation->key == MEMBER_COUNT)
			transaction_refuse(operation, psprintf("Unrecognized member \"%s\".", key));
	}
	pfree(key);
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
	JsonPart	value = operation->members[member];

	if (!transaction_has_member(operation, member))
		transaction_refuse(operation, psprintf("It needs a member \"%s\".", member_names[member]));
	if (value.text[0] != '"')
		transaction_refuse(operation, psprintf("Member \"%s\" must be a string.", member_names[member]));
	return CStringGetTextDatum(transaction_unquote(value));
}

/* A partition or a dedup id. An integer names the same one as its text. */
static Datum
transaction_key_member(const Operation *operation, Member member)
{
	JsonPart	value = operation->members[member];
	char	   *digits;

	if (value.text[0] == '"')
		return transaction_string_member(operation, member);
	digits = pnstrdup(value.text, value.len);
	if (strspn(digits, "-0123456789") != value.len)
		transaction_refuse(operation, psprintf("Member \"%s\" must be a string or an integer.", member_names[member]));
	return CStringGetTextDatum(digits);
}

/* Parse an optional member: deliver_at as a timestamptz, the others as intervals. */
static NullableDatum
transaction_time_member(const Operation *operation, Member member)
{
	NullableDatum result = {.isnull = !transaction_has_member(operation, member)};
	char	   *value;

	if (result.isnull)
		return result;
	if (member != MEMBER_DELIVER_AT && transaction_is_number(operation->members[member]))
		transaction_refuse(operation, psprintf("Member \"%s\" must be a string with a unit, such as \"30 s\".", member_names[member]));
	value = TextDatumGetCString(transaction_string_member(operation, member));
	if (member == MEMBER_DELIVER_AT)
		result.value = DirectFunctionCall3(timestamptz_in, CStringGetDatum(value),
										   ObjectIdGetDatum(InvalidOid), Int32GetDatum(-1));
	else
		result.value = IntervalPGetDatum(qlog_interval_parse(value, member_names[member]));
	return result;
}

/* Parse the priority. A number beyond 64 bits saturates, and so is out of range too. */
static int64
transaction_priority_member(const Operation *operation)
{
	JsonPart	value = operation->members[MEMBER_PRIORITY];
	char	   *end;
	int64		priority = strtoll(pnstrdup(value.text, value.len), &end, 10);

	if (*end != '\0')
		transaction_refuse(operation, "Member \"priority\" must be an integer.");
	return priority;
}

/* Parse lease_id. It may be a string, for clients whose numbers have only 53 bits. */
static uint64
transaction_lease_member(const Operation *operation)
{
	JsonPart	value = operation->members[MEMBER_LEASE_ID];
	char	   *digits;

	if (!transaction_has_member(operation, MEMBER_LEASE_ID))
		transaction_refuse(operation, "It needs a member \"lease_id\".");
	if (value.text[0] == '"')
		digits = transaction_unquote(value);
	else if (transaction_is_number(value))
	{
		/* It may have an exponent. */
		Datum		number = DirectFunctionCall3(numeric_in, CStringGetDatum(pnstrdup(value.text, value.len)),
												 ObjectIdGetDatum(InvalidOid), Int32GetDatum(-1));

		digits = DatumGetCString(DirectFunctionCall1(numeric_out, number));
	}
	else
		transaction_refuse(operation, "Member \"lease_id\" must be a number or a string.");
	return qlog_lease_id(DirectFunctionCall1(int8in, CStringGetDatum(digits)));
}

/* QcJsonVisit: add an element of message_ids to an IdList. */
static void
transaction_take_id(void *arg, size_t offset, size_t len)
{
	IdList	   *list = arg;
	JsonPart	element = {list->operation->members[MEMBER_MESSAGE_IDS].text +offset, (uint32) len};

	if (element.text[0] != '"')
		transaction_refuse(list->operation, "Member \"message_ids\" must be an array of strings.");
	(void) accumArrayResult(list->ids, DirectFunctionCall1(uuid_in, CStringGetDatum(transaction_unquote(element))),
							false, UUIDOID, CurrentMemoryContext);
}

/* Convert message_ids, an array of strings, to a uuid[] datum. */
static Datum
transaction_ids_member(const Operation *operation)
{
	JsonPart	value = operation->members[MEMBER_MESSAGE_IDS];
	IdList		list = {operation, initArrayResult(UUIDOID, CurrentMemoryContext, false)};

	if (!qc_json_split(value.text, value.len, true, transaction_take_id, &list))
		transaction_refuse(operation, "Member \"message_ids\" must be an array of strings.");
	return makeArrayResult(list.ids, CurrentMemoryContext);
}

/* Stage a push and return its result as JSON. A JSON null is a valid payload. */
static char *
transaction_stage_push(const Operation *operation)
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
		qlog_payload_dedup(&payload, transaction_key_member(operation, MEMBER_DEDUP_ID));
	payload.on_duplicate = QLOG_DUPLICATE_ERROR;
	times[QLOG_TIME_DELIVER_AT] = transaction_time_member(operation, MEMBER_DELIVER_AT);
	times[QLOG_TIME_DELAY] = transaction_time_member(operation, MEMBER_DELAY);
	times[QLOG_TIME_TTL] = transaction_time_member(operation, MEMBER_TTL);
	if (transaction_has_member(operation, MEMBER_PARTITION))
		partition = qlog_partition_name(transaction_key_member(operation, MEMBER_PARTITION));
	payload.data = operation->members[MEMBER_PAYLOAD].text;
	payload.len = operation->members[MEMBER_PAYLOAD].len;
	if (transaction_has_member(operation, MEMBER_HEADERS))
	{
		payload.headers = operation->members[MEMBER_HEADERS].text;
		payload.headers_len = operation->members[MEMBER_HEADERS].len;
	}
	if (transaction_has_member(operation, MEMBER_PRIORITY))
		qlog_priority_put(&payload, transaction_priority_member(operation));
	qlog_queue_for_push(name, &queue);
	if (transaction_has_member(operation, MEMBER_ON_DUPLICATE))
		qlog_payload_on_duplicate(&payload, transaction_string_member(operation, MEMBER_ON_DUPLICATE), &queue, name);
	qlog_partition_for_push(&queue, name, partition, &target);
	qlog_delay_target(&queue, name, times, &target);
	qlog_push(&target, &payload, id.data);
	return psprintf("{\"op\": \"push\", \"message_id\": \"%s\"}",
					DatumGetCString(DirectFunctionCall1(uuid_out, UUIDPGetDatum(&id))));
}

static char *
transaction_stage_ack(const Operation *operation)
{
	uint64		lease = transaction_lease_member(operation);
	bool		by_id = transaction_has_member(operation, MEMBER_MESSAGE_IDS);
	bool		is_null = !by_id && (operation->present & (1u << MEMBER_MESSAGE_IDS)) != 0;
	int64		n;

	if (is_null)
		ereport(ERROR,
				(errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
				 errmsg("member \"message_ids\" must not be null"),
				 errhint("Omit the member to mean all messages of the lease. To acknowledge none, omit the operation.")));
	n = qlog_late_ack_strictly(lease, by_id, by_id ? transaction_ids_member(operation) : (Datum) 0,
							   psprintf("Operation %d", operation->number));
	return psprintf("{\"op\": \"ack\", \"acked\": " INT64_FORMAT "}", n);
}

/* Check that the members fit the kind of operation, then stage it and return its result. */
static char *
transaction_stage_operation(const Operation *operation)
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
	return push ? transaction_stage_push(operation) : transaction_stage_ack(operation);
}

static void
transaction_name_operation(void *arg)
{
	errcontext("operation %d of queue_transaction(), counted from 0", *(int *) arg);
}

/* QcJsonVisit: stage one operation of a Transaction, and keep its result. */
static void
transaction_run_operation(void *arg, size_t offset, size_t len)
{
	Transaction *transaction = arg;
	Operation	operation = {.number = transaction->number, .text = transaction->text +offset, .key = MEMBER_COUNT};
	ErrorContextCallback context = {error_context_stack, transaction_name_operation, &operation.number};
	MemoryContext caller = MemoryContextSwitchTo(transaction->each);
	char	   *result;

	CHECK_FOR_INTERRUPTS();
	if (!qc_json_split_object(operation.text, len, transaction_take_member, &operation))
		transaction_refuse(&operation, "It must be a JSON object.");
	error_context_stack = &context;
	result = transaction_stage_operation(&operation);
	error_context_stack = context.previous;
	qlog_jsonb_array_add(&transaction->results, DatumGetJsonbP(DirectFunctionCall1(jsonb_in, CStringGetDatum(result))));
	MemoryContextSwitchTo(caller);
	MemoryContextReset(transaction->each);
	transaction->number++;
}

/* Stage a JSON array of operations in order, and return the array of their results. */
Datum
queue_transaction_3_0(PG_FUNCTION_ARGS)
{
	Transaction transaction = {0};
	text	   *operations;
	int			len;

	qlog_enter("queue_transaction()");
	qlog_jobs_run_note_write();
	qlog_require(fcinfo, 0, "operations");
	operations = PG_GETARG_TEXT_PP(0);
	transaction.text = VARDATA_ANY(operations);
	len = (int) VARSIZE_ANY_EXHDR(operations);
	qlog_json_check(transaction.text, len);
	transaction.each = AllocSetContextCreate(CurrentMemoryContext, "qlog operation", ALLOCSET_DEFAULT_SIZES);
	qlog_jsonb_array_begin(&transaction.results);
	if (!qc_json_split(transaction.text, (size_t) len, true, transaction_run_operation, &transaction))
		qlog_arg_invalid("operations", "It must be a JSON array of objects.");
	MemoryContextDelete(transaction.each);
	PG_RETURN_JSONB_P(qlog_jsonb_array_end(&transaction.results));
}
