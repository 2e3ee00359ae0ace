/*
 * send.c
 *		pgmq.send and send_batch, and the functions that set the counter and restore messages.
 */
#include "pg/pgmq/send.h"

#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_type.h"
#include "catalog/pg_collation.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "parser/parse_func.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/jsonb.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"

#include "pg/base/compat.h"
#include "pg/base/jsonb_text.h"
#include "pg/base/times.h"
#include "pg/catalog/partition.h"
#include "pg/catalog/restore.h"
#include "pg/push/message.h"
#include "pg/push/numbers.h"
#include "pg/pgmq/notify.h"
#include "pg/shared/gate.h"
#include "pg/dump/table_restore.h"
#include "pg/xact/arena.h"
#include "pg/xact/keyed.h"

#include "core/format/logfile.h"

#define GROUP_HEADER	"x-pgmq-group"
#define DEFAULT_GROUP	"_default_fifo_group"
#define SEEN_FUNCTION	"_id_floor"

/* Arguments of both functions. Headers, a delay or both may follow. */
enum
{
	ARG_QUEUE,
	ARG_MESSAGE,
	ARG_OPTIONAL
};

PG_FUNCTION_INFO_V1(pgmq_send);
PG_FUNCTION_INFO_V1(pgmq_send_batch);
PG_FUNCTION_INFO_V1(pgmq_last_number);
PG_FUNCTION_INFO_V1(pgmq_set_number);
PG_FUNCTION_INFO_V1(pgmq_restore);

/*
 * The numbers that this transaction has sent, including those that it has rolled back. They are noted only
 * once it has given an id that is not above the counter. Number 0 stands for "this queue's are all here".
 */
typedef struct SentNumber
{
	uint64		queue;
	uint64		number;
} SentNumber;

static QlogKeyed sent;

static bool
send_is_noted(const PgmqQueue *queue, uint64 number)
{
	return qlog_keyed_find(&sent, &(SentNumber) {queue->queue.id, number}) != NULL;
}

static void
send_note(const PgmqQueue *queue, uint64 number)
{
	if (!send_is_noted(queue, number))
		qlog_keyed_add(&sent, &(SentNumber) {queue->queue.id, number}, sizeof(SentNumber), sizeof(SentNumber));
}

/* Return the partition for a message's group. A text that is no valid name is replaced by its digest. */
static QlogName
send_partition(NullableDatum headers)
{
	Jsonb	   *object = headers.isnull ? NULL : DatumGetJsonbP(headers.value);
	JsonbValue	found;
	const char *text;
	size_t		len;

	if (object == NULL || !JB_ROOT_IS_OBJECT(object) ||
		getKeyJsonValueFromContainer(&object->root, GROUP_HEADER, strlen(GROUP_HEADER), &found) == NULL || found.type == jbvNull)
		return (QlogName) {"", 0};
	if (found.type == jbvString)
		text = pnstrdup(found.val.string.val, found.val.string.len);

	else
		text = JsonbToCString(NULL, &JsonbValueToJsonb(&found)->root, 0);

	len = strlen(text);
	if (strcmp(text, DEFAULT_GROUP) == 0)
		return (QlogName) {"", 0};
	if (qc_name_check(text, len) != QC_NAME_OK)
		text = psprintf("#%016llx", (unsigned long long) qc_digest(text, len));

	return (QlogName) {text, (uint16) strlen(text)};
}

/* Give a payload the bytes and the dedup id that a dump has for it. */
static void
send_restore_payload(const NullableDatum *extras, QlogPayload *payload)
{
	PgmqExtra	exact = extras[PGMQ_MESSAGE_BYTES].isnull ? PGMQ_MESSAGE_TEXT : PGMQ_MESSAGE_BYTES;

	if (!extras[exact].isnull)
	{
		const struct varlena *data = PG_DETOAST_DATUM_PACKED(extras[exact].value);

		payload->data = VARDATA_ANY(data);
		payload->len = VARSIZE_ANY_EXHDR(data);
		payload->binary = exact == PGMQ_MESSAGE_BYTES;
		if (!payload->binary)
			qlog_json_check(payload->data, (int) payload->len);
	}
	if (!extras[PGMQ_HEADERS_TEXT].isnull)
		qlog_payload_headers(payload, extras[PGMQ_HEADERS_TEXT].value);
	if (!extras[PGMQ_DEDUP_ID].isnull)
		qlog_payload_dedup(payload, extras[PGMQ_DEDUP_ID].value);
}

/*
 * Stage a message that is visible from `due` on, or after the queue's own delay if that is 0. Returns its number.
 * `extras` has a value for each PgmqExtra, or is NULL. *vt is set to the time that the table shows, unless `vt` is NULL.
 */
static int64
send_message(const PgmqQueue *queue, NullableDatum message, NullableDatum headers, int64 due, const QlogHistory *history,
			 const NullableDatum *extras, TimestampTz *vt)
{
	const text *data = message.isnull ? NULL : qlog_jsonb_text(message.value);
	QlogPayload payload = {.data = data == NULL ? "" : VARDATA_ANY(data), .len = data == NULL ? 0 : VARSIZE_ANY_EXHDR(data),
		.binary = data == NULL, .history = history};
	NullableDatum times[QLOG_TIME_COUNT] = {{TimestampTzGetDatum(qlog_timestamptz(due)), due == 0}, {0, true}, {0, true}};
	bool		has_partition = extras != NULL && !extras[PGMQ_PARTITION].isnull;
	QlogName	partition;
	QlogTarget	target;
	uint8		id[QC_ID_SIZE];

	if (!headers.isnull)
	{
		data = qlog_jsonb_text(headers.value);
		payload.headers = VARDATA_ANY(data);
		payload.headers_len = VARSIZE_ANY_EXHDR(data);
	}
	if (extras != NULL)
		send_restore_payload(extras, &payload);
	partition = has_partition ? qlog_partition_name(extras[PGMQ_PARTITION].value) : send_partition(headers);
	qlog_partition_for_push(&queue->queue, queue->name, partition, &target);
	qlog_delay_target(&queue->queue, queue->name, times, &target);
	if (extras != NULL && !extras[PGMQ_EXPIRES_AT].isnull)
	{
		TimestampTz at = DatumGetTimestampTz(extras[PGMQ_EXPIRES_AT].value);

		target.expires_at = TIMESTAMP_IS_NOEND(at) ? 0 : qlog_pgmq_due(at);
	}
	qlog_push(&target, &payload, id);

	/*
	 * Several messages of a dump may rightly have one dedup id. The first keeps it taken, and none
	 * is left out.
	 */
	if (payload.dedup_id != NULL && history != NULL && memcmp(id, history->id, QC_ID_SIZE) != 0)
	{
		target.dedup_us = 0;
		qlog_push(&target, &payload, id);
	}

	/*
	 * A table on the server queue_copy may bring this message again. Of the settings of a restore,
	 * pgmq's trigger leaves this one.
	 */
	if (extras != NULL && !check_function_bodies)
	{
		QlogRestoredRow row = {.id = id, .payload = payload.data, .payload_len = payload.len, .partition = partition};

		qlog_restored_note(get_relname_relid("_dumped_messages", get_namespace_oid("pgmq", true)), queue->name, &row);
	}
	if (vt != NULL)
		*vt = target.side != 0 ? qlog_timestamptz(target.due) : GetCurrentTransactionStartTimestamp();
	if (sent.count > 0)
		send_note(queue, qc_id_number(id));
	return (int64) qc_id_number(id);
}

/*
 * A queue can begin anew while its archive stays, as in a copy of the database. So before the first number
 * is drawn, the extension is asked which ones it has seen.
 */
static void
send_continue_numbers(const PgmqQueue *queue)
{
	static uint64 counting;		/* the last queue that was seen to have drawn a number */
	Oid			type = TEXTOID;
	Oid			function;
	int64		least;

	if (queue->queue.id == counting)
		return;
	if (qlog_number_last(&queue->queue) > 0)
	{
		counting = queue->queue.id;
		return;
	}
	function = LookupFuncName(list_make2(makeString(pstrdup(PGMQ_SCHEMA)), makeString(pstrdup(SEEN_FUNCTION))), 1, &type, true);
	if (!OidIsValid(function) || get_func_rettype(function) != INT8OID)
		return;
	least = DatumGetInt64(OidFunctionCall1Coll(function, DEFAULT_COLLATION_OID, CStringGetTextDatum(queue->name.text)));
	if (least > 0)
		qlog_number_raise(&queue->queue, (uint64) least);
}

/* Open the queue and read the optional arguments of any overload. Returns `due` for send_message. */
static int64
send_begin(FunctionCallInfo fcinfo, PgmqQueue *queue, NullableDatum *headers)
{
	int			last = PG_NARGS() - 1;
	Oid			type = last < ARG_OPTIONAL ? InvalidOid : qlog_arg_type(fcinfo, last);
	bool		delays = type == INT4OID || type == TIMESTAMPTZOID;

	qlog_pgmq_open(fcinfo, ACL_INSERT, queue);
	send_continue_numbers(queue);
	*headers = last - delays >= ARG_OPTIONAL ? fcinfo->args[ARG_OPTIONAL] : (NullableDatum) {0, true};
	if (!delays || (type == INT4OID && !PG_ARGISNULL(last) && PG_GETARG_INT32(last) == 0))
		return 0;
	return qlog_pgmq_due(qlog_pgmq_time(fcinfo, last, type));
}

/* The set must end after its one row. Otherwise the call is repeated for each row of another set in the select list. */
Datum
pgmq_send(PG_FUNCTION_ARGS)
{
	FuncCallContext *call;
	PgmqQueue	queue;
	NullableDatum headers;
	int64		due;
	int64		number;

	if (!SRF_IS_FIRSTCALL())
	{
		call = SRF_PERCALL_SETUP();
		SRF_RETURN_DONE(call);
	}
	qlog_enter("pgmq.send()");
	due = send_begin(fcinfo, &queue, &headers);
	number = send_message(&queue, fcinfo->args[ARG_MESSAGE], headers, due, NULL, NULL, NULL);
	qlog_pgmq_notify(&queue);
	call = SRF_FIRSTCALL_INIT();
	SRF_RETURN_NEXT(call, Int64GetDatum(number));
}

/* Take an array of jsonb apart, and return the number of its elements. */
static int
send_elements(NullableDatum array, Datum **values, bool **nulls)
{
	int			n = 0;

	if (!array.isnull)
		deconstruct_array(DatumGetArrayTypeP(array.value), JSONBOID, -1, false, TYPALIGN_INT, values, nulls, &n);
	return n;
}

Datum
pgmq_send_batch(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	PgmqQueue	queue;
	NullableDatum headers;
	Datum	   *values[2] = {NULL, NULL};
	bool	   *nulls[2] = {NULL, NULL};
	int			n = send_elements(fcinfo->args[ARG_MESSAGE], &values[0], &nulls[0]);
	int			nheaders;
	int64		due;
	MemoryContext context;

	qlog_enter("pgmq.send_batch()");
	if (n == 0)
		ereport(ERROR,
				(errcode(ERRCODE_RAISE_EXCEPTION),
				 errmsg("msgs must have at least one message")));
	due = send_begin(fcinfo, &queue, &headers);
	nheaders = send_elements(headers, &values[1], &nulls[1]);
	if (!headers.isnull && nheaders != n)
		ereport(ERROR,
				(errcode(ERRCODE_RAISE_EXCEPTION),
				 errmsg("headers has %d elements, but msgs has %d", nheaders, n),
				 errhint("Give one element for each message, or NULL for the whole array.")));
	InitMaterializedSRF(fcinfo, MAT_SRF_USE_EXPECTED_DESC);
	context = AllocSetContextCreate(CurrentMemoryContext, "qlog sent message", ALLOCSET_DEFAULT_SIZES);
	for (int i = 0; i < n; i++)
	{
		MemoryContext caller = MemoryContextSwitchTo(context);
		NullableDatum its_headers = nheaders == 0 ? headers : (NullableDatum) {values[1][i], nulls[1][i]};
		int64		number = send_message(&queue, (NullableDatum) {values[0][i], nulls[0][i]}, its_headers, due, NULL, NULL, NULL);
		Datum		value = Int64GetDatum(number);
		bool		null = false;

		tuplestore_putvalues(result->setResult, result->setDesc, &value, &null);
		MemoryContextSwitchTo(caller);
		MemoryContextReset(context);
		CHECK_FOR_INTERRUPTS();
	}
	MemoryContextDelete(context);
	qlog_pgmq_notify(&queue);
	return (Datum) 0;
}

/* ---- given numbers ---- */

/* Any role can make a table for a queue to which it may push, so owning the table is not enough. */
static void
send_check_owner(const PgmqQueue *queue)
{
	QlogActing	caller;

	if (!has_privs_of_role(GetUserId(), queue->owner))
		aclcheck_error(ACLCHECK_NOT_OWNER, OBJECT_TABLE, get_rel_name(queue->table));
	caller = qlog_act_as(queue->owner);
	qlog_acl_check_owner(&queue->queue, queue->name);
	qlog_stop_acting(caller);
}

static void
send_forget_noted(void *arg)
{
	(void) arg;
	sent = (QlogKeyed) {0};
}

/* Might this transaction have sent the number? A search of its messages for each row would take quadratic time. */
static bool
send_may_have_sent(const PgmqQueue *queue, uint64 number)
{
	if (!send_is_noted(queue, 0))
	{
		MemoryContextCallback *at_end = MemoryContextAllocZero(qlog_stage_context(), sizeof(MemoryContextCallback));
		QlogHorizon horizon = qlog_stage_horizon(InvalidCommandId);
		QlogBacklog *scan;
		const QlogBacklogRow *row;

		at_end->func = send_forget_noted;
		MemoryContextRegisterResetCallback(qlog_stage_context(), at_end);

		/* A rollback to a savepoint can bring deleted messages back. */
		horizon.nfinishes = 0;
		scan = qlog_pgmq_scan(queue, horizon, NULL, QLOG_STATE_BIT(QLOG_STATE_UNCOMMITTED), NULL);
		while (scan != NULL && (row = qlog_backlog_next(scan)) != NULL)
			send_note(queue, qc_id_number(row->message.id));
		send_note(queue, 0);
	}
	return send_is_noted(queue, number);
}

/* Raise an error unless a restored message can have this number. */
static void
send_check_number(const PgmqQueue *queue, int64 given)
{
	uint64		number = (uint64) given;
	PgmqIds		ids = {&number, 1};
	uint32		states = PGMQ_STATES;
	QlogBacklog *scan;

	if (given < 1)
		qlog_arg_invalid("msg_id", "It must be at least 1.");
	(void) qlog_pgmq_exclude_others(queue, true);
	if (number > qlog_number_last(&queue->queue))
		return;
	if (!send_may_have_sent(queue, number))
		states &= ~QLOG_STATE_BIT(QLOG_STATE_UNCOMMITTED);
	scan = qlog_pgmq_scan(queue, qlog_stage_horizon(InvalidCommandId), NULL, states, &ids);
	if (scan != NULL && qlog_backlog_next(scan) != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_UNIQUE_VIOLATION),
				 errmsg("queue \"%s\" already has a message with msg_id " INT64_FORMAT, queue->name.text, given),
				 errhint("Leave msg_id out to get a new one.")));
}

/* A dump has the whole id, whose time is finer than enqueued_at, and the time of the commit. */
static void
send_restore_history(const NullableDatum *extras, QlogHistory *history)
{
	if (!extras[PGMQ_MESSAGE_ID].isnull)
	{
		const uint8 *id = (const uint8 *) DatumGetPointer(extras[PGMQ_MESSAGE_ID].value);

		if (!qc_id_is_numbered(id) || qc_id_number(id) != qc_id_number(history->id))
			qlog_arg_invalid("message_id", "It must hold the number msg_id.");
		memcpy(history->id, id, QC_ID_SIZE);
	}
	if (!extras[PGMQ_PUSHED_AT].isnull)
		history->pushed_at = qlog_pgmq_due(DatumGetTimestampTz(extras[PGMQ_PUSHED_AT].value));
}

static void
send_row(const PgmqQueue *queue, PgmqRecord *row, const NullableDatum *extras)
{
	int64		due = row->nulls[PGMQ_VT] ? 0 : qlog_pgmq_due(DatumGetTimestampTz(row->values[PGMQ_VT]));
	int32		reads = row->nulls[PGMQ_READ_CT] ? 0 : DatumGetInt32(row->values[PGMQ_READ_CT]);
	QlogHistory history = {.attempts = (uint32) Max(reads, 0), .keeps_number = !row->nulls[PGMQ_MSG_ID]};
	TimestampTz vt;

	history.pushed_at = row->nulls[PGMQ_ENQUEUED_AT] ? qlog_now() : qlog_pgmq_due(DatumGetTimestampTz(row->values[PGMQ_ENQUEUED_AT]));
	qc_id_set_micros(history.id, history.pushed_at);
	if (history.keeps_number)
	{
		send_check_owner(queue);
		send_check_number(queue, DatumGetInt64(row->values[PGMQ_MSG_ID]));
		qlog_number_raise(&queue->queue, (uint64) DatumGetInt64(row->values[PGMQ_MSG_ID]));
		qc_id_set_number(history.id, (uint64) DatumGetInt64(row->values[PGMQ_MSG_ID]));
	}
	else
		send_continue_numbers(queue);
	if (extras != NULL)
		send_restore_history(extras, &history);
	row->values[PGMQ_MSG_ID] =
		Int64GetDatum(send_message(queue, (NullableDatum) {row->values[PGMQ_MESSAGE], row->nulls[PGMQ_MESSAGE]},
								   (NullableDatum) {row->values[PGMQ_HEADERS], row->nulls[PGMQ_HEADERS]}, due, &history, extras, &vt));
	row->values[PGMQ_READ_CT] = Int32GetDatum((int32) history.attempts);
	row->values[PGMQ_ENQUEUED_AT] = TimestampTzGetDatum(qlog_timestamptz(history.pushed_at));
	row->values[PGMQ_VT] = TimestampTzGetDatum(vt);
	row->nulls[PGMQ_MSG_ID] = row->nulls[PGMQ_READ_CT] = row->nulls[PGMQ_ENQUEUED_AT] = row->nulls[PGMQ_VT] = false;

	/* The time of a last read is not stored, so that of the send stands in for it (record.c). */
	row->values[PGMQ_LAST_READ_AT] = row->values[PGMQ_ENQUEUED_AT];
	row->nulls[PGMQ_LAST_READ_AT] = history.attempts == 0;
}

void
qlog_pgmq_insert(const PgmqQueue *queue, PgmqRecord *row)
{
	send_row(queue, row, NULL);
}

/* pgmq._restore: the arguments after the queue's name are the columns of a row, and then its extras. */
Datum
pgmq_restore(PG_FUNCTION_ARGS)
{
	PgmqQueue	queue;
	PgmqRecord	row;

	qlog_enter("pgmq._restore()");
	qlog_require(fcinfo, ARG_QUEUE, "queue_name");
	qlog_restore_before_message(qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE)));
	qlog_pgmq_open(fcinfo, ACL_INSERT, &queue);
	qlog_require(fcinfo, 1 + PGMQ_MSG_ID, "msg_id");
	for (int i = 0; i < PGMQ_COLUMNS; i++)
	{
		row.values[i] = PG_GETARG_DATUM(1 + i);
		row.nulls[i] = PG_ARGISNULL(1 + i);
	}
	send_row(&queue, &row, &fcinfo->args[1 + PGMQ_COLUMNS]);
	PG_RETURN_VOID();
}

Datum
pgmq_last_number(PG_FUNCTION_ARGS)
{
	PgmqQueue	queue;

	qlog_enter_read();
	qlog_pgmq_open_for_figures(fcinfo, &queue);
	PG_RETURN_INT64((int64) qlog_number_last(&queue.queue));
}

Datum
pgmq_set_number(PG_FUNCTION_ARGS)
{
	PgmqQueue	queue;

	qlog_enter("pgmq._set_last_id()");
	qlog_pgmq_open(fcinfo, ACL_SELECT, &queue);
	send_check_owner(&queue);
	qlog_require(fcinfo, 1, "last_id");

	/* Dumps of earlier releases have this in the place of the last id. */
	if (PG_GETARG_INT64(1) == PG_INT64_MIN)
		ereport(WARNING,
				(errmsg("the dump may lack messages of queue \"%s\" that were finished while it was taken", queue.name.text),
				 errdetail("The dumped tables are older, so they lack the archived rows and the results of these messages too.")));
	if (PG_GETARG_INT64(1) > 0)
		qlog_number_raise(&queue.queue, (uint64) PG_GETARG_INT64(1));
	PG_RETURN_VOID();
}
