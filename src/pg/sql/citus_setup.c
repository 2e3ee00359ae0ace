/*
 * citus_setup.c
 *		Creating and dropping the table that makes Citus commit in two phases (pg/xact/two_phase.h).
 */
#include "pg/sql/citus_setup.h"

#include "catalog/namespace.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_proc.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"

#include "pg/base/citus.h"
#include "pg/catalog/extension.h"
#include "pg/catalog/owners.h"
#include "pg/shared/gate.h"
#include "pg/xact/two_phase.h"

PG_FUNCTION_INFO_V1(qlog_citus_two_phase);

#define SHARD_PREFIX QLOG_TWO_PHASE_NAME "_"

/*
 * Names the workers that have queues. The block runs there as a superuser, so it locks the extension before it names the
 * view, by pg_get_object_address. A block has no result, so it answers with an error.
 */
#define WORKERS_WITH_QUEUES \
	"SELECT string_agg(concat(nodename, ':', nodeport), ', ' ORDER BY nodename, nodeport)" \
	" FROM run_command_on_workers($command$ DO $$" \
	"  DECLARE qlog pg_catalog.oid; has_queues boolean;" \
	"  BEGIN" \
	"   SET LOCAL search_path = pg_catalog, pg_temp;" \
	"   qlog := (pg_get_object_address('extension', '{qlog}', '{}')).objid;" \
	"   EXECUTE (SELECT format('SELECT EXISTS (TABLE %s.qlog_queues)', extnamespace::regnamespace)" \
	"            FROM pg_extension WHERE oid = qlog) INTO has_queues;" \
	"   IF has_queues THEN RAISE 'this worker has queues'; END IF;" \
	"  END $$ $command$)" \
	" WHERE result LIKE '%this worker has queues%'"

/* Run SQL that is safe from the session's settings, and return its first value, or NULL if it has none. */
static char *
citus_run(const char *sql)
{
	MemoryContext caller = CurrentMemoryContext;
	int			nest_level = NewGUCNestLevel();
	char	   *value = NULL;

	(void) set_config_option("search_path", "pg_catalog, pg_temp", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
	(void) set_config_option("client_min_messages", "warning", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);

	/* With this setting, Citus would put the table of a new schema on a worker. */
	if (GetConfigOption("citus.enable_schema_based_sharding", /* missing_ok */ true, false) != NULL)
		(void) set_config_option("citus.enable_schema_based_sharding", "off", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
	(void) SPI_connect();
	if (SPI_execute(sql, /* read_only */ false, 0) == SPI_OK_SELECT && SPI_processed > 0)
		value = SPI_getvalue(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1);
	if (value != NULL)
		value = MemoryContextStrdup(caller, value);
	(void) SPI_finish();
	AtEOXact_GUC(false, nest_level);
	return value;
}

/* Has this database the extension citus? Only a superuser can put a table into pg_catalog. */
static bool
citus_is_installed(void)
{
	return qlog_citus_is_loaded() && OidIsValid(get_relname_relid("pg_dist_node", PG_CATALOG_NAMESPACE));
}

static bool
citus_is_worker(void)
{
	return citus_run("SELECT groupid FROM pg_dist_local_group WHERE groupid <> 0") != NULL;
}

/* Drop the table and its schema. A dump leaves both, though Citus does not know them. Another role's schema is not ours. */
static void
citus_drop_table(void)
{
	Oid			schema = get_namespace_oid(QLOG_TWO_PHASE_SCHEMA, /* missing_ok */ true);
	List	   *left;

	if (!OidIsValid(schema) || !superuser_arg(qlog_owner_of(NamespaceRelationId, schema)))
		return;
	(void) citus_run("DROP TABLE IF EXISTS " QLOG_TWO_PHASE_TABLE);

	/* DROP EXTENSION citus leaves the shard behind, as a plain table. */
	left = qlog_two_phase_relations();
	for (int i = 0; i < list_length(left); i++)
	{
		const char *name = get_rel_name(list_nth_oid(left, i));

		if (name != NULL && strncmp(name, SHARD_PREFIX, strlen(SHARD_PREFIX)) == 0)
			(void) citus_run(psprintf("DROP TABLE %s", quote_qualified_identifier(QLOG_TWO_PHASE_SCHEMA, name)));
	}
	(void) citus_run("DROP SCHEMA " QLOG_TWO_PHASE_SCHEMA);
}

/*
 * The owner is the bootstrap superuser, because the caller might lose that attribute. The table is unlogged, so that no
 * publication includes it. Its constraint keeps it empty, so that no DELETE waits for another.
 */
static void
citus_create_table(void)
{
	const char *owner = quote_identifier(GetUserNameFromId(BOOTSTRAP_SUPERUSERID, false));

	if (OidIsValid(get_namespace_oid(QLOG_TWO_PHASE_SCHEMA, /* missing_ok */ true)))
		ereport(ERROR,
				(errcode(ERRCODE_DUPLICATE_SCHEMA),
				 errmsg("schema \"%s\" already exists, and does not belong to a superuser", QLOG_TWO_PHASE_SCHEMA),
				 errhint("Rename or drop that schema.")));
	(void) citus_run(psprintf("CREATE SCHEMA " QLOG_TWO_PHASE_SCHEMA " AUTHORIZATION %s;"
							  " CREATE UNLOGGED TABLE " QLOG_TWO_PHASE_TABLE " (unused boolean NOT NULL CHECK (unused IS NULL)) USING heap;"
							  " ALTER TABLE " QLOG_TWO_PHASE_TABLE " OWNER TO %s;"
							  " SELECT citus_add_local_table_to_metadata('" QLOG_TWO_PHASE_TABLE "')", owner, owner));
}

/*
 * Let all roles read the empty table, because pg_dump fails on a table that its role cannot lock. Version 1.8.0 granted
 * nothing. Returns whether a privilege was missing.
 */
static bool
citus_allow_dumps(void)
{
	/* Citus sends a GRANT to all workers, so a needless one would fail while a worker is down. */
	if (citus_run("SELECT 1 WHERE has_schema_privilege('public', '" QLOG_TWO_PHASE_SCHEMA "', 'USAGE')"
				  " AND has_table_privilege('public', '" QLOG_TWO_PHASE_TABLE "', 'SELECT')") != NULL)
		return false;
	(void) citus_run("GRANT USAGE ON SCHEMA " QLOG_TWO_PHASE_SCHEMA " TO PUBLIC; GRANT SELECT ON " QLOG_TWO_PHASE_TABLE " TO PUBLIC");
	return true;
}

static void
citus_warn_of_queues_on_workers(void)
{
	const char *workers = citus_run(WORKERS_WITH_QUEUES);

	if (workers != NULL)
		ereport(WARNING,
				(errmsg("these workers have queues of their own: %s", workers),
				 errdetail("A transaction that uses queues both on the coordinator and on a worker now fails, because the worker cannot prepare it."),
				 errhint("If you have such transactions, undo this with %s(false).", qlog_extension_qualify("qlog_citus_two_phase"))));
}

/* Switch two phases on or off. Returns whether that has changed anything. */
Datum
qlog_citus_two_phase(PG_FUNCTION_ARGS)
{
	bool		enable = PG_ARGISNULL(0) || PG_GETARG_BOOL(0);
	bool		was_on;

	if (!superuser())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("permission denied for function qlog_citus_two_phase"),
				 errhint("Call it as a superuser.")));
	qlog_enter("qlog_citus_two_phase()");
	if (citus_is_installed() ? citus_is_worker() : enable)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this database is not the coordinator of a Citus cluster"),
				 errhint("Call the function on the coordinator, after CREATE EXTENSION citus.")));

	/* Calls take turns, so that the second one finds the table of the first. */
	LockDatabaseObject(ProcedureRelationId, fcinfo->flinfo->fn_oid, 0, ShareUpdateExclusiveLock);
	was_on = qlog_two_phase_is_on();
	if (enable)
		citus_warn_of_queues_on_workers();
	if (enable && was_on)
		PG_RETURN_BOOL(citus_allow_dumps());
	citus_drop_table();
	if (enable)
	{
		citus_create_table();
		(void) citus_allow_dumps();
	}
	PG_RETURN_BOOL(enable != was_on);
}

const char *
qlog_citus_check(bool has_queues, const char **detail, const char **hint)
{
	*hint = NULL;
	if (!citus_is_installed() || citus_is_worker())
	{
		*detail = "This database is not the coordinator of a Citus cluster.";
		return "skipped";
	}
	if (qlog_two_phase_is_on())
		*detail = "Pushes and acks commit in two phases with the rows on the workers.";
	else if (!has_queues)
		*detail = "The coordinator has no queues.";
	else
	{
		*detail = "If a transaction writes on one worker, Citus commits that worker first. "
			"The failure of a node can then lose the transaction's messages, or commit the rows of a job twice.";
		*hint = psprintf("As a superuser, run SELECT %s(). It needs version 1.8 of the extension.", qlog_extension_qualify("qlog_citus_two_phase"));
		return "warning";
	}
	return "ok";
}
