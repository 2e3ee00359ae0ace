/*
 * citus_setup.c
 *		Creating and dropping the table that makes Citus commit in two phases (pg/xact/two_phase.h).
 */
#include "pg/sql/citus_setup.h"

#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_extension.h"
#include "catalog/pg_namespace.h"
#include "commands/extension.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "tcop/utility.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"

#include "pg/base/citus.h"
#include "pg/catalog/extension.h"
#include "pg/catalog/owners.h"
#include "pg/catalog/restoring.h"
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

static ProcessUtility_hook_type previous_hook = NULL;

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

/* Has an ordinary role made a schema with this name? */
static bool
citus_schema_is_foreign(const char *name)
{
	Oid			schema = get_namespace_oid(name, /* missing_ok */ true);

	return OidIsValid(schema) && !superuser_arg(qlog_owner_of(NamespaceRelationId, schema));
}

/* The owner is the bootstrap superuser, because the caller might lose that attribute. */
static const char *
citus_owner(void)
{
	return quote_identifier(GetUserNameFromId(BOOTSTRAP_SUPERUSERID, false));
}

static void
citus_create_schema(const char *name)
{
	if (citus_schema_is_foreign(name))
		ereport(ERROR,
				(errcode(ERRCODE_DUPLICATE_SCHEMA),
				 errmsg("schema \"%s\" already exists, and does not belong to a superuser", name),
				 errhint("Rename or drop that schema.")));
	(void) citus_run(psprintf("CREATE SCHEMA %s AUTHORIZATION %s", name, citus_owner()));
}

/* Record or forget that a superuser has chosen one phase. */
static void
citus_set_declined(bool declined)
{
	if (declined == qlog_two_phase_is_declined())
		return;
	if (declined)
		citus_create_schema(QLOG_ONE_PHASE_SCHEMA);
	else
		(void) citus_run("DROP SCHEMA " QLOG_ONE_PHASE_SCHEMA);
}

/* Changes of the setup take turns, so that the second one finds the table of the first. */
static void
citus_lock_setup(void)
{
	LockDatabaseObject(ExtensionRelationId, qlog_extension_oid(), 0, ShareUpdateExclusiveLock);
}

/* Drop the table and its schema. A dump leaves both, though Citus does not know them. Another role's schema is not ours. */
static void
citus_drop_table(void)
{
	List	   *left;

	if (!OidIsValid(get_namespace_oid(QLOG_TWO_PHASE_SCHEMA, /* missing_ok */ true)) || citus_schema_is_foreign(QLOG_TWO_PHASE_SCHEMA))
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

/* The table is unlogged, so that no publication includes it. Its constraint keeps it empty, so that no DELETE waits for another. */
static void
citus_create_table(void)
{
	citus_create_schema(QLOG_TWO_PHASE_SCHEMA);
	(void) citus_run(psprintf("CREATE UNLOGGED TABLE " QLOG_TWO_PHASE_TABLE " (unused boolean NOT NULL CHECK (unused IS NULL)) USING heap;"
							  " ALTER TABLE " QLOG_TWO_PHASE_TABLE " OWNER TO %s;"
							  " SELECT citus_add_local_table_to_metadata('" QLOG_TWO_PHASE_TABLE "')", citus_owner()));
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
citus_set_up(void)
{
	citus_drop_table();
	citus_create_table();
	(void) citus_allow_dumps();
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
	bool		was_declined;

	if (!superuser())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("permission denied for function qlog_citus_two_phase"),
				 errhint("Call it as a superuser.")));
	qlog_enter("qlog_citus_two_phase()");
	if (qlog_citus_is_installed() ? qlog_citus_is_worker() : enable)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this database is not the coordinator of a Citus cluster"),
				 errhint("Call the function on the coordinator, after CREATE EXTENSION citus.")));
	citus_lock_setup();
	was_on = qlog_two_phase_is_on();
	was_declined = qlog_two_phase_is_declined();
	if (enable)
		citus_warn_of_queues_on_workers();

	/* Without Citus there is nothing to decline, and the call only cleans up. */
	citus_set_declined(!enable && qlog_citus_is_installed());
	if (enable && was_on)
		PG_RETURN_BOOL(citus_allow_dumps());
	if (enable)
		citus_set_up();
	else
		citus_drop_table();
	PG_RETURN_BOOL(enable != was_on || qlog_two_phase_is_declined() != was_declined);
}

/*
 * Make the setup, if it is missing after a statement that has created or updated one of our extensions.
 *
 * This does not look for queues on the workers. That takes further connections, which would wait for the locks that the
 * statement holds there.
 */
static void
citus_set_up_with_extension(void)
{
	if (!qlog_two_phase_is_missing())
		return;

	/*
	 * A database that is not in its own list of nodes may be meant as a worker. Citus would refuse
	 * to add it once it had the table.
	 */
	if (superuser() && qlog_citus_lists_coordinator() && !citus_schema_is_foreign(QLOG_TWO_PHASE_SCHEMA))
	{
		citus_lock_setup();
		if (qlog_two_phase_is_missing())
			citus_set_up();
	}
	else if (qlog_citus_lists_worker())
		ereport(WARNING,
				(errmsg("could not set up commits in two phases"),
				 errdetail("Until that is done, a transaction fails if it writes distributed rows and uses queues."),
				 errhint("As a superuser, run %s on the coordinator.", qlog_two_phase_remedy())));
}

/* Does the statement create or update one of our extensions? Each of the others may bring qlog with CASCADE. */
static bool
citus_statement_installs(const Node *statement)
{
	const char *name = IsA(statement, CreateExtensionStmt) ? ((const CreateExtensionStmt *) statement)->extname :
		IsA(statement, AlterExtensionStmt) ? ((const AlterExtensionStmt *) statement)->extname : NULL;

	return qlog_extension_named(name) != QLOG_EXTENSION_OTHER;
}

static bool
citus_statement_creates_our_schema(const Node *statement)
{
	const char *name = IsA(statement, CreateSchemaStmt) ? ((const CreateSchemaStmt *) statement)->schemaname : NULL;

	return name != NULL && (strcmp(name, QLOG_TWO_PHASE_SCHEMA) == 0 || strcmp(name, QLOG_ONE_PHASE_SCHEMA) == 0);
}

/*
 * The ProcessUtility_hook. It wraps that of Citus, so the setup follows when the workers have the extension, and does not
 * become a member of it.
 */
static void
citus_utility_hook(PlannedStmt *planned, const char *text, bool read_only_tree, ProcessUtilityContext context,
				   ParamListInfo params, QueryEnvironment *environment, DestReceiver *receiver, QueryCompletion *completion)
{
	/* A dump brings the schemas of its own setup, and pg_upgrade the whole setup. */
	bool		restores = qlog_restore_is_running() || IsBinaryUpgrade;
	bool		installs = !restores && !creating_extension && citus_statement_installs(planned->utilityStmt);

	/*
	 * The target of a restore may have got a setup with its extension, and the dump would fail on
	 * that.
	 */
	if (restores && citus_statement_creates_our_schema(planned->utilityStmt) && superuser() && !qlog_citus_is_worker())
	{
		citus_drop_table();
		citus_set_declined(false);
	}
	(previous_hook != NULL ? previous_hook : standard_ProcessUtility)
		(planned, text, read_only_tree, context, params, environment, receiver, completion);
	if (installs)
	{
		CommandCounterIncrement();
		citus_set_up_with_extension();
	}
}

void
qlog_citus_setup_init(void)
{
	if (!qlog_citus_is_loaded())
		return;
	previous_hook = ProcessUtility_hook;
	ProcessUtility_hook = citus_utility_hook;
}

const char *
qlog_citus_check(bool has_queues, const char **detail, const char **hint)
{
	*hint = NULL;
	if (!qlog_citus_is_installed() || qlog_citus_is_worker())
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
		*detail = qlog_two_phase_is_missing() ?
			"Commits in two phases are not set up, so a transaction fails if it writes on a worker and uses queues." :
			"If a transaction writes on one worker, Citus commits that worker first. "
			"The failure of a node can then lose the transaction's messages, or commit the rows of a job twice.";
		*hint = psprintf("As a superuser, run SELECT %s(). It needs version 1.8 of the extension.", qlog_extension_qualify("qlog_citus_two_phase"));
		return "warning";
	}
	return "ok";
}
