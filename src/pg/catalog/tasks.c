/*
 * tasks.c
 *		Running fixed SQL on the tables of handlers and schedules (tasks.h).
 *
 * A "task" is a handler or a schedule. The column "stamp" of its row holds its "origin", a number
 * that stands for the database and data directory that wrote the row. A row with another origin
 * than ours is a "copy" from a dump, a template or a subscription, and must not run.
 */
#include "pg/catalog/tasks.h"

#include "access/heaptoast.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/pg_class.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "storage/bufmgr.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

#include "pg/catalog/extension_lock.h"
#include "pg/shared/shmem.h"
#include "pg/shared/tasks_due.h"

/* The OID of qlog_stored_handlers when it was last looked up. */
static Oid	handlers_oid = InvalidOid;
static bool running = false;

/*
 * Does this database have the tables of handlers and schedules? This also refreshes handlers_oid,
 * on which the other functions here rely.
 */
bool
qlog_tasks_exists(void)
{
	if (!OidIsValid(handlers_oid) || !SearchSysCacheExists1(RELOID, ObjectIdGetDatum(handlers_oid)))
		handlers_oid = qlog_extension_relation("qlog_stored_handlers");
	return OidIsValid(handlers_oid);
}

/*
 * Is this the name of the table of handlers, of the table of schedules, or of the table that
 * stands for both in dumps?
 */
bool
qlog_tasks_is_table_name(const char *name)
{
	return strcmp(name, "qlog_stored_handlers") == 0 || strcmp(name, "qlog_stored_schedules") == 0 || strcmp(name, "qlog_dumped_work") == 0;
}

static bool
tasks_has_pages(Oid oid)
{
	Relation	table = table_open(oid, AccessShareLock);
	bool		found = RelationGetNumberOfBlocks(table) > 0;

	table_close(table, AccessShareLock);
	return found;
}

/*
 * Return false if there is certainly no handler or schedule, because their tables are missing or
 * have no pages. Callers use this cheap test to skip a query.
 */
bool
qlog_tasks_may_have_rows(void)
{
	if (!qlog_tasks_exists())
		return false;
	if (tasks_has_pages(handlers_oid))
		return true;
	return tasks_has_pages(get_relname_relid("qlog_stored_schedules", get_rel_namespace(handlers_oid)));
}

/*
 * Return the number that marks a row of a handler or schedule as made in this database and data
 * directory. Bit 62 is set so that it is never 0, which marks a restored or replicated row.
 */
int64
qlog_tasks_origin(void)
{
	/* A subscription writes copies also while qlog is out of service. */
	uint64		directory = qlog_state == NULL ? 0 : qlog_state->directory_id;

	return (int64) ((directory ^ MyDatabaseId) | (UINT64CONST(1) << 62));
}

/*
 * Announce that this transaction has changed rows of handlers. At commit, the relcache
 * invalidation makes running handlers read their rows again, and the launcher reloads this
 * database's handlers.
 */
void
qlog_tasks_changed_handlers(void)
{
	CacheInvalidateRelcacheByRelid(handlers_oid);
	qlog_handlers_changed(MyDatabaseId);
}

/* Are we inside qlog_tasks_query? The trigger that guards the tables lets only such writes pass. */
bool
qlog_tasks_in_query(void)
{
	return running;
}

/*
 * Return the reason why a handler or schedule must not run ("is held"), or NULL if it may run. The
 * arguments are the columns stamp, owner and owner_name of its row. Only a handler has an
 * owner_name, so that is NULL for a schedule.
 */
const char *
qlog_tasks_why_held(int64 origin, Oid owner, const char *owner_name)
{
	const char *name = GetUserNameFromId(owner, true);

	if (name == NULL && owner_name != NULL)
		return psprintf("its owner \"%s\" was dropped, reassigned or not restored, so it must be set again", owner_name);
	if (name == NULL)
		return "its owner was dropped or not restored, so it must be set again";

	/* A new role may have got the OID of a dropped owner, and must not run that owner's code. */
	if (owner_name != NULL && strcmp(name, owner_name) != 0)
		return psprintf("its owner \"%s\" was renamed or dropped, so it must be set again", owner_name);
	if (origin != qlog_tasks_origin())
		return "it is a copy from another database, and waits for qlog_finish_move()";
	return NULL;
}

/* Plan a statement, unless it has a plan for these tables in this schema. The caller is connected to SPI. */
static void
tasks_prepare(QlogTaskQuery *query, const char *schema)
{
	Oid			types[QLOG_TASK_ARGS_MAX + 1] = {INT8OID};
	int			n = 1;
	StringInfoData sql;
	SPIPlanPtr	plan;

	if (query->planned_table == handlers_oid && strcmp(NameStr(query->planned_schema), schema) == 0)
		return;

	/* $1 is the origin. The type qlog_role has no fixed OID, so it is taken from a column. */
	for (int i = 0; i < QLOG_TASK_ARGS_MAX && OidIsValid(query->types[i]); i++)
	{
		Oid			type = query->types[i];

		if (type == QLOG_TASK_ROLE)
			type = get_atttype(handlers_oid, get_attnum(handlers_oid, "owner"));
		types[n++] = type;
	}

	/* Put the extension's schema in place of each @. */
	initStringInfo(&sql);
	for (const char *c = query->sql; *c != '\0'; c++)
	{
		if (strncmp(c, "@qlog", 5) == 0)
			appendStringInfo(&sql, "%s.", quote_identifier(schema));
		else
			appendStringInfoChar(&sql, *c);
	}
	plan = SPI_prepare(sql.data, n, types);
	if (plan == NULL || SPI_keepplan(plan) != 0)
		elog(ERROR, "could not prepare \"%s\"", sql.data);
	if (query->plan != NULL)
		SPI_freeplan(query->plan);
	query->plan = plan;
	query->planned_table = handlers_oid;
	namestrcpy(&query->planned_schema, schema);
}

/*
 * Copy the rows of an SPI result into the current memory context, with out-of-line values fetched.
 * `count` is SPI_processed. If the statement has no result set (`result` is NULL), only the count
 * is filled in.
 */
static QlogTaskRows
tasks_copy_result(uint64 count, SPITupleTable *result)
{
	QlogTaskRows rows = {.count = count};

	if (result == NULL)
		return rows;
	rows.values = palloc(count * sizeof(Datum *));
	rows.nulls = palloc(count * sizeof(bool *));
	for (uint64 i = 0; i < count; i++)
	{
		rows.values[i] = palloc(result->tupdesc->natts * sizeof(Datum));
		rows.nulls[i] = palloc(result->tupdesc->natts * sizeof(bool));
		heap_deform_tuple(toast_flatten_tuple(result->vals[i], result->tupdesc), result->tupdesc, rows.values[i], rows.nulls[i]);
	}
	return rows;
}

/*
 * Run a query through SPI, with this database's origin as $1 and `args` from $2 on, and return a
 * copy of its rows. The caller has set the role, the search path and the snapshot.
 */
static QlogTaskRows
tasks_execute(QlogTaskQuery *query, const char *schema, const Datum *args, const bool *nulls)
{
	MemoryContext caller = CurrentMemoryContext;
	Datum		values[QLOG_TASK_ARGS_MAX + 1] = {Int64GetDatum(qlog_tasks_origin())};
	char		flags[QLOG_TASK_ARGS_MAX + 1] = {' '};
	QlogTaskRows rows;

	(void) SPI_connect();
	tasks_prepare(query, schema);

	/* $1 is set above. Add the caller's arguments, with SPI's flag 'n' for a NULL. */
	for (int i = 1; i < SPI_getargcount(query->plan); i++)
	{
		values[i] = args[i - 1];
		flags[i] = nulls != NULL && nulls[i - 1] ? 'n' : ' ';
	}

	/*
	 * Run the plan with the active snapshot: not read-only, with triggers, and with no row limit.
	 */
	if (SPI_execute_snapshot(query->plan, values, flags, GetActiveSnapshot(), InvalidSnapshot, false, true, 0) < 0)
		elog(ERROR, "could not run \"%s\"", query->sql);
	MemoryContextSwitchTo(caller);
	rows = tasks_copy_result(SPI_processed, SPI_tuptable);
	(void) SPI_finish();
	return rows;
}

/* Change a setting until the caller's GUC nest level ends. */
static void
tasks_set(const char *name, const char *value)
{
	(void) set_config_option(name, value, PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
}

/*
 * Run a query on the tables of handlers and schedules, as their owner and with a safe search path.
 * After an error, the abort of the transaction or subtransaction restores the role and the
 * settings.
 */
QlogTaskRows
qlog_tasks_query(QlogTaskQuery *query, const Datum *args, const bool *nulls)
{
	bool		is_installed = OidIsValid(qlog_extension_lock(QLOG_EXTENSION_QLOG));
	HeapTuple	class = is_installed && qlog_tasks_exists() ? SearchSysCacheCopy1(RELOID, ObjectIdGetDatum(handlers_oid)) : NULL;
	bool		was_running = running;
	Oid			caller;
	Oid			owner;
	int			security;
	int			restriction;
	int			nest_level;
	QlogTaskRows rows;

	if (class == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this database has no tables for handlers and schedules"),
				 errhint("Run ALTER EXTENSION qlog UPDATE.")));
	GetUserIdAndSecContext(&caller, &security);
	owner = ((Form_pg_class) GETSTRUCT(class))->relowner;

	/*
	 * Become the owner of the tables. An owner that is no superuser any more can put any code on
	 * its tables. We then run in restricted mode, so that this code leaves nothing behind that the
	 * caller would run, such as a deferred trigger, a cursor or a setting.
	 */
	restriction = superuser_arg(owner) ? 0 : SECURITY_RESTRICTED_OPERATION;
	SetUserIdAndSecContext(owner, security | SECURITY_LOCAL_USERID_CHANGE | SECURITY_NOFORCE_RLS | restriction);
	nest_level = NewGUCNestLevel();
	tasks_set("search_path", "pg_catalog, pg_temp");

	/*
	 * A plan that is saved while a table is small must still use the index when the table has
	 * grown.
	 */
	tasks_set("enable_seqscan", "off");
	tasks_set("jit", "off");

	/*
	 * Read the newest committed rows, unless the query asks for the active snapshot. The first
	 * snapshot of a transaction must come from GetTransactionSnapshot.
	 */
	if (!FirstSnapshotSet)
		(void) GetTransactionSnapshot();
	PushActiveSnapshot(query->old_snapshot ? GetActiveSnapshot() : GetLatestSnapshot());

	/* Run the query. While `running` is set, the tables' guard trigger lets writes pass. */
	running = true;
	PG_TRY();
	{
		rows = tasks_execute(query, get_namespace_name(((Form_pg_class) GETSTRUCT(class))->relnamespace), args, nulls);
	}
	PG_FINALLY();
	{
		running = was_running;
	}
	PG_END_TRY();

	/* Restore the caller's snapshot, settings and role. */
	PopActiveSnapshot();
	AtEOXact_GUC(false, nest_level);
	SetUserIdAndSecContext(caller, security);
	heap_freetuple(class);
	return rows;
}
