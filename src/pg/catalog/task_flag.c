/*
 * task_flag.c
 *		Setting, clearing and listing the task flag (task_flag.h).
 *
 * The task flag is an option of a queue, which tells the background workers that the queue may
 * have a handler or a schedule (a "task").
 *
 * A transaction that writes the row of a task holds RowShareLock on the queue's name. The flag is
 * cleared under ExclusiveLock. So at that time every row is committed or rolled back, and a later
 * writer sees that it must set the flag again.
 */
#include "pg/catalog/task_flag.h"

#include "miscadmin.h"
#include "utils/builtins.h"

#include "pg/catalog/alter.h"
#include "pg/catalog/list.h"
#include "pg/catalog/tasks.h"
#include "pg/shared/shmem.h"
#include "pg/shared/tasks_due.h"

static QlogTaskQuery find_local = {
	.sql = "SELECT FROM @qlog_stored_handlers WHERE queue = $2 AND stamp = $1"
	" UNION ALL SELECT FROM @qlog_stored_schedules WHERE queue = $2 AND stamp = $1 LIMIT 1",
	.types = {TEXTOID}
};

/*
 * Lock a queue's name, so that the queue is not dropped or renamed and keeps its task flag until
 * the transaction ends. Call this before writing the row of a handler or schedule. Returns false
 * only if `wait` is false and the lock is not free.
 */
bool
qlog_task_flag_keep(QlogName name, bool wait)
{
	if (!wait)
		return qlog_try_lock_name(name, RowShareLock);
	qlog_lock_name(name, RowShareLock);
	return true;
}

/* Set or clear, as of commit, the flag which says that a queue may have handlers or schedules. */
void
qlog_task_flag_stage(QlogQueue *queue, QlogName name, bool flagged)
{
	qlog_task_flag_put(&queue->options, flagged);
	qlog_alter_stage(queue, name);
	if (flagged)
		qlog_handlers_changed(MyDatabaseId);
}

/*
 * Flag a queue as having handlers or schedules, and keep it from being dropped or renamed until
 * the transaction ends.
 */
void
qlog_task_flag_set(QlogName name)
{
	QlogQueue	queue;

	(void) qlog_task_flag_keep(name, true);
	qlog_queue_require(name, &queue);
	if (qlog_task_flag_is_set(&queue.options))
		return;

	/*
	 * Lock out other changes of the queue, and read it again. Another transaction may have flagged
	 * or altered it while we waited.
	 */
	qlog_lock_name(name, ShareUpdateExclusiveLock);
	qlog_queue_require(name, &queue);
	if (!qlog_task_flag_is_set(&queue.options))
		qlog_task_flag_stage(&queue, name, true);
}

/* Does the queue have a handler or a schedule, other than a copy from another database? */
static bool
flag_is_needed(QlogName name)
{
	Datum		queue = PointerGetDatum(cstring_to_text_with_len(name.text, name.len));

	return qlog_tasks_exists() && qlog_tasks_query(&find_local, &queue, NULL).count > 0;
}

/*
 * Clear the queue's task flag as of commit. Returns false if the queue still has handlers or
 * schedules, is locked, or is gone.
 */
static bool
flag_try_clear(uint64 id, QlogName name)
{
	QlogQueue	queue;

	/* Check once without the lock, so that a queue that still has tasks is not locked in vain. */
	if (flag_is_needed(name))
		return false;
	if (!qlog_try_lock_name(name, ExclusiveLock))
		return false;

	/* Meanwhile the name may have gone to another queue, or a task may have been committed. */
	if (!qlog_queue_find(name, &queue) || queue.id != id)
		return false;
	if (flag_is_needed(name))
		return false;
	qlog_task_flag_stage(&queue, name, false);
	return true;
}

/*
 * Clear the task flag of this database's queues that have no handler or schedule left, and return
 * how many queues keep it.
 */
uint32
qlog_task_flag_clear_unused(void)
{
	uint32		n;
	uint64	   *ids = qlog_task_flag_queues(MyDatabaseId, &n);
	uint32		flagged = 0;

	for (uint32 i = 0; i < n; i++)
	{
		QlogListed	listed;

		if (!qlog_list_get(ids[i], &listed))
			continue;
		if (!flag_try_clear(ids[i], listed.name))
			flagged++;
	}
	return flagged;
}

/*
 * Filter for qlog_list_where: does the queue have the task flag? `context` points to the OID of a
 * database, or to InvalidOid for any.
 */
static bool
flag_matches(const QcQueue *queue, const void *context)
{
	Oid			database = *(const Oid *) context;
	bool		exists = queue->state == QC_QUEUE_LIVE || queue->state == QC_QUEUE_DROPPING;
	bool		in_database = !OidIsValid(database) || queue->database == database;

	return exists && in_database && qlog_task_flag_is_set(&queue->options);
}

/*
 * Return the ids of a database's queues that have the task flag. InvalidOid stands for all
 * databases.
 */
uint64 *
qlog_task_flag_queues(Oid database, uint32 *n)
{
	return qlog_list_where(flag_matches, &database, n);
}

/* Return the OIDs of the databases in which some queue has the task flag. */
List *
qlog_task_flag_databases(void)
{
	uint32		n;
	uint64	   *ids = qlog_task_flag_queues(InvalidOid, &n);
	List	   *databases = NIL;

	for (uint32 i = 0; i < n; i++)
	{
		const QcQueue *queue;
		Oid			database;

		qlog_lock_state_shared();
		queue = qc_queue_by_id(qlog_state, ids[i]);
		database = queue == NULL ? InvalidOid : queue->database;
		qlog_unlock_state();
		if (OidIsValid(database))
			databases = list_append_unique_oid(databases, database);
	}
	pfree(ids);
	return databases;
}
