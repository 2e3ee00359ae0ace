/*
 * push_batch.c
 *		queue_push_batch, queue_push_batch_bytea, queue_push_batch_json: many messages in one call,
 *		ids in the order of the input.
 *
 * Everything is staged by the first call of the set-returning function, so that a caller who stops
 * reading early has pushed all the same.
 */
#include "postgres.h"

#include "catalog/pg_type.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/uuid.h"

#include "pg/base/compat.h"
#include "pg/catalog/longer_form.h"
#include "pg/catalog/lookup.h"
#include "pg/catalog/partition.h"
#include "pg/push/priority.h"
#include "pg/shared/gate.h"

#include "core/base/json.h"

/* Arguments of queue_push_batch. */
enum
{
	ARG_QUEUE,
	ARG_PAYLOADS,
	ARG_PARTITIONS,
	ARG_DEDUP_IDS,
	ARG_HEADERS,
	ARG_TIMES,					/* deliver_at, delay, ttl */
	ARG_ON_DUPLICATE = ARG_TIMES + QLOG_TIME_COUNT, /* of the longer declarations */
	ARG_PRIORITY
};

/* Arguments of queue_push_batch_json. */
enum
{
	JSON_ARG_QUEUE,
	JSON_ARG_PAYLOADS,
	JSON_ARG_PARTITION,
	JSON_ARG_HEADERS,
	JSON_ARG_TIMES
};

#define INTERRUPT_EVERY 256

PG_FUNCTION_INFO_V1(queue_push_batch_text);
PG_FUNCTION_INFO_V1(queue_push_batch_bytea);
PG_FUNCTION_INFO_V1(queue_push_batch_json);

/* A deconstructed array argument. n is 0 if the array is NULL or empty. */
typedef struct Elements
{
	Datum	   *values;
	bool	   *nulls;
	int			n;
	bool		given;			/* not NULL */
} Elements;

/* The ids that are still to be returned. */
typedef struct Ids
{
	int			n;
	int			next;
	pg_uuid_t	ids[FLEXIBLE_ARRAY_MEMBER];
} Ids;

/* The place of an element in the text of a JSON array. */
typedef struct JsonSpan
{
	uint32		offset;
	uint32		len;
} JsonSpan;

/* A JSON array that has been checked and split. */
typedef struct JsonArray
{
	const char *text;
	JsonSpan   *spans;
	int			n;
	int			max;
} JsonArray;

static Ids *
batch_make_ids(MemoryContext context, int n)
{
	Ids		   *ids = MemoryContextAllocHuge(context, offsetof(Ids, ids) + (Size) n * sizeof(pg_uuid_t));

	ids->n = n;
	ids->next = 0;
	return ids;
}

/* Add to an error the number of the element that is being staged. *arg counts from 0. */
static void
batch_name_element(void *arg)
{
	errcontext("element %d of the batch", *(int *) arg + 1);
}

/* Deconstruct argument n, a one-dimensional array of text, qlog_json or bytea, or NULL. */
static Elements
batch_array_arg(FunctionCallInfo fcinfo, int n, const char *name)
{
	Elements	elements = {0};
	ArrayType  *array;

	if (fcinfo->args[n].isnull)
		return elements;
	array = DatumGetArrayTypeP(fcinfo->args[n].value);
	if (ARR_NDIM(array) > 1)
		qlog_arg_invalid(name, "The array must have one dimension.");
	deconstruct_array(array, ARR_ELEMTYPE(array), -1, false, TYPALIGN_INT, &elements.values,
					  &elements.nulls, &elements.n);
	elements.given = true;
	return elements;
}

static void
batch_check_length(const Elements *elements, const Elements *payloads, const char *name)
{
	if (elements->given && elements->n != payloads->n)
		qlog_arg_invalid(name, "The array must have as many elements as \"payloads\".");
}

/* Do two text values have the same bytes? */
static bool
batch_same_text(Datum a, Datum b)
{
	text	   *x = DatumGetTextPP(a);
	text	   *y = DatumGetTextPP(b);

	return VARSIZE_ANY_EXHDR(x) == VARSIZE_ANY_EXHDR(y) &&
		memcmp(VARDATA_ANY(x), VARDATA_ANY(y), VARSIZE_ANY_EXHDR(x)) == 0;
}

/* Everything that one call works on. */
typedef struct Batch
{
	QlogName	name;
	QlogQueue	queue;
	Elements	payloads;
	Elements	partitions;
	Elements	dedup_ids;
	Elements	headers;
	const NullableDatum *times;
	bool		binary;
	bool		has_priority;
	int64		priority;
	QlogPayload common;			/* what on_duplicate and the priority set */
} Batch;

/* Find the partition of message i. *target holds that of message i - 1 and is reused if it fits. */
static void
batch_find_target(const Batch *batch, int i, QlogTarget *target)
{
	const Elements *partitions = &batch->partitions;
	QlogName	partition = {"", 0};

	if (i > 0)
	{
		if (!partitions->given || (partitions->nulls[i] && partitions->nulls[i - 1]))
			return;
		if (!partitions->nulls[i] && !partitions->nulls[i - 1] &&
			batch_same_text(partitions->values[i], partitions->values[i - 1]))
			return;
	}
	if (partitions->given && !partitions->nulls[i])
		partition = qlog_partition_name(partitions->values[i]);
	qlog_partition_for_push(&batch->queue, batch->name, partition, target);
}

/* Stage message i, after checking the JSON of its headers and of a text payload. */
static void
push_element(const Batch *batch, int i, const QlogTarget *target, pg_uuid_t *id)
{
	struct varlena *value = PG_DETOAST_DATUM_PACKED(batch->payloads.values[i]);
	QlogPayload payload = batch->common;

	payload.data = VARDATA_ANY(value);
	payload.len = VARSIZE_ANY_EXHDR(value);
	payload.binary = batch->binary;
	if (!batch->binary)
		qlog_json_check(payload.data, (int) payload.len);
	if (batch->headers.given && !batch->headers.nulls[i])
	{
		qlog_payload_headers(&payload, batch->headers.values[i]);
		if (batch->has_priority)
			qlog_priority_put(&payload, batch->priority);
	}
	if (batch->dedup_ids.given && !batch->dedup_ids.nulls[i])
		qlog_payload_dedup(&payload, batch->dedup_ids.values[i]);
	qlog_push(target, &payload, id->data);
}

/* Stage all messages in order. A NULL payload is an error. */
static void
push_all(const Batch *batch, Ids *ids)
{
	QlogTarget	target = {0};
	int			i = 0;
	ErrorContextCallback context = {error_context_stack, batch_name_element, &i};

	qlog_delay_target(&batch->queue, batch->name, batch->times, &target);
	error_context_stack = &context;
	for (i = 0; i < batch->payloads.n; i++)
	{
		if (i % INTERRUPT_EVERY == 0)
			CHECK_FOR_INTERRUPTS();
		if (batch->payloads.nulls[i])
			qlog_arg_missing("payloads");
		batch_find_target(batch, i, &target);
		push_element(batch, i, &target, &ids->ids[i]);
	}
	error_context_stack = context.previous;
}

/*
 * Check the array arguments, stage the messages, and return their ids in result_context. An empty
 * batch does not look the queue up.
 */
static Ids *
push_batch(FunctionCallInfo fcinfo, bool binary, MemoryContext result_context)
{
	Batch		batch = {.binary = binary, .times = qlog_args_padded(fcinfo, ARG_TIMES + QLOG_TIME_COUNT) + ARG_TIMES};
	Ids		   *ids;

	if (PG_NARGS() > ARG_ON_DUPLICATE)
		qlog_longer_form_check_push(fcinfo, binary ? "queue_push_batch_bytea" : "queue_push_batch", TEXTARRAYOID);
	qlog_enter(binary ? "queue_push_batch_bytea()" : "queue_push_batch()");
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	qlog_require(fcinfo, ARG_PAYLOADS, "payloads");
	batch.name = qlog_queue_name(fcinfo->args[ARG_QUEUE].value);
	batch.payloads = batch_array_arg(fcinfo, ARG_PAYLOADS, "payloads");
	batch.partitions = batch_array_arg(fcinfo, ARG_PARTITIONS, "partitions");
	batch.headers = batch_array_arg(fcinfo, ARG_HEADERS, "headers");
	batch.dedup_ids = batch_array_arg(fcinfo, ARG_DEDUP_IDS, "dedup_ids");
	batch_check_length(&batch.partitions, &batch.payloads, "partitions");
	batch_check_length(&batch.headers, &batch.payloads, "headers");
	batch_check_length(&batch.dedup_ids, &batch.payloads, "dedup_ids");
	batch.has_priority = qlog_arg_given(fcinfo, ARG_PRIORITY);
	if (batch.has_priority)
	{
		batch.priority = PG_GETARG_INT64(ARG_PRIORITY);
		qlog_priority_put(&batch.common, batch.priority);
	}
	ids = batch_make_ids(result_context, batch.payloads.n);
	if (ids->n > 0)
	{
		qlog_queue_for_push(batch.name, &batch.queue);
		if (qlog_arg_given(fcinfo, ARG_ON_DUPLICATE))
			qlog_payload_on_duplicate(&batch.common, PG_GETARG_DATUM(ARG_ON_DUPLICATE), &batch.queue, batch.name);
		push_all(&batch, ids);
	}
	return ids;
}

static Ids *
push_text(FunctionCallInfo fcinfo, MemoryContext result_context)
{
	return push_batch(fcinfo, false, result_context);
}

static Ids *
push_bytea(FunctionCallInfo fcinfo, MemoryContext result_context)
{
	return push_batch(fcinfo, true, result_context);
}

/* QcJsonVisit: append an element to a JsonArray. */
static void
batch_note_span(void *arg, size_t offset, size_t len)
{
	JsonArray  *array = arg;

	CHECK_FOR_INTERRUPTS();
	if (array->n == array->max)
	{
		array->max *= 2;
		array->spans = repalloc_huge(array->spans, (Size) array->max * sizeof(JsonSpan));
	}
	array->spans[array->n++] = (JsonSpan) {(uint32) offset, (uint32) len};
}

/*
 * Check and split a JSON array in one pass. If that fails, PostgreSQL's parser either raises the
 * error or finds the text valid. It is then deeply nested, or no array.
 */
static JsonArray
batch_split_json(Datum payloads)
{
	text	   *value = DatumGetTextPP(payloads);
	size_t		len = VARSIZE_ANY_EXHDR(value);
	JsonArray	array = {.text = VARDATA_ANY(value), .max = 128};

	array.spans = palloc(array.max * sizeof(JsonSpan));
	if (qc_json_split(array.text, len, false, batch_note_span, &array))
		return array;
	qlog_json_check(array.text, (int) len);
	array.n = 0;
	if (!qc_json_split(array.text, len, true, batch_note_span, &array))
		qlog_arg_invalid("payloads", "It must be a JSON array.");
	return array;
}

/* Stage each element, and return the ids in result_context. `payload` has the common headers. */
static Ids *
push_json_elements(const QlogTarget *target, const JsonArray *array, QlogPayload payload,
				   MemoryContext result_context)
{
	Ids		   *ids = batch_make_ids(result_context, array->n);
	int			i = 0;
	ErrorContextCallback context = {error_context_stack, batch_name_element, &i};

	error_context_stack = &context;
	for (i = 0; i < array->n; i++)
	{
		if (i % INTERRUPT_EVERY == 0)
			CHECK_FOR_INTERRUPTS();
		payload.data = array->text +array->spans[i].offset;
		payload.len = array->spans[i].len;
		qlog_push(target, &payload, ids->ids[i].data);
	}
	error_context_stack = context.previous;
	return ids;
}

/* Check the arguments of queue_push_batch_json, and stage all elements for one partition. */
static Ids *
push_json(FunctionCallInfo fcinfo, MemoryContext result_context)
{
	QlogPayload payload = {0};
	QlogName	name;
	QlogName	partition = {"", 0};
	QlogQueue	queue;
	QlogTarget	target;
	JsonArray	array;

	qlog_enter("queue_push_batch_json()");
	qlog_require(fcinfo, JSON_ARG_QUEUE, "queue");
	qlog_require(fcinfo, JSON_ARG_PAYLOADS, "payloads");
	name = qlog_queue_name(fcinfo->args[JSON_ARG_QUEUE].value);
	if (!fcinfo->args[JSON_ARG_PARTITION].isnull)
		partition = qlog_partition_name(fcinfo->args[JSON_ARG_PARTITION].value);
	if (!fcinfo->args[JSON_ARG_HEADERS].isnull)
		qlog_payload_headers(&payload, fcinfo->args[JSON_ARG_HEADERS].value);
	array = batch_split_json(fcinfo->args[JSON_ARG_PAYLOADS].value);
	qlog_queue_for_push(name, &queue);
	qlog_partition_for_push(&queue, name, partition, &target);
	qlog_delay_target(&queue, name, qlog_args_padded(fcinfo, JSON_ARG_TIMES + QLOG_TIME_COUNT) + JSON_ARG_TIMES, &target);
	return push_json_elements(&target, &array, payload, result_context);
}

/* Stage the whole batch with `push` on the first call, then return one id per call. */
static Datum
batch_return_ids(FunctionCallInfo fcinfo, Ids *(*push) (FunctionCallInfo, MemoryContext))
{
	FuncCallContext *call;
	Ids		   *ids;

	if (SRF_IS_FIRSTCALL())
	{
		call = SRF_FIRSTCALL_INIT();
		call->user_fctx = push(fcinfo, call->multi_call_memory_ctx);
	}
	call = SRF_PERCALL_SETUP();
	ids = call->user_fctx;
	if (ids->next < ids->n)
		SRF_RETURN_NEXT(call, UUIDPGetDatum(&ids->ids[ids->next++]));
	SRF_RETURN_DONE(call);
}

Datum
queue_push_batch_text(PG_FUNCTION_ARGS)
{
	return batch_return_ids(fcinfo, push_text);
}

Datum
queue_push_batch_bytea(PG_FUNCTION_ARGS)
{
	return batch_return_ids(fcinfo, push_bytea);
}

Datum
queue_push_batch_json(PG_FUNCTION_ARGS)
{
	return batch_return_ids(fcinfo, push_json);
}
