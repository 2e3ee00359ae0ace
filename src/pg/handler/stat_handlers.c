/*
 * stat_handlers.c
 *		The view qlog_handlers: the stored handlers, with what the registry knows of them.
 *
 * The registry is the shared memory that describes handlers and their processes, and a pool is the
 * set of processes for one role in one database (pg/shared/registry.h). A handler is "held" while
 * something keeps the server from running it.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"

#include "pg/base/compat.h"
#include "pg/base/row.h"
#include "pg/base/settings.h"
#include "pg/base/times.h"
#include "pg/catalog/extension.h"
#include "pg/catalog/longer_form.h"
#include "pg/catalog/lookup.h"
#include "pg/catalog/tasks.h"
#include "pg/shared/gate.h"
#include "pg/shared/registry.h"
#include "pg/view/asked.h"

#include "core/state/group_definition.h"

PG_FUNCTION_INFO_V1(qlog_handlers);

static QlogTaskQuery list_handlers = {
	.sql = "SELECT queue, consumer_group, function, owner, workers, batch, timeout, outcomes, owner_name, stamp"
	" FROM @qlog_stored_handlers ORDER BY queue, consumer_group",
	.old_snapshot = true
};

/* The view begins with the columns before COLUMN_OWNER_NAME. */
enum
{
	COLUMN_QUEUE,
	COLUMN_GROUP,
	COLUMN_OWNER = 3,
	COLUMN_WORKERS,
	COLUMN_OWNER_NAME = 8,
	COLUMN_ORIGIN
};

/* What shared memory says of a handler. */
typedef struct Status
{
	uint64		queue;			/* 0 if no committed queue has the name */
	bool		group_is_paused;
	bool		waits;			/* for a process */
	int			running;
	uint64		done;
	uint64		failed;
	char		last_error[QLOG_REGISTRY_TEXT_MAX];
	char		held[QLOG_REGISTRY_TEXT_MAX];
} Status;

/* Return a text datum, which is the name of a queue or group, as a QlogName. */
static QlogName
stat_name(Datum value)
{
	const text *name = DatumGetTextPP(value);

	return (QlogName) {VARDATA_ANY(name), (uint16) VARSIZE_ANY_EXHDR(name)};
}

/* Why does this pool get no process? Returns "" if it only has to wait its turn. The caller holds the state lock. */
static const char *
stat_why_pool_waits(const QlogPool *pool)
{
	if (pool->wants && qlog_registry->no_slot && qlog_registry->nprocesses == 0)
		return "no background worker is free (max_worker_processes)";
	return pool->backoff.reason;
}

/*
 * Return the reason that the registry knows for a handler not running, or "". `database` is the
 * pool of the process that loads this database's handlers. It and `handler` are NULL if the
 * registry lacks them. The caller holds the state lock.
 */
static const char *
stat_why_handler_waits(const QlogPool *database, const QlogRegistryHandler *handler)
{
	/* A handler that is not loaded waits for the process of its database. */
	if (handler == NULL || handler->pool == NULL)
	{
		if (database == NULL)
			return "";
		return database->overflows ? "there is no room for more handlers (qlog.state_memory)" : stat_why_pool_waits(database);
	}

	if (handler->backoff.reason[0] != '\0' && qlog_monotonic() < handler->backoff.shown_until)
		return handler->backoff.reason;

	/* One that has messages but no worker waits for a process of its pool. */
	return handler->state == QLOG_REGISTRY_READY && handler->running == 0 ? stat_why_pool_waits(handler->pool) : "";
}

/*
 * Copy what the shared registry knows of one handler into *status. Takes the state lock in shared
 * mode.
 */
static void
stat_copy_status(QlogName name, QlogName group, Status *status)
{
	const QcQueue *queue;
	const QcGroup *consumers = NULL;
	const QlogRegistryHandler *handler;

	memset(status, 0, sizeof(*status));
	qlog_lock_state_shared();
	queue = qc_queue_by_name(qlog_state, MyDatabaseId, name.text, name.len);
	status->queue = queue == NULL ? 0 : queue->id;
	if (queue != NULL)
		consumers = qc_group_by_name(qlog_state, queue, group.text, group.len);
	status->group_is_paused = consumers != NULL && qc_group_is_paused(qlog_state, consumers);
	handler = qlog_registry_find(status->queue, group);
	strlcpy(status->held, stat_why_handler_waits(qlog_pool_find(MyDatabaseId, InvalidOid), handler), sizeof(status->held));
	if (handler != NULL)
	{
		status->waits = handler->state == QLOG_REGISTRY_READY || handler->state == QLOG_REGISTRY_PAUSED;
		status->running = handler->running;
		status->done = handler->done;
		status->failed = handler->failed;
		strlcpy(status->last_error, handler->last_error, sizeof(status->last_error));
	}
	qlog_unlock_state();
}

/*
 * Return the first reason why the server does not run a handler, or "". `row` is the handler's
 * stored row, and `queue` is NULL if its queue does not exist yet.
 */
static const char *
stat_why_held(const Datum *row, const QlogQueue *queue, const Status *status)
{
	const char *stored = qlog_tasks_why_held(DatumGetInt64(row[COLUMN_ORIGIN]), DatumGetObjectId(row[COLUMN_OWNER]),
											 NameStr(*DatumGetName(row[COLUMN_OWNER_NAME])));

	/* A job that has begun goes on, whatever keeps the next one from starting. */
	if (status->running > 0)
		return "";
	if (stored != NULL)
		return stored;
	if (RecoveryInProgress())
		return "this server is a standby";
	if (queue != NULL && (queue->flags & QC_QUEUE_NO_POP) != 0)
		return "its queue is paused";
	if (status->group_is_paused)
		return "its consumer group is paused";

	/* A handler without workers runs only in handler_run(), and needs no background process. */
	if (DatumGetInt32(row[COLUMN_WORKERS]) == 0)
		return "";
	return qlog_max_handler_workers == 0 ? "qlog.max_handler_workers is 0" : status->held;
}

/*
 * Return the column "state" of qlog_handlers. `held` is the reason why the handler cannot run, or
 * "".
 */
static const char *
stat_state(const Datum *row, const Status *status, const char *held)
{
	if (held[0] != '\0')
		return "held";
	if (status->running > 0)
		return "running";
	if (DatumGetInt32(row[COLUMN_WORKERS]) == 0)
		return "manual";
	return status->waits ? "waiting" : "idle";
}

/*
 * Append a text column to the row, or NULL if the string is empty. Only the part that is valid in
 * the database's encoding is used, because the string may have been cut within a character, or
 * have come from another encoding.
 */
static void
stat_add_text(QlogRow *row, const char *string)
{
	int			len = pg_encoding_verifymbstr(GetDatabaseEncoding(), string, (int) strlen(string));

	qlog_row_add_if(row, string[0] != '\0', qlog_text_datum(string, (size_t) len));
}

/*
 * Emit the view's row for one handler, if the current role may see it. `stored` and `nulls` are
 * the handler's row from list_handlers. `reads_letters` says that the role may use the view
 * qlog_dead_letters.
 */
static void
stat_put_handler(FunctionCallInfo fcinfo, const Datum *stored, const bool *nulls, bool reads_letters)
{
	QlogRow		row = {0};
	Status		status;
	QlogQueue	queue;
	bool		exists;
	bool		sees_queue;
	bool		sees_error;
	const char *held;

	stat_copy_status(stat_name(stored[COLUMN_QUEUE]), stat_name(stored[COLUMN_GROUP]), &status);
	exists = status.queue != 0 && qlog_queue_by_id(status.queue, &queue);

	/* A handler is shown to its owner, and to the roles that may see its queue. */
	sees_queue = exists ? qlog_acl_sees(&queue) : qlog_acl_sees_all();
	if (!sees_queue && !has_privs_of_role(GetUserId(), DatumGetObjectId(stored[COLUMN_OWNER])))
		return;

	/* The stored columns come first, then the state and the counts. */
	held = stat_why_held(stored, exists ? &queue : NULL, &status);
	for (int i = 0; i < COLUMN_OWNER_NAME; i++)
		qlog_row_add_if(&row, !nulls[i], stored[i]);
	stat_add_text(&row, stat_state(stored, &status, held));
	qlog_row_add(&row, Int32GetDatum(status.running));
	qlog_row_add(&row, Int64GetDatum((int64) status.done));
	qlog_row_add(&row, Int64GetDatum((int64) status.failed));

	/* An error may quote a payload, so it is shown to those who could read it in a dead letter. */
	sees_error = exists && reads_letters && qlog_acl_reads(&queue);
	stat_add_text(&row, sees_error ? status.last_error : "");
	stat_add_text(&row, held);
	qlog_row_put(fcinfo, &row);
}

/*
 * The function behind the view qlog_handlers: return a row for each handler that the current role
 * may see.
 */
Datum
qlog_handlers(PG_FUNCTION_ARGS)
{
	QlogTaskRows rows;
	bool		reads_letters;

	qlog_enter_read();
	InitMaterializedSRF(fcinfo, 0);
	rows = qlog_tasks_query(&list_handlers, NULL, NULL);

	/* A handler's last error is shown only to a role that may use the view qlog_dead_letters. */
	reads_letters = qlog_longer_form_opens_view(qlog_extension_relation("qlog_messages"), "qlog_dead_letters",
												GetUserId(), GetUserId(), false);
	for (uint64 i = 0; i < rows.count; i++)
	{
		CHECK_FOR_INTERRUPTS();
		if (qlog_asked_has_name(fcinfo, rows.values[i][COLUMN_QUEUE]))
			stat_put_handler(fcinfo, rows.values[i], rows.nulls[i], reads_letters);
	}
	return (Datum) 0;
}
