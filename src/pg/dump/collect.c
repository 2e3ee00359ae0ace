/*
 * collect.c
 *		Checking and keeping each row, until the last one has come (collect.h).
 *
 * The rows between the first and the last may have any order. No queue changes before the last row (admission.h).
 */
#include "postgres.h"

#include "access/xact.h"
#include "commands/trigger.h"
#include "common/hashfn.h"
#include "funcapi.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/rel.h"

#include "pg/base/compat.h"
#include "pg/base/settings.h"
#include "pg/catalog/acl.h"
#include "pg/catalog/definition.h"
#include "pg/dump/admission.h"
#include "pg/dump/carrier.h"
#include "pg/dump/collect.h"
#include "pg/dump/fields.h"
#include "pg/dump/row_reader.h"
#include "pg/shared/gate.h"

#include "core/format/number.h"
#include "core/state/share.h"

PG_FUNCTION_INFO_V1(qlog_restore_backlog);

#define DUMP_ID_MAX 128
#define DETAIL_MAX	1024
#define BUSY_BITS	10			/* so that the count of partitions is off by about 3% */

/* What a statement needs to give the columns of text their proper types. */
typedef struct Converter
{
	AttInMetadata *input;
	TupleTableSlot *row;
} Converter;

/* The start of the statement that has brought the first row. */
static TimestampTz begun_at;

/* The row "begin". */
static void
collect_begin(JsonbContainer *details)
{
	const char *dump_id = qlog_field_string(details, "dump_id");

	if (!qlog_may_create_in_database(MyDatabaseId, GetUserId()))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("permission denied to restore queues"),
				 qlog_acl_hint_create(GetUserId())));
	if (qlog_field_count(details, "version", PG_INT32_MAX) != QLOG_DUMP_VERSION)
		qlog_restoring_refuse("This release of qlog does not know the version of their format.");
	if (dump_id == NULL || strlen(dump_id) > DUMP_ID_MAX)
		qlog_restoring_refuse("The field \"dump_id\" is missing or too long.");

	/* One transaction may restore pgmq's table and qlog's. */
	if (qlog_restoring_has_ended() && qlog_restoring->role == GetUserId())
		qlog_restoring->ended_by = InvalidTransactionId;
	else
		qlog_restoring_begin();
	begun_at = GetCurrentStatementStartTimestamp();
}

/* Return the queue that a row names. */
static QlogRestoredQueue *
collect_queue_of(const TupleTableSlot *row)
{
	QlogRestoredQueue *queue;

	if (row->tts_isnull[QLOG_DUMP_QUEUE])
		qlog_restoring_refuse("A row lacks its queue.");
	queue = qlog_restoring_enter(qlog_queue_name(row->tts_values[QLOG_DUMP_QUEUE]));
	if (queue->id != 0)
		qlog_restoring_refuse(psprintf("This transaction has restored queue \"%s\" already.", queue->string));
	return queue;
}

/* Return the groups that these QlogCalls give a queue, as Strings. */
static List *
collect_groups_of(const List *calls)
{
	List	   *groups = list_make1(makeString(""));

	for (int i = 0; i < list_length(calls); i++)
	{
		const QlogCall *call = list_nth(calls, i);
		String	   *name = makeString(pstrdup(call->first));

		if (strcmp(call->function, "queue_unsubscribe") == 0)
			groups = list_delete(groups, name);
		if (strcmp(call->function, "queue_subscribe") != 0)
			continue;
		(void) qlog_partition_name(CStringGetTextDatum(call->first));
		groups = list_append_unique(groups, name);
		if (list_length(groups) > QC_GROUPS_MAX)
			qlog_restoring_refuse("A queue has too many consumer groups.");
	}
	return groups;
}

/* A row "queue". */
static void
collect_definition(QlogRestoredQueue *queue, JsonbContainer *details, Relation table)
{
	uint64		last_number = qlog_field_count(details, "last_number", QC_NUMBER_MAX);
	MemoryContext caller;

	if (queue->calls != NIL)
		qlog_restoring_refuse(psprintf("Queue \"%s\" is defined twice.", queue->string));
	queue->last_number = Max(queue->last_number, last_number);
	queue->table = RelationGetRelid(table);
	queue->dedup_since = qlog_field_time(details, "dedup_since");
	caller = MemoryContextSwitchTo(qlog_restoring->memory);
	queue->calls = qlog_field_calls(details);
	queue->groups = collect_groups_of(queue->calls);
	MemoryContextSwitchTo(caller);
}

/* A row "gap" of 1.9 to 1.11. An error would keep the rest of such a dump from being restored. */
static void
collect_gap(const TupleTableSlot *row, JsonbContainer *details)
{
	const char *detail = qlog_field_string(details, "detail");
	QlogRestoredQueue *queue = row->tts_isnull[QLOG_DUMP_QUEUE] ? NULL : collect_queue_of(row);

	ereport(WARNING,
			(queue == NULL ? errmsg("the dump lacks the messages of all queues") :
			 errmsg("the dump lacks messages of queue \"%s\"", queue->string),
			 detail == NULL ? 0 : errdetail_internal("%.*s", pg_mbcliplen(detail, (int) strlen(detail), DETAIL_MAX), detail)));
}

/* Count the state memory of a flight. Its partition cannot sleep, so that is counted too. */
static void
collect_count_flight(QlogRestoredQueue *queue, QlogName partition)
{
	if (queue->busy == NULL)
	{
		MemoryContext caller = MemoryContextSwitchTo(qlog_restoring->memory);

		queue->busy = palloc(sizeof(hyperLogLogState));
		initHyperLogLog(queue->busy, BUSY_BITS);
		MemoryContextSwitchTo(caller);
	}
	addHyperLogLog(queue->busy, hash_bytes((const unsigned char *) partition.text, partition.len));
	queue->waiting_bytes += QC_SHARE_FLIGHT;
}

/* Return why this server cannot take a message whose record has this size, or NULL. A superuser could raise the first limit. */
static const char *
collect_judge_size(const QcMessage *frame, uint64 record_size)
{
	if ((uint64) frame->data_len + frame->headers_len > (uint64) qlog_max_message_size * 1024 && !superuser())
		return "A message is larger than qlog.max_message_size.";
	if (record_size > qlog_segment_bytes() / 2)
		return "A message is larger than half of qlog.segment_size.";
	return NULL;
}

/* Keep a stub with the id and the dedup id of a message that has left its partition. Dedup ids count only there. */
static void
collect_stub(QlogRestoredQueue *queue, const QlogSpooled *message)
{
	const QcMessage *frame = &message->frame;
	QlogSpooled stub = {.queue = queue->index, .state = QLOG_SPOOLED_DONE, .due = qc_id_time(frame->id), .partition = message->partition};

	if (frame->dedup_len == 0)
		return;
	stub.frame = (QcMessage) {.flags = QC_FRAME_BINARY, .dedup_id = frame->dedup_id, .dedup_len = frame->dedup_len};
	memcpy(stub.frame.id, frame->id, QC_ID_SIZE);
	queue->ndedups++;
	queue->disk_bytes += qc_frame_size(&stub.frame);
	qlog_spool_add(&qlog_restoring->spool, &stub);
}

/* A row "dedup_id". */
static void
collect_dedup_id(const TupleTableSlot *row)
{
	QlogRestoredQueue *queue = collect_queue_of(row);
	QlogSpooled message;

	qlog_read_dedup_row(row, &message);
	collect_stub(queue, &message);
}

/* A row "message". */
static void
collect_message(const TupleTableSlot *row)
{
	QlogRestoredQueue *queue = collect_queue_of(row);
	QlogSpooled message;
	uint64		record_size;

	qlog_read_message_row(row, queue, &message);
	record_size = qc_record_size(QC_KIND_MESSAGES, 1, qc_frame_size(&message.frame));
	qlog_restoring->nmessages++;
	queue->nmessages++;
	queue->disk_bytes += record_size;

	/* An import can bring a number beyond the limit, which must not raise the counter. */
	if (qc_id_is_numbered(message.frame.id) && qc_id_number(message.frame.id) <= QC_NUMBER_MAX)
		queue->last_number = Max(queue->last_number, qc_id_number(message.frame.id));
	if (message.state == QLOG_SPOOLED_DELAYED)
		queue->waiting_bytes += QC_BYTES_SIDE_ITEM + QC_BYTES_TIMER;
	for (int i = 0; message.state == QLOG_SPOOLED_READY && i < message.ndeliveries; i++)
	{
		if (!message.deliveries[i].is_done)
			collect_count_flight(queue, message.partition);
	}
	if (queue->problem == NULL)
		queue->problem = collect_judge_size(&message.frame, record_size);
	if (queue->problem == NULL)
		qlog_spool_add(&qlog_restoring->spool, &message);
	if (message.state == QLOG_SPOOLED_DEAD)
		collect_stub(queue, &message);
}

/* The row "end". Deleting the row of a message is allowed, so a lower count is no error. */
static void
collect_end(JsonbContainer *details)
{
	uint64		ndumped = qlog_field_count(details, "messages", PG_INT64_MAX);

	for (int i = 0; i < list_length(qlog_restoring->queues); i++)
	{
		const QlogRestoredQueue *queue = list_nth(qlog_restoring->queues, i);
		const List *unknown = list_difference(queue->named_groups, queue->groups);

		if (queue->calls == NIL && queue->nmessages > 0)
			qlog_restoring_refuse(psprintf("Queue \"%s\" has messages, but no definition.", queue->string));
		if (unknown != NIL)
			qlog_restoring_refuse(psprintf("Queue \"%s\" has no consumer group \"%s\".", queue->string, strVal(linitial(unknown))));
	}
	if (qlog_restoring->nmessages < ndumped)
		ereport(WARNING,
				(errmsg("the restore has only " UINT64_FORMAT " of the " UINT64_FORMAT " dumped messages", qlog_restoring->nmessages, ndumped),
				 errdetail("The other rows have been removed from the dump.")));
	qlog_restoring->ended_by = GetCurrentTransactionId();
	qlog_admit_queues();
}

/* Take a row whose columns have their proper types. */
static void
collect_row(const TupleTableSlot *row, Relation table)
{
	qlog_enter("a restore of messages");
	if (qlog_restoring_has_ended() && !qlog_row_has_word(row, QLOG_DUMP_KIND, "begin"))
		qlog_restoring_refuse("A row follows the row \"end\" in the same transaction.");
	if (qlog_row_has_word(row, QLOG_DUMP_KIND, "begin"))
		collect_begin(qlog_fields_of(row, QLOG_DUMP_DETAILS));
	else if (qlog_restoring == NULL || qlog_restoring->role != GetUserId())
		qlog_restoring_refuse("The role has not inserted the row \"begin\" in this session, or a statement has failed since.");
	else if (qlog_row_has_word(row, QLOG_DUMP_KIND, "message"))
		collect_message(row);
	else if (qlog_row_has_word(row, QLOG_DUMP_KIND, "dedup_id"))
		collect_dedup_id(row);
	else if (qlog_row_has_word(row, QLOG_DUMP_KIND, "queue"))
		collect_definition(collect_queue_of(row), qlog_fields_of(row, QLOG_DUMP_DETAILS), table);
	else if (qlog_row_has_word(row, QLOG_DUMP_KIND, "gap"))
		collect_gap(row, qlog_fields_of(row, QLOG_DUMP_DETAILS));
	else if (qlog_row_has_word(row, QLOG_DUMP_KIND, "end"))
		collect_end(qlog_fields_of(row, QLOG_DUMP_DETAILS));
	else
		qlog_restoring_refuse("The kind of a row must be \"begin\", \"queue\", \"message\", \"dedup_id\", \"gap\" or \"end\".");
}

/* Return a row of texts with the proper types. It is valid until the next call. */
static const TupleTableSlot *
collect_convert(FmgrInfo *function, const TupleTableSlot *texts)
{
	Converter  *converter = function->fn_extra;

	if (converter == NULL)
	{
		MemoryContext caller = MemoryContextSwitchTo(function->fn_mcxt);

		converter = palloc(sizeof(Converter));
		converter->input = TupleDescGetAttInMetadata(qlog_dump_typed_columns());
		converter->row = MakeSingleTupleTableSlot(converter->input->tupdesc, &TTSOpsVirtual);
		function->fn_extra = converter;
		MemoryContextSwitchTo(caller);
	}
	for (int i = 0; i < QLOG_DUMP_COLUMNS; i++)
	{
		AttInMetadata *input = converter->input;
		char	   *string = texts->tts_isnull[i] ? NULL : TextDatumGetCString(texts->tts_values[i]);

		converter->row->tts_isnull[i] = string == NULL;
		converter->row->tts_values[i] = InputFunctionCall(&input->attinfuncs[i], string, input->attioparams[i], -1);
	}
	return converter->row;
}

/* The trigger for INSERT. No row is stored. */
Datum
qlog_restore_backlog(PG_FUNCTION_ARGS)
{
	const TriggerData *trigger = qlog_carrier_trigger(fcinfo, TRIGGER_EVENT_INSERT | TRIGGER_EVENT_ROW);
	TupleTableSlot *row = trigger->tg_trigslot;
	bool		is_text = qlog_dump_has_columns(row->tts_tupleDescriptor, /* as_text */ true);

	slot_getallattrs(row);
	collect_row(is_text ? collect_convert(fcinfo->flinfo, row) : row, trigger->tg_relation);
	return PointerGetDatum(NULL);
}

void
qlog_collect_after_copy(void)
{
	if (qlog_restoring != NULL && !qlog_restoring_has_ended() && begun_at == GetCurrentStatementStartTimestamp())
		qlog_restoring_refuse("The row \"end\" is missing, so the dump may have been cut short.");
}
