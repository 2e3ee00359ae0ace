/*
 * two_phase.c
 *		Finding and writing the table that makes Citus commit in two phases (two_phase.h).
 */
#include "pg/xact/two_phase.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_extension.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "parser/parse_func.h"
#include "parser/parser.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

#include "pg/base/acting.h"
#include "pg/base/citus.h"
#include "pg/shared/upkeep_call.h"
#include "pg/xact/stage.h"

#define FIRST_MAJOR_WITH_SETUP 2

static bool has_citus;

/* The table, or InvalidOid if two phases are off. It was looked up when `changes` had the value `found_at`. */
static Oid	found_table;
static uint64 found_at;
static uint64 changes;

/* The syscache callback for relations, schemas and roles. */
static void
two_phase_count_change(Datum arg, int cache, uint32 hash)
{
	(void) arg;
	(void) cache;
	(void) hash;
	changes++;
}

/* Return one of our schemas, or InvalidOid unless it belongs to a superuser. */
static Oid
two_phase_schema(const char *name)
{
	Oid			schema = get_namespace_oid(name, /* missing_ok */ true);
	Oid			owner = GetSysCacheOid1(NAMESPACEOID, Anum_pg_namespace_nspowner, ObjectIdGetDatum(schema));

	return OidIsValid(owner) && superuser_arg(owner) ? schema : InvalidOid;
}

static Oid
two_phase_owner(Oid relation)
{
	return GetSysCacheOid1(RELOID, Anum_pg_class_relowner, ObjectIdGetDatum(relation));
}

List *
qlog_two_phase_relations(void)
{
	Oid			schema = has_citus ? two_phase_schema(QLOG_TWO_PHASE_SCHEMA) : InvalidOid;
	List	   *relations = NIL;
	Relation	catalog;
	ScanKeyData keys[2];
	SysScanDesc scan;
	HeapTuple	tuple;

	if (!OidIsValid(schema))
		return NIL;

	/* pg_class has no index that begins with the schema. */
	catalog = table_open(DependRelationId, AccessShareLock);
	ScanKeyInit(&keys[0], Anum_pg_depend_refclassid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(NamespaceRelationId));
	ScanKeyInit(&keys[1], Anum_pg_depend_refobjid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(schema));
	scan = systable_beginscan(catalog, DependReferenceIndexId, true, NULL, 2, keys);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		Form_pg_depend row = (Form_pg_depend) GETSTRUCT(tuple);

		if (row->classid == RelationRelationId && superuser_arg(two_phase_owner(row->objid)))
			relations = lappend_oid(relations, row->objid);
	}
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	return relations;
}

/* Does Citus know the relation as a shard? */
static bool
two_phase_is_shard(Oid relation)
{
	const Oid	type = REGCLASSOID;
	Oid			function = LookupFuncName(SystemFuncName("relation_is_a_known_shard"), 1, &type, /* missing_ok */ true);
	bool		is_shard;

	if (!OidIsValid(function))
		return false;

	/* An SQL function may expect a snapshot, and a COMMIT has none. */
	PushActiveSnapshot(GetTransactionSnapshot());
	is_shard = DatumGetBool(OidFunctionCall1(function, ObjectIdGetDatum(relation)));
	PopActiveSnapshot();
	return is_shard;
}

/* Return the table if its shard is on this node. A worker has the table without the shard, and so has a restored dump. */
static Oid
two_phase_find_table(void)
{
	List	   *relations = qlog_two_phase_relations();
	Oid			table = relations == NIL ? InvalidOid : get_relname_relid(QLOG_TWO_PHASE_NAME, two_phase_schema(QLOG_TWO_PHASE_SCHEMA));

	if (!list_member_oid(relations, table))
		return InvalidOid;
	for (int i = 0; i < list_length(relations); i++)
	{
		if (two_phase_is_shard(list_nth_oid(relations, i)))
			return table;
	}
	return InvalidOid;
}

bool
qlog_two_phase_is_on(void)
{
	if (found_at != changes)
	{
		uint64		began_at = changes;

		found_table = two_phase_find_table();
		found_at = began_at;
	}
	return OidIsValid(found_table);
}

bool
qlog_two_phase_was_on(void)
{
	return OidIsValid(found_table);
}

bool
qlog_two_phase_is_declined(void)
{
	return OidIsValid(two_phase_schema(QLOG_ONE_PHASE_SCHEMA));
}

/* Return the major version of the extension qlog and set its schema, or return 0 if the database lacks it. */
static long
two_phase_read_extension(Oid *schema)
{
	Relation	catalog = table_open(ExtensionRelationId, AccessShareLock);
	long		major = 0;
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	row;
	bool		is_null;

	*schema = InvalidOid;
	ScanKeyInit(&key, Anum_pg_extension_extname, BTEqualStrategyNumber, F_NAMEEQ, CStringGetDatum("qlog"));
	scan = systable_beginscan(catalog, ExtensionNameIndexId, true, NULL, 1, &key);
	if (HeapTupleIsValid(row = systable_getnext(scan)))
	{
		major = strtol(TextDatumGetCString(heap_getattr(row, Anum_pg_extension_extversion, RelationGetDescr(catalog), &is_null)), NULL, 10);
		*schema = ((Form_pg_extension) GETSTRUCT(row))->extnamespace;
	}
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	return major;
}

bool
qlog_two_phase_is_missing(void)
{
	Oid			schema;

	return has_citus && !qlog_two_phase_is_on() && !qlog_two_phase_is_declined() && qlog_citus_is_installed() &&
		!qlog_citus_is_worker() && two_phase_read_extension(&schema) >= FIRST_MAJOR_WITH_SETUP;
}

const char *
qlog_two_phase_remedy(void)
{
	Oid			schema;

	(void) two_phase_read_extension(&schema);
	return psprintf("SELECT %s()", quote_qualified_identifier(get_namespace_name(schema), "qlog_citus_two_phase"));
}

/* A step or an event of a long job may be only a row of qlog_jobs. */
bool
qlog_two_phase_has_work(void)
{
	return qlog_stage.nops > 0 || qlog_stage.ndone > 0 || qlog_stage.nfinishes > 0 || qlog_upkeep_uses_jobs;
}

/* Citus does not tell on how many workers a transaction has written, so this also refuses one that it would prepare anyway. */
void
qlog_two_phase_require(void)
{
	if (qlog_two_phase_has_work() && qlog_two_phase_is_missing() && qlog_citus_lists_worker())
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot commit distributed rows together with work on queues"),
				 errdetail("This database is not set up for commits in two phases, so a crash could keep the rows without their pushes or acks."),
				 errhint("As a superuser, run %s on the coordinator.", qlog_two_phase_remedy())));
}

/* Lock the table and return it, or return InvalidOid. It may be dropped or replaced while we wait. */
static Oid
two_phase_lock_table(void)
{
	Oid			locked = InvalidOid;

	while (qlog_two_phase_is_on() && found_table != locked)
	{
		locked = found_table;
		LockRelationOid(locked, RowExclusiveLock);
	}
	return found_table;
}

/* Run the DELETE. It finds no row, so it waits for nobody and writes no WAL. */
static void
two_phase_delete(QlogTwoPhaseMoment moment)
{
	/*
	 * After a write in a DO block, Citus sends a BEGIN before each further statement of the
	 * transaction.
	 */
	static const char *const statements[] = {
		[QLOG_TWO_PHASE_AT_COMMIT] = "DELETE FROM " QLOG_TWO_PHASE_TABLE,
		[QLOG_TWO_PHASE_BEFORE_WRITE] = "DO 'BEGIN DELETE FROM " QLOG_TWO_PHASE_TABLE "; END'"
	};
	static SPIPlanPtr kept[lengthof(statements)];

	(void) SPI_connect();
	PushActiveSnapshot(GetTransactionSnapshot());
	if (kept[moment] == NULL)
	{
		SPIPlanPtr	plan = SPI_prepare(statements[moment], 0, NULL);

		if (plan == NULL || SPI_keepplan(plan) != 0)
			elog(ERROR, "could not prepare the write to %s", QLOG_TWO_PHASE_TABLE);
		kept[moment] = plan;
	}
	if (SPI_execute_plan(kept[moment], NULL, NULL, /* read_only */ false, 0) < 0)
		elog(ERROR, "could not write to %s", QLOG_TWO_PHASE_TABLE);
	PopActiveSnapshot();
	(void) SPI_finish();
}

/* Write the table as its owner, whatever the session's settings are. After an error, the rollback restores them. */
static void
two_phase_write(Oid table, QlogTwoPhaseMoment moment)
{
	QlogActing	caller = qlog_act_as(two_phase_owner(table));
	int			nest_level = NewGUCNestLevel();
	bool		was_read_only = XactReadOnly;

	(void) set_config_option("search_path", "pg_catalog, pg_temp", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
	(void) set_config_option("citus.enable_local_execution", "on", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);

	/* A transaction may make itself read-only after its writes. */
	XactReadOnly = false;
	two_phase_delete(moment);
	XactReadOnly = was_read_only;
	AtEOXact_GUC(false, nest_level);
	qlog_stop_acting(caller);
}

void
qlog_two_phase_request(QlogTwoPhaseMoment moment)
{
	Oid			table = qlog_two_phase_has_work() ? two_phase_lock_table() : InvalidOid;

	if (!OidIsValid(table))
		return;
	two_phase_write(table, moment);

	/*
	 * Citus commits the workers right after the commit record, so a crash must not take that
	 * record back.
	 */
	if (synchronous_commit == SYNCHRONOUS_COMMIT_OFF)
		(void) set_config_option("synchronous_commit", "local", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
}

/* A process has room for only ten relcache callbacks, of which Citus takes five. So these are syscache callbacks. */
void
qlog_two_phase_init(void)
{
	has_citus = qlog_citus_is_loaded();
	if (!has_citus)
		return;
	changes++;
	CacheRegisterSyscacheCallback(RELOID, two_phase_count_change, (Datum) 0);
	CacheRegisterSyscacheCallback(NAMESPACEOID, two_phase_count_change, (Datum) 0);
	CacheRegisterSyscacheCallback(AUTHOID, two_phase_count_change, (Datum) 0);
}
