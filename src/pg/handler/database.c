/*
 * database.c
 *		The work of a database's process: loading its handlers, and calling pg/schedule.
 *
 * Each database with handlers, schedules or qlog_jobs gets one such background process, its scheduler. It
 * copies the handlers from their table into the registry in shared memory (pg/shared/registry.h),
 * where the QlogPool without a role stands for the database. A queue that has a handler or a
 * schedule carries the "task flag", by which the launcher finds these databases.
 */
#include "pg/handler/database.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "utils/builtins.h"
#include "utils/guc.h"

#include "pg/base/ceiling.h"
#include "pg/catalog/task_flag.h"
#include "pg/catalog/tasks.h"
#include "pg/schedule/due.h"
#include "pg/shared/gate.h"
#include "pg/shared/tasks_due.h"

#include "core/state/walk.h"

#define NO_ROOM_RETRY (5 * USECS_PER_SEC)

static QlogTaskQuery list_handlers = {
	.sql = "SELECT queue, consumer_group, owner, workers, batch, stamp FROM @qlog_stored_handlers"
};

enum
{
	COLUMN_QUEUE,
	COLUMN_GROUP,
	COLUMN_OWNER,
	COLUMN_WORKERS,
	COLUMN_BATCH,
	COLUMN_ORIGIN
};

/* Has this process seen a sign that the last handler or schedule of a queue has gone? */
static bool flags_in_doubt = false;

/*
 * Override the database's settings that could mislead or stop the scheduler. This is called once,
 * after the process has connected.
 */
void
qlog_database_begin(void)
{
	static const char *const settings[][2] = {
		{"search_path", "pg_catalog, pg_temp"},
		{"default_transaction_isolation", "read committed"},
		{"exit_on_error", "off"},
		{"qlog.require_ack", "off"},

		/* A lock in one database must not keep the process from the others for long. */
		{"lock_timeout", "2s"}
	};

	for (size_t i = 0; i < lengthof(settings); i++)
		SetConfigOption(settings[i][0], settings[i][1], PGC_SUSET, PGC_S_OVERRIDE);
}

/* Return a text datum, which is the name of a queue or group, as a QlogName. */
static QlogName
database_text_as_name(Datum value)
{
	const text *name = DatumGetTextPP(value);

	return (QlogName) {VARDATA_ANY(name), (uint16) VARSIZE_ANY_EXHDR(name)};
}

/*
 * Enter a handler's row in the shared registry. `changes` is database->changes from before the
 * load. Returns false only if the registry is full. Takes the state lock.
 *
 * A row is skipped if it has no owner or no queue, or if its origin shows that it was copied from
 * another database, for example by a dump.
 */
static bool
database_put(QlogPool *database, uint32 changes, const Datum *row)
{
	QlogName	name = database_text_as_name(row[COLUMN_QUEUE]);
	QlogName	group = database_text_as_name(row[COLUMN_GROUP]);
	Oid			owner = DatumGetObjectId(row[COLUMN_OWNER]);
	const QcQueue *queue;
	bool		fits = true;

	if (DatumGetInt64(row[COLUMN_ORIGIN]) != qlog_tasks_origin() || owner == InvalidOid)
		return true;
	qlog_lock_state();
	queue = qc_queue_by_name(qlog_state, MyDatabaseId, name.text, name.len);
	if (queue != NULL)
		fits = qlog_registry_put(database, changes, queue->id, group, owner, DatumGetInt32(row[COLUMN_WORKERS]),
								 DatumGetInt32(row[COLUMN_BATCH]));
	qlog_unlock_state();
	return fits;
}

/*
 * After a load, remove from the registry this database's handlers that the load has not seen.
 * Takes the state lock, and releases it briefly after every QC_WALK_SLICE handlers.
 */
static void
database_remove_others(QlogPool *database)
{
	dlist_mutable_iter iter;
	int			visited = 0;

	/*
	 * No other process removes a handler of this database, so the walk can go on after the lock
	 * was released.
	 */
	qlog_lock_state();
	dlist_foreach_modify(iter, &database->handlers)
	{
		QlogRegistryHandler *handler = dlist_container(QlogRegistryHandler, of_database, iter.cur);

		if (handler->load != database->loads)
			qlog_registry_remove(handler);
		if (++visited % QC_WALK_SLICE == 0)
			qlog_next_slice();
	}
	qlog_unlock_state();
}

/*
 * Load this database's handlers from their table into the shared registry, and remove those that
 * are gone. `changes` is database->changes from before the load.
 */
static void
database_load(QlogPool *database, uint32 changes)
{
	QlogTaskRows rows = {0};
	int			left_out = 0;

	SetCurrentStatementStartTimestamp();
	StartTransactionCommand();
	pgstat_report_activity(STATE_RUNNING, "loading handlers");
	qlog_enter_read();
	if (qlog_tasks_exists())
		rows = qlog_tasks_query(&list_handlers, NULL, NULL);
	for (uint64 i = 0; i < rows.count; i++)
	{
		if (!database_put(database, changes, rows.values[i]))
			left_out++;
	}
	database_remove_others(database);
	CommitTransactionCommand();

	/* Warn of a full registry, unless the previous load has found it full too. */
	if (left_out > 0 && !database->overflows)
		ereport(WARNING,
				(errmsg("qlog: there is no room for %d handlers", left_out),
				 errdetail("The view qlog_handlers shows them as held."),
				 errhint("Raise \"qlog.state_memory\" and restart the server.%s", qlog_ceiling_reminder())));
	database->overflows = left_out > 0;
}

/*
 * One round of a database's scheduler: reload the handlers if they have changed, run the due
 * schedules and upkeep, and plan the next round. DT_NOEND means that none is planned.
 */
void
qlog_database_pass(QlogPool *database)
{
	bool		stale;
	uint32		changes;
	QlogBackoff backoff = {0};
	TimestampTz next;

	/* Take the pending requests and clear them, so that any later one leads to another round. */
	qlog_lock_state();
	stale = database->stale;
	changes = database->changes;
	if (stale)
		database->loads++;
	database->stale = false;
	database->due_at = DT_NOEND;
	database->nready = 0;
	qlog_unlock_state();

	/* Do the work. If an error stops all schedules, its text goes into backoff.reason. */
	if (stale)
		database_load(database, changes);
	pgstat_report_activity(STATE_RUNNING, "schedules and upkeep");
	next = qlog_due_work(backoff.reason, sizeof(backoff.reason));

	/*
	 * After a change, or with nothing left to plan, a queue may have lost its last handler or
	 * schedule. qlog_database_end() then checks the task flags.
	 */
	if (stale || next == DT_NOEND)
		flags_in_doubt = true;

	qlog_lock_state();
	database->backoff = backoff;

	/*
	 * If some handlers did not fit into the registry, load them again soon. Another database may
	 * make room, and would not tell this one.
	 */
	if (database->overflows)
	{
		database->stale = true;
		next = Min(next, GetCurrentTimestamp() + NO_ROOM_RETRY);
	}
	qlog_database_due(database, next);
	qlog_unlock_state();
}

/*
 * Before the scheduler exits, clear the task flag of the queues that have no handler or schedule
 * any more.
 */
void
qlog_database_end(const QlogPool *database)
{
	bool		has_jobs;

	if (!flags_in_doubt)
		return;
	qlog_lock_state_shared();
	has_jobs = database->has_jobs;
	qlog_unlock_state();
	SetCurrentStatementStartTimestamp();
	StartTransactionCommand();

	/*
	 * If no queue stays flagged, announce a change. The launcher then looks for a task flag, finds
	 * none, and takes the database out of the registry. One with qlog_jobs would stay, and get
	 * another scheduler in vain.
	 */
	if (!XactReadOnly && qlog_task_flag_clear_unused() == 0 && !has_jobs)
		qlog_handlers_changed(MyDatabaseId);
	CommitTransactionCommand();
}
