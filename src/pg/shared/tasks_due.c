/*
 * tasks_due.c
 *		Telling the launcher that a database has work for its process.
 *
 * Each database with handlers or schedules has a scheduler process, which the launcher starts when
 * the database is due (registry.h). A transaction only makes a note here, and the note is passed
 * on at commit.
 */
#include "pg/shared/tasks_due.h"

#include "miscadmin.h"

#include "pg/shared/calls.h"
#include "pg/shared/registry.h"
#include "pg/shared/upkeep_call.h"

/* What the current transaction will tell at its commit. */
static Oid	changed_database = InvalidOid;
static TimestampTz due_at = DT_NOEND;

/*
 * Note that this transaction changes handlers of the database, so that they are reloaded at
 * commit.
 */
void
qlog_handlers_changed(Oid database)
{
	Assert(changed_database == InvalidOid || changed_database == database);
	changed_database = database;
	qlog_calls_note_change();

	/* Have qlog's transaction callback run for this transaction. */
	qlog_touched = true;
}

/* If this transaction commits, have this database's scheduler run no later than `at`. */
void
qlog_tasks_due_at(TimestampTz at)
{
	due_at = Min(due_at, at);
	qlog_touched = true;
}

/*
 * After a commit, tell the registry whose handlers have changed, and when this database's
 * schedules are due. Takes the state lock.
 */
static void
tasks_due_tell(void)
{
	QlogPool   *database;

	qlog_lock_state();
	if (changed_database != InvalidOid)
		qlog_database_changed(changed_database);

	/* Only DROP DATABASE changes another database. */
	if (changed_database != InvalidOid && changed_database != MyDatabaseId)
		qlog_upkeep_give_up(changed_database);
	database = qlog_pool_find(MyDatabaseId, InvalidOid);
	if (database != NULL)
		qlog_database_due(database, due_at);
	qlog_unlock_state();
}

/*
 * The transaction callback: at commit, pass on the transaction's changes of handlers and schedules
 * to the registry. Such a transaction cannot be prepared.
 */
void
qlog_tasks_due_event(XactEvent event)
{
	if (changed_database == InvalidOid && due_at == DT_NOEND)
		return;
	if (event == XACT_EVENT_PRE_PREPARE)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot PREPARE a transaction that has changed handlers or schedules")));
	if (event != XACT_EVENT_COMMIT && event != XACT_EVENT_ABORT)
		return;
	if (event == XACT_EVENT_COMMIT)
		tasks_due_tell();
	changed_database = InvalidOid;
	due_at = DT_NOEND;
}
