/*
 * admission.c
 *		Creating, locking and judging the queues of a restore (admission.h).
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/varlena.h"

#include "pg/base/ceiling.h"
#include "pg/base/settings.h"
#include "pg/base/times.h"
#include "pg/catalog/acl.h"
#include "pg/catalog/alter.h"
#include "pg/catalog/definition.h"
#include "pg/catalog/extension.h"
#include "pg/catalog/extension_lock.h"
#include "pg/catalog/list.h"
#include "pg/catalog/lookup.h"
#include "pg/catalog/namelock.h"
#include "pg/catalog/record.h"
#include "pg/catalog/restore.h"
#include "pg/catalog/tasks.h"
#include "pg/dump/admission.h"
#include "pg/dump/carrier.h"
#include "pg/dump/fill.h"
#include "pg/dump/scope.h"
#include "pg/files/disk.h"
#include "pg/push/numbers.h"
#include "pg/replace/replace.h"
#include "pg/shared/shmem.h"

#include "core/delivery/volume.h"
#include "core/state/share.h"

#define MARGIN_DIVISOR	8		/* of the estimated memory, for what the estimate leaves out */
#define MB				((int64) 1024 * 1024)

/* The resources of the queues that have been admitted so far, in bytes. */
typedef struct Admitted
{
	int64		memory;
	int64		disk;
} Admitted;

static QlogTaskQuery find_handlers = {
	.sql = "SELECT stamp, owner, owner_name FROM @qlog_stored_handlers WHERE queue = $2 AND workers > 0",
	.types = {TEXTOID}
};

/* Return how to repeat a restore. The table's schema matters, because its twin of pgmq or qlog may have got its rows. */
static const char *
admission_hint_again(const QlogRestoredQueue *queue)
{
	const char *table = get_rel_name(queue->table);

	/* The restoring transaction may have dropped it. */
	if (table == NULL)
		return "";
	return psprintf(" If it has brought the tables, add --data-only --schema=%s --table=%s.", get_namespace_name(get_rel_namespace(queue->table)), table);
}

/* Return the table whose TRUNCATE empties this queue. */
static const char *
admission_name_carrier(const QlogRestoredQueue *queue)
{
	const char *table = get_rel_name(queue->table);

	if (table == NULL || strcmp(table, QLOG_DUMPED_MESSAGES) != 0)
		return qlog_extension_qualify(QLOG_DUMPED_MESSAGES);
	return quote_qualified_identifier(get_namespace_name(get_rel_namespace(queue->table)), table);
}

/* One queue that cannot take its messages fails the restore of all, as one row fails the COPY of a table. */
static void
admission_refuse(const QlogRestoredQueue *queue, const char *problem)
{
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("cannot restore the messages of queue \"%s\"", queue->string),
			 errdetail_internal("%s", problem),
			 errhint("Remove the cause, and repeat the restore.%s TRUNCATE %s removes the present messages of all queues that this table stands for.",
					 admission_hint_again(queue), admission_name_carrier(queue))));
}

/* Return the problem of a queue, unless only dedup ids are at stake. The queue then stays as it is. */
static const char *
admission_excuse(QlogRestoredQueue *queue, const char *problem)
{
	if (problem == NULL || queue->nmessages > 0 || queue->discards)
		return problem;
	if (queue->ndedups > 0)
		ereport(WARNING,
				(errmsg("the dedup ids of queue \"%s\" are not restored", queue->string),
				 errdetail_internal("%s", problem)));
	queue->ndedups = 0;
	return NULL;
}

/* ---- at the last row ---- */

/* Create a queue through the trigger of qlog_dumped_queues, which makes the calls with the rights of the current role. */
static void
admission_create_queue(const QlogRestoredQueue *queue)
{
	Oid			types[] = {TEXTOID, TEXTARRAYOID};
	Datum		values[] = {CStringGetTextDatum(queue->string), qlog_definition_write_calls(queue->calls)};
	const char *statement = psprintf("INSERT INTO %s (queue, calls) VALUES ($1, $2)", qlog_extension_qualify("qlog_dumped_queues"));

	(void) SPI_connect();
	(void) SPI_execute_with_args(statement, lengthof(types), types, values, NULL, /* read_only */ false, 0);
	(void) SPI_finish();
}

/* Return why the present queue of that name cannot take the dumped messages, or NULL. */
static const char *
admission_judge_queue(const QlogRestoredQueue *queue, const QlogQueue *present)
{
	if (list_length(list_concat_unique(qlog_definition_groups(present), queue->groups)) > QC_GROUPS_MAX)
		return "With those of the dump, the queue would have too many consumer groups.";
	return queue->discards ? NULL : qlog_replace_obstacle(present, queue->groups);
}

/* Return the dumped owner of a queue, or InvalidOid if this server lacks that role. */
static Oid
admission_dumped_owner(const QlogRestoredQueue *queue)
{
	for (int i = 0; i < list_length(queue->calls); i++)
	{
		const QlogCall *call = list_nth(queue->calls, i);
		List	   *names;

		if (strcmp(call->function, "queue_owner") != 0)
			continue;
		if (SplitIdentifierString(pstrdup(call->first), '.', &names) && list_length(names) == 1)
			return get_role_oid(linitial(names), /* missing_ok */ true);
	}
	return InvalidOid;
}

/*
 * Return why the owner of the present queue must not get the dumped messages, or NULL. A superuser may fill any queue,
 * so a role could otherwise take a name to get the messages of another.
 */
static const char *
admission_judge_owner(const QlogRestoredQueue *queue, Oid owner)
{
	Oid			dumped = admission_dumped_owner(queue);

	if (!OidIsValid(dumped) || has_privs_of_role(owner, dumped))
		return NULL;

	/* Migrations often create the queues as one of these two. */
	if (has_privs_of_role(owner, GetUserId()) || has_privs_of_role(owner, ROLE_PG_DATABASE_OWNER))
		return NULL;
	return psprintf("The queue has another owner than in the dump. If you trust its owner and its grants, give it to role \"%s\" "
					"with queue_owner(), restore its messages, and then give it back to role \"%s\".",
					GetUserNameFromId(dumped, /* noerr */ false), GetUserNameFromId(owner, /* noerr */ false));
}

/* Does the server run a handler of this queue? The handlers that a restore brings are held. */
static bool
admission_has_running_handler(const QlogRestoredQueue *queue, const QlogQueue *present)
{
	Datum		name = CStringGetTextDatum(queue->string);
	QlogTaskRows rows;

	if (!qlog_task_flag_is_set(&present->options) || (present->flags & QC_QUEUE_NO_POP) != 0)
		return false;
	if (qlog_max_handler_workers == 0 || !qlog_tasks_may_have_rows())
		return false;
	rows = qlog_tasks_query(&find_handlers, &name, NULL);
	for (uint64 i = 0; i < rows.count; i++)
	{
		const Datum *row = rows.values[i];

		if (qlog_tasks_why_held(DatumGetInt64(row[0]), DatumGetObjectId(row[1]), NameStr(*DatumGetName(row[2]))) == NULL)
			return true;
	}
	return false;
}

/* Create a queue if it is missing, and lock it for its messages. Returns why it cannot take them, or NULL. */
static const char *
admission_lock_queue(QlogRestoredQueue *queue)
{
	QlogQueue	present;
	const char *problem = queue->problem;

	if (!qlog_queue_find(queue->name, &present))
	{
		admission_create_queue(queue);
		qlog_queue_require(queue->name, &present);
	}
	queue->discards = !present.own && qlog_carrier_is_truncated(qlog_scope_leaves_to_pgmq(&present, queue->name));
	if (!qlog_acl_owns(&present))
		return admission_excuse(queue, "The restoring role does not own the queue.");

	if (queue->last_number > 0)
		qlog_number_raise(&present, queue->last_number);
	if (problem == NULL && queue->nmessages + queue->ndedups > 0)
		problem = admission_excuse(queue, admission_judge_owner(queue, present.owner));
	if (problem == NULL && queue->nmessages > 0)
		problem = admission_judge_queue(queue, &present);
	if (problem != NULL)
		return problem;

	/* The alter changes nothing, but has the queue's stored row written again. */
	qlog_alter_begin(queue->name, /* by_owner */ true, ShareUpdateExclusiveLock, &present);
	qlog_alter_stage(&present, queue->name);
	queue->id = present.id;

	/* At PRE_COMMIT, an implicit transaction block would no longer show. */
	if (queue->nmessages > 0 && !qlog_restore_is_one_transaction() && admission_has_running_handler(queue, &present))
		return "Its handler would run the jobs before the tables have their rows. Restore with --single-transaction, or pause the queue.";
	return NULL;
}

void
qlog_admit_queues(void)
{
	(void) qlog_extension_lock(QLOG_EXTENSION_QLOG);
	qlog_lock_restore(ExclusiveLock);
	for (int i = 0; i < list_length(qlog_restoring->queues); i++)
	{
		QlogRestoredQueue *queue = list_nth(qlog_restoring->queues, i);
		const char *problem = queue->calls == NIL || queue->id != 0 ? NULL : admission_lock_queue(queue);

		CHECK_FOR_INTERRUPTS();
		if (problem != NULL)
			admission_refuse(queue, problem);
	}
}

/* ---- at PRE_COMMIT ---- */

/* Estimate the state memory that the messages of a queue take. Partitions without flights can sleep. */
static int64
admission_estimate_memory(const QlogRestoredQueue *queue)
{
	int64		partition_bytes = QC_BYTES_PARTITION + QC_BYTES_NAME64 + (int64) list_length(queue->groups) * QC_BYTES_CURSOR;
	int64		npartitions = queue->busy == NULL ? 0 : (int64) estimateHyperLogLog(queue->busy);
	int64		bytes = (int64) queue->waiting_bytes + npartitions * partition_bytes;

	return bytes + bytes / MARGIN_DIVISOR;
}

/* Return why the messages of a queue do not fit beside those that have been admitted, or NULL. */
static const char *
admission_judge_room(const QlogRestoredQueue *queue, Admitted admitted)
{
	int64		memory = admission_estimate_memory(queue);
	int64		used;
	int64		capacity;
	bool		has_memory;

	qlog_lock_state_shared();
	has_memory = qc_share_admits_new(qlog_state, memory, admitted.memory);
	qlog_unlock_state();
	if (!has_memory)
		return psprintf("They need about " INT64_FORMAT " MB of state memory, for which %s is too low.", memory / MB + 1, qlog_ceiling.setting);
	if (qlog_disk_fullest(&used, &capacity) && used + admitted.disk + (int64) queue->disk_bytes > capacity)
		return psprintf("They need up to " INT64_FORMAT " MB, for which the disk has no room.", (int64) queue->disk_bytes / MB + 1);
	return NULL;
}

/*
 * Let the same dedup ids count as in the dumped queue. A time in the future would switch deduplication off. The limit
 * is a whole millisecond, because a message's id tells no finer time.
 */
static void
admission_take_dedup_since(const QlogRestoredQueue *queue, QcOptions *options)
{
	int64		now = qlog_now() / 1000 * 1000;

	options->value[QC_OPT_DEDUP_SINCE] = Min(queue->dedup_since, now);
	if (queue->dedup_since != 0)
		options->set |= QC_OPTION_BIT(QC_OPT_DEDUP_SINCE);
}

/* Stage the successor of a locked queue, or return why that is not possible. */
static const char *
admission_stage_successor(QlogRestoredQueue *queue, Admitted *admitted)
{
	QlogQueue	present;
	const char *problem;

	if (!qlog_queue_find(queue->name, &present) || present.id != queue->id)
		return "The restoring transaction has dropped, renamed or replaced the queue.";
	queue->last_number = qlog_number_last(&present);
	queue->is_stream = queue->groups == NIL && qlog_definition_groups(&present) == NIL;
	admission_take_dedup_since(queue, &present.options);
	problem = admission_judge_queue(queue, &present);
	if (problem == NULL)
		problem = admission_judge_room(queue, *admitted);
	if (problem == NULL)
		problem = qlog_replace_for_restore(&present, queue->name, queue->groups, queue->discards, &queue->successor);
	if (problem != NULL)
		return problem;
	admitted->memory += admission_estimate_memory(queue);
	admitted->disk += (int64) queue->disk_bytes;
	return NULL;
}

/* The queues are judged in the order in which they are filled, as their shares of the memory are. */
void
qlog_admission_stage(void)
{
	Admitted	admitted = {0};

	if (likely(qlog_restoring == NULL) || !qlog_restoring_has_ended())
		return;
	for (int i = 0; i < list_length(qlog_restoring->queues); i++)
	{
		QlogRestoredQueue *queue = list_nth(qlog_restoring->queues, i);
		const char *problem;

		CHECK_FOR_INTERRUPTS();
		if (queue->id == 0 || (queue->nmessages + queue->ndedups == 0 && !queue->discards))
			continue;
		problem = admission_excuse(queue, admission_stage_successor(queue, &admitted));
		if (problem != NULL)
			admission_refuse(queue, problem);
	}
}

/* Fail if retention would remove restored jobs, and warn for a stream. Their compressed size is not known earlier. */
static void
admission_check_retention(const QlogRestoredQueue *queue)
{
	int64		limit = queue->successor.options.value[QC_OPT_RETENTION_BYTES];
	const QcQueue *successor;
	int64		bytes;

	qlog_lock_state_shared();
	successor = qc_queue_by_id(qlog_state, queue->successor.id);
	bytes = (int64) (queue->is_stream ? qc_volume_kept(successor) : qc_volume_unread(qlog_state, successor));
	qlog_unlock_state();
	if (bytes > limit)
		ereport(queue->is_stream ? WARNING : ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the restored messages of queue \"%s\" exceed its retention_bytes", queue->string),
				 errdetail("They take about " INT64_FORMAT " bytes, so retention removes the oldest of them.", bytes),
				 errhint("Create the queue with a higher retention_bytes, or raise that option, and repeat the restore.%s",
						 admission_hint_again(queue))));
}

void
qlog_admission_fill(void)
{
	if (likely(qlog_restoring == NULL) || !qlog_restoring_has_ended())
		return;
	qlog_fill_successors(qlog_restoring);
	for (int i = 0; i < list_length(qlog_restoring->queues); i++)
	{
		const QlogRestoredQueue *queue = list_nth(qlog_restoring->queues, i);

		if (queue->successor.id != 0)
			admission_check_retention(queue);
	}
}

/* qlog_record_gets_messages */
static bool
admission_has_taken(QlogName name)
{
	const QlogRestoredQueue *queue = qlog_restoring_has_ended() ? qlog_restoring_find(name) : NULL;

	return queue != NULL && queue->id != 0;
}

void
qlog_admission_init(void)
{
	qlog_record_gets_messages = admission_has_taken;
}
