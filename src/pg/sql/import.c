/*
 * import.c
 *		queue_import and queue_restore: a push that keeps the id and the history of its message.
 *
 * A ledger, which is a table of the caller's, makes an import repeatable. The id is inserted there
 * in the transaction that pushes, so both commit or neither does. Unlike a dedup id, this needs no
 * shared memory and has no time limit.
 */
#include "postgres.h"

#include "catalog/pg_class.h"
#include "catalog/pg_type.h"
#include "executor/executor.h"
#include "executor/spi.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/uuid.h"

#include "pg/base/compat.h"
#include "pg/base/times.h"
#include "pg/catalog/definition.h"
#include "pg/catalog/partition.h"
#include "pg/jobs/jobs.h"
#include "pg/jobs/permits.h"
#include "pg/group/copies.h"
#include "pg/group/group.h"
#include "pg/push/message.h"
#include "pg/push/numbers.h"
#include "pg/shared/gate.h"
#include "pg/sql/message_row.h"
#include "pg/sql/push.h"

/* Arguments. */
enum
{
	ARG_QUEUE,
	ARG_MESSAGE,
	ARG_LEDGER
};

PG_FUNCTION_INFO_V1(queue_import);
PG_FUNCTION_INFO_V1(queue_restore);

/* The prepared INSERT of one call site. It lives as long as the calling query. */
typedef struct Ledger
{
	Oid			table;
	SPIPlanPtr	plan;			/* NULL if there is none yet */
	MemoryContextCallback release;
} Ledger;

/* Raise 22023 unless the ledger has a column for the ids and survives a crash, as the queue does. */
static void
import_check_ledger(Oid ledger)
{
	if (get_atttype(ledger, get_attnum(ledger, "message_id")) != UUIDOID ||
		get_rel_persistence(ledger) != RELPERSISTENCE_PERMANENT)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("relation cannot serve as the ledger of an import"),
				 errdetail("A ledger has a unique column \"message_id\" of type uuid, and is neither temporary nor unlogged."),
				 errhint("Create one with CREATE TABLE imported (message_id uuid PRIMARY KEY).")));
}

static void
import_release_plan(void *arg)
{
	Ledger	   *ledger = arg;

	if (ledger->plan != NULL)
		(void) SPI_freeplan(ledger->plan);
	ledger->plan = NULL;
}

static char *
import_ledger_name(Oid table)
{
	return quote_qualified_identifier(get_namespace_name(get_rel_namespace(table)), get_rel_name(table));
}

/* Return the plan that inserts into this table. The caller is connected to SPI. */
static SPIPlanPtr
import_prepare(FmgrInfo *site, Oid table)
{
	Ledger	   *ledger = site->fn_extra;
	Oid			type = UUIDOID;
	char	   *name;
	SPIPlanPtr	plan;

	if (ledger == NULL)
	{
		ledger = site->fn_extra = MemoryContextAllocZero(site->fn_mcxt, sizeof(Ledger));
		ledger->release = (MemoryContextCallback) {.func = import_release_plan, .arg = ledger};
		MemoryContextRegisterResetCallback(site->fn_mcxt, &ledger->release);
	}
	if (ledger->plan != NULL && ledger->table == table)
		return ledger->plan;
	import_release_plan(ledger);
	LockRelationOid(table, AccessShareLock);
	import_check_ledger(table);
	name = import_ledger_name(table);
	plan = SPI_prepare(psprintf("INSERT INTO %s (message_id) VALUES ($1) ON CONFLICT (message_id) DO NOTHING", name),
					   1, &type);
	if (plan == NULL || SPI_keepplan(plan) != 0)
		ereport(ERROR,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg_internal("could not prepare the insertion into %s", name)));
	ledger->table = table;
	ledger->plan = plan;
	return plan;
}

/*
 * Enter an id in the ledger with the caller's rights, and return false if it was there. If another
 * transaction is entering the same id, this waits for its outcome.
 */
static bool
import_enter_id(FmgrInfo *site, Oid ledger, const QlogMessageRow *row)
{
	Datum		id = row->values[QLOG_FIELD_MESSAGE_ID];
	bool		entered;

	if (row->nulls[QLOG_FIELD_MESSAGE_ID])
		qlog_arg_invalid("message_id", "A ledger cannot record a message without an id.");
	(void) SPI_connect();
	if (SPI_execute_plan(import_prepare(site, ledger), &id, NULL, false, 0) != SPI_OK_INSERT)
		ereport(ERROR,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg_internal("could not insert into the ledger")));
	entered = SPI_processed > 0;
	(void) SPI_finish();
	return entered;
}

/* Take back the id that import_enter_id has just entered. */
static void
import_remove_id(Oid ledger, Datum id)
{
	Oid			type = UUIDOID;

	(void) SPI_connect();
	if (SPI_execute_with_args(psprintf("DELETE FROM %s WHERE message_id OPERATOR(pg_catalog.=) $1", import_ledger_name(ledger)),
							  1, &type, &id, NULL, false, 0) != SPI_OK_DELETE)
		ereport(ERROR,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg_internal("could not delete from the ledger")));
	(void) SPI_finish();
}

/* Return a time field in microseconds since the Unix epoch, or `otherwise` if it is NULL. */
static int64
import_time(const QlogMessageRow *row, QlogField field, const char *name, int64 otherwise)
{
	if (row->nulls[field])
		return otherwise;
	if (TIMESTAMP_NOT_FINITE(DatumGetTimestampTz(row->values[field])))
		qlog_arg_invalid(name, "It must be finite.");
	return qlog_unix_us(DatumGetTimestampTz(row->values[field]));
}

/* Read the id and the history. */
static void
import_history(const QlogMessageRow *row, QlogHistory *history)
{
	int32		attempts = row->nulls[QLOG_FIELD_ATTEMPTS] ? 0 : DatumGetInt32(row->values[QLOG_FIELD_ATTEMPTS]);

	if (attempts < 0)
		qlog_arg_invalid("attempts", "It must not be negative.");
	history->attempts = (uint32) attempts;
	history->pushed_at = import_time(row, QLOG_FIELD_PUSHED_AT, "pushed_at", qlog_now());
	if (row->nulls[QLOG_FIELD_MESSAGE_ID])
		qlog_uuid_make(history->id);
	else
		qlog_push_choose_id(history, row->values[QLOG_FIELD_MESSAGE_ID]);
}

/* Read the payload, the headers and the dedup id. */
static void
import_payload(const QlogMessageRow *row, QlogPayload *payload)
{
	struct varlena *value;

	if (row->nulls[QLOG_FIELD_PAYLOAD] == row->nulls[QLOG_FIELD_PAYLOAD_BYTES])
		qlog_arg_invalid("message", "It must have either \"payload\" or \"payload_bytes\".");
	payload->binary = row->nulls[QLOG_FIELD_PAYLOAD];
	value = PG_DETOAST_DATUM_PACKED(row->values[payload->binary ? QLOG_FIELD_PAYLOAD_BYTES : QLOG_FIELD_PAYLOAD]);
	payload->data = VARDATA_ANY(value);
	payload->len = VARSIZE_ANY_EXHDR(value);
	if (!row->nulls[QLOG_FIELD_HEADERS])
	{
		value = PG_DETOAST_DATUM_PACKED(row->values[QLOG_FIELD_HEADERS]);
		payload->headers = VARDATA_ANY(value);
		payload->headers_len = VARSIZE_ANY_EXHDR(value);
	}
	if (!row->nulls[QLOG_FIELD_DEDUP_ID])
		qlog_payload_dedup(payload, row->values[QLOG_FIELD_DEDUP_ID]);
}

static bool
import_field_is(const QlogMessageRow *row, QlogField field, const char *value)
{
	return !row->nulls[field] && strcmp(TextDatumGetCString(row->values[field]), value) == 0;
}

/* Is this a long job whose steps were left behind? It cannot find them with a new id, or in another consumer group. */
static bool
import_lacks_steps(QlogName name, const QlogMessageRow *row)
{
	QlogQueue	queue;

	if (!import_field_is(row, QLOG_FIELD_REASON, QLOG_REASON_LONG_JOB) || import_field_is(row, QLOG_FIELD_STATE, "dead"))
		return false;
	qlog_queue_for_push(name, &queue);
	return row->nulls[QLOG_FIELD_MESSAGE_ID] || !qlog_jobs_has_steps(row->values[QLOG_FIELD_MESSAGE_ID], &queue);
}

static void
import_warn_of_steps(QlogName queue, const uint8 *id)
{
	ereport(WARNING,
			(errmsg("long job %s is imported into queue \"%.*s\" without its steps",
					DatumGetCString(DirectFunctionCall1(uuid_out, PointerGetDatum(id))), QLOG_NAME(queue)),
			 errdetail("The job is ready at once, and starts from its first step again."),
			 errhint("If it must not repeat its steps, roll back or delete it. It finds them only with its id, and in a consumer group of the same name.")));
}

/* Has the group one of these copies, in any state? QLOG_ALL_GROUPS asks for any group. */
static bool
import_group_has(List *copies, uint64 group)
{
	for (int i = 0; i < list_length(copies); i++)
		if (qlog_copy_holder(list_nth(copies, i), group) != NULL)
			return true;
	return false;
}

/* Return whether the queue has the message. If so, set *lacking to the names of the groups that do not, as Strings. */
static bool
import_is_present(const QlogQueue *queue, const uint8 *id, List **lacking)
{
	List	   *copies = queue->own ? NIL : qlog_copies(queue->id, queue->log, id);
	bool		is_present = import_group_has(copies, QLOG_ALL_GROUPS);
	List	   *groups = is_present ? qlog_definition_groups(queue) : NIL;

	for (int i = 0; i < list_length(groups); i++)
	{
		const char *name = strVal(list_nth(groups, i));
		uint64		group;

		if (qlog_group_find(queue, (QlogName) {name, (uint16) strlen(name)}, &group) == QLOG_GROUP_THERE &&
			!import_group_has(copies, group))
			*lacking = lappend(*lacking, list_nth(groups, i));
	}
	list_free_deep(copies);
	return is_present;
}

/*
 * Let a restored message keep its number. With a new one it would be another message, which neither its dedup id, its
 * steps nor a second restore would know. Raises 22023 if it has no number, and 23505 if another message has that.
 */
static void
import_keep_number(const QlogQueue *queue, QlogName name, QlogHistory *history)
{
	List	   *copies;

	if (!qc_id_is_numbered(history->id))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("cannot restore a message without a number into numbered queue \"%.*s\"", QLOG_NAME(name)),
				 errhint("Use queue_import(), which gives the message a new number.")));
	copies = queue->own ? NIL : qlog_copies_numbered(queue->id, queue->log, qc_id_number(history->id));
	for (int i = 0; i < list_length(copies); i++)
	{
		const QlogCopy *copy = list_nth(copies, i);

		if (copy->n > 0 && memcmp(copy->id, history->id, QC_ID_SIZE) != 0)
			ereport(ERROR,
					(errcode(ERRCODE_UNIQUE_VIOLATION),
					 errmsg("queue \"%.*s\" has another message with the number %llu",
							QLOG_NAME(name), (unsigned long long) qc_id_number(history->id)),
					 errhint("Use queue_import(), which gives the message a new number.")));
	}
	list_free_deep(copies);
	qlog_number_raise(queue, qc_id_number(history->id));
	history->keeps_number = true;
}

/*
 * Find the message's partition and set its times. The queue's option "delay" does not apply, as
 * the message has served its delay. A dedup id whose window is over is kept but not claimed,
 * because a later message of the export may rightly have the same one.
 */
static void
import_target(QlogName name, const QlogMessageRow *row, QlogTarget *target)
{
	int64		now = qlog_now();
	int64		due = import_time(row, QLOG_FIELD_DELIVER_AT, "deliver_at", now);
	int64		expires_at = import_time(row, QLOG_FIELD_EXPIRES_AT, "expires_at", 0);
	QlogName	partition = {"", 0};
	QlogQueue	queue;

	if (!row->nulls[QLOG_FIELD_PARTITION])
		partition = qlog_partition_name(row->values[QLOG_FIELD_PARTITION]);
	qlog_queue_for_push(name, &queue);
	qlog_partition_for_push(&queue, name, partition, target);

	/* An overdue message stays delayed, so that it enters its partition behind the waiting ones. */
	target->due = Max(due, 1);
	target->side = due > now || import_field_is(row, QLOG_FIELD_STATE, "delayed") ? qlog_delay_side(&queue, name) : 0;
	target->expires_at = row->nulls[QLOG_FIELD_EXPIRES_AT] ? 0 : Max(expires_at, 1);
}

/*
 * Stage the message for the groups of these names, or for all given NIL. Returns false if it is a duplicate.
 * `history` is that of the payload.
 */
static bool
import_stage(QlogName name, QlogMessageRow *row, const QlogPayload *payload, QlogHistory *history, List *groups)
{
	bool		lacks_steps = import_lacks_steps(name, row);
	QlogTarget	target;
	uint8		id[QLOG_UUID_SIZE];

	/* A job that does not know its wait would sleep on, and no event would wake it. */
	if (lacks_steps)
		row->nulls[QLOG_FIELD_STATE] = row->nulls[QLOG_FIELD_DELIVER_AT] = true;
	import_target(name, row, &target);
	for (int i = 0; i < Max(list_length(groups), 1); i++)
	{
		history->group = groups == NIL ? NULL : strVal(list_nth(groups, i));
		if (!qlog_push(&target, payload, id))
			return false;

		/* The first copy has claimed the dedup id for all of them. */
		target.dedup_us = 0;
	}
	if (lacks_steps)
		import_warn_of_steps(name, id);
	return true;
}

/* Stage the message for each group that lacks it. Returns false if there is none, or if the message is a duplicate. */
static bool
import_restore(const QlogQueue *queue, QlogName name, QlogMessageRow *row, const QlogPayload *payload, QlogHistory *history)
{
	List	   *lacking = NIL;

	if (import_is_present(queue, history->id, &lacking) && lacking == NIL)
		return false;
	if (queue->options.value[QC_OPT_NUMBERED] != 0 && !row->nulls[QLOG_FIELD_MESSAGE_ID])
		import_keep_number(queue, name, history);
	return import_stage(name, row, payload, history, lacking);
}

/* Stage one message, and return false if it is a duplicate. Choosing ids needs the privilege manage. */
static bool
import_message(FunctionCallInfo fcinfo, bool restores)
{
	HeapTupleHeader tuple;
	QlogMessageRow row;
	QlogHistory history = {.restores = restores};
	QlogPayload payload = {.history = &history};
	QlogName	name;
	QlogQueue	queue;
	bool		is_staged;

	qlog_require(fcinfo, ARG_QUEUE, "queue");
	qlog_require(fcinfo, ARG_MESSAGE, "message");
	name = qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE));
	tuple = PG_GETARG_HEAPTUPLEHEADER(ARG_MESSAGE);
	for (int i = 0; i < QLOG_FIELD_COUNT; i++)
		row.values[i] = GetAttributeByNum(tuple, i + 1, &row.nulls[i]);
	import_history(&row, &history);
	import_payload(&row, &payload);
	qlog_queue_get(name, QLOG_MANAGE, &queue);
	if (!PG_ARGISNULL(ARG_LEDGER) && !import_enter_id(fcinfo->flinfo, PG_GETARG_OID(ARG_LEDGER), &row))
		return false;
	if (restores)
		is_staged = import_restore(&queue, name, &row, &payload, &history);
	else
		is_staged = import_stage(name, &row, &payload, &history, NIL);

	/* A restore also gives a job its steps if the queue has its message already. */
	if (is_staged || restores)
		qlog_jobs_permit_import(name, PointerGetDatum(history.id), false);

	/* What keeps a restored message out may pass, so a later call must look again. */
	if (restores && !is_staged && !PG_ARGISNULL(ARG_LEDGER))
		import_remove_id(PG_GETARG_OID(ARG_LEDGER), row.values[QLOG_FIELD_MESSAGE_ID]);
	return is_staged;
}

Datum
queue_import(PG_FUNCTION_ARGS)
{
	qlog_enter("queue_import()");
	PG_RETURN_BOOL(import_message(fcinfo, false));
}

/* The import into the queue that the message has come from. That may still have it, or its dedup id. */
Datum
queue_restore(PG_FUNCTION_ARGS)
{
	qlog_enter("queue_restore()");
	PG_RETURN_BOOL(import_message(fcinfo, true));
}
