/*
 * export.c
 *		queue_export: the unfinished messages or the dead letters of a group, as rows.
 *
 * An export is no snapshot, but it has each message once that is unfinished from its beginning to
 * its end. It ignores what its own transaction has pushed, answered or deleted.
 */
#include "postgres.h"

#include "funcapi.h"
#include "utils/memutils.h"

#include "pg/base/row.h"
#include "pg/base/stop.h"
#include "pg/jobs/jobs.h"
#include "pg/group/group.h"
#include "pg/scan/backlog.h"
#include "pg/shared/gate.h"
#include "pg/shared/shmem.h"
#include "pg/sql/message_row.h"
#include "pg/xact/dedup.h"

/* Arguments. */
enum
{
	ARG_QUEUE,
	ARG_PARTITION,
	ARG_CONSUMER_GROUP,
	ARG_DEAD_LETTERS
};

PG_FUNCTION_INFO_V1(queue_export);

static void
export_set(QlogMessageRow *row, QlogField field, Datum value)
{
	row->values[field] = value;
	row->nulls[field] = false;
}

static void
export_set_time(QlogMessageRow *row, QlogField field, int64 unix_us)
{
	export_set(row, field, TimestampTzGetDatum(qlog_timestamptz(unix_us)));
}

/* An import drops the second message with a dedup id that counts, so only its holder takes it along. */
static bool
export_leaves_dedup_id(const QlogQueue *queue, const QlogBacklogRow *found)
{
	return qc_id_time(found->message.id) >= qlog_now() - qc_options_dedup_window(&queue->options) &&
		!qlog_dedup_is_held(queue->id, found->partition, &found->message);
}

static void
export_put(ReturnSetInfo *result, const QlogQueue *queue, const QlogBacklogRow *found, bool has_steps)
{
	const QcMessage *message = &found->message;
	bool		delayed = found->state == QLOG_STATE_DELAYED;
	QlogMessageRow row = {0};

	memset(row.nulls, true, sizeof(row.nulls));
	export_set(&row, QLOG_FIELD_ORDINAL, Int64GetDatum(tuplestore_tuple_count(result->setResult) + 1));
	export_set(&row, QLOG_FIELD_STATE, CStringGetTextDatum(found->letter ? "dead" : delayed ? "delayed" : "waiting"));
	export_set(&row, QLOG_FIELD_MESSAGE_ID, PointerGetDatum(message->id));
	export_set(&row, QLOG_FIELD_PARTITION, qlog_text_datum(found->partition.text, found->partition.len));
	export_set(&row, QLOG_FIELD_ATTEMPTS, Int32GetDatum(found->attempt));
	export_set_time(&row, QLOG_FIELD_PUSHED_AT, found->pushed_at);
	export_set(&row, (message->flags & QC_FRAME_BINARY) ? QLOG_FIELD_PAYLOAD_BYTES : QLOG_FIELD_PAYLOAD,
			   qlog_text_datum(message->data, message->data_len));
	if (delayed)
		export_set_time(&row, QLOG_FIELD_DELIVER_AT, found->visible_at);
	if (message->flags & QC_FRAME_EXPIRES)
		export_set_time(&row, QLOG_FIELD_EXPIRES_AT, message->expires_at);
	if (message->dedup_len > 0 && !export_leaves_dedup_id(queue, found))
		export_set(&row, QLOG_FIELD_DEDUP_ID, qlog_text_datum(message->dedup_id, message->dedup_len));
	if (message->flags & QC_FRAME_HEADERS)
		export_set(&row, QLOG_FIELD_HEADERS, qlog_text_datum(message->headers, message->headers_len));
	if (message->flags & QC_FRAME_DEAD)
		export_set(&row, QLOG_FIELD_REASON, qlog_text_datum(message->reason, message->reason_len));
	else if (has_steps && !found->letter)
		export_set(&row, QLOG_FIELD_REASON, CStringGetTextDatum(QLOG_REASON_LONG_JOB));
	tuplestore_putvalues(result->setResult, result->setDesc, row.values, row.nulls);
}

/* Tell the user about dead letters, which are easily forgotten. Takes the state lock, shared. */
static void
export_mention_dead(const QlogListed *listed)
{
	const QcQueue *queue;
	uint64		dead;

	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, listed->queue.id);
	dead = queue == NULL ? 0 : queue->dead;
	qlog_unlock_state();
	if (dead > 0)
		ereport(NOTICE,
				(errmsg_plural("queue \"%.*s\" also has %llu dead letter",
							   "queue \"%.*s\" also has %llu dead letters",
							   (unsigned long) dead, QLOG_NAME(listed->name), (unsigned long long) dead),
				 errhint("Dead letters are exported with dead_letters => true.")));
}

/* Return the selected messages. The rows spill to a temporary file beyond work_mem. */
Datum
queue_export(PG_FUNCTION_ARGS)
{
	bool		dead = !PG_ARGISNULL(ARG_DEAD_LETTERS) && PG_GETARG_BOOL(ARG_DEAD_LETTERS);
	MemoryContext memory = AllocSetContextCreate(CurrentMemoryContext, "queue_export row", ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller;
	QlogName	group;
	QlogName	partition;
	QlogBacklogFilter filter = {.states = dead ? QLOG_STATE_BIT(QLOG_STATE_DEAD) : QLOG_IN_PARTITIONS, .groups = {true, 1, &group},
		.partitions = {!PG_ARGISNULL(ARG_PARTITION), 1, &partition}, .high = PG_INT64_MAX - 1, .dump = true,
		.for_copy = !dead, .committed = true};
	QlogQueue	queue;
	QlogListed	listed;
	QlogBacklog *scan;
	uint64		id;
	QlogChoice	with_steps;
	bool		leaves_steps = false;

	qlog_enter_read();
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	group = qlog_group_name(fcinfo, ARG_CONSUMER_GROUP);
	if (filter.partitions.given)
		partition = qlog_partition_name(PG_GETARG_DATUM(ARG_PARTITION));
	qlog_queue_get_readable(qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE)), &queue);
	if (qlog_group_find(&queue, group, &id) == QLOG_GROUP_MISSING)
		qlog_group_missing(qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE)), group);
	if (!qlog_list_get(queue.id, &listed))
		qlog_list_check_read(&listed, true);

	/*
	 * Dead letters can be saved from a queue that is out of service. Those that the transaction
	 * has taken are left out.
	 */
	listed.damaged &= !dead;
	filter.horizon.takes = qlog_stage.takes;

	/* queue_import() wakes a job whose steps it does not find. */
	filter.asleep = filter.stay_asleep = qlog_jobs_asleep(true);
	with_steps = qlog_jobs_with_steps();
	InitMaterializedSRF(fcinfo, 0);
	scan = qlog_backlog_begin(&listed, &filter);
	caller = MemoryContextSwitchTo(memory);
	for (const QlogBacklogRow *row; (row = qlog_backlog_next(scan)) != NULL; MemoryContextReset(memory))
	{
		bool		has_steps = qlog_choice_has(&with_steps, (QlogName) {(const char *) row->message.id, QC_ID_SIZE});

		if (!row->lost)
			export_put((ReturnSetInfo *) fcinfo->resultinfo, &queue, row, has_steps);
		leaves_steps |= has_steps;
		QLOG_STOP("export-after-row");
	}
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(memory);
	if (leaves_steps)
		qlog_jobs_warn_of_steps(listed.name);
	if (!dead)
		export_mention_dead(&listed);
	return (Datum) 0;
}
