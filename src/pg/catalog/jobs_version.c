/*
 * jobs_version.c
 *		The one check of the version of qlog_jobs, and the errors for outdated extensions (jobs_version.h).
 */
#include "pg/catalog/jobs_version.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/transam.h"
#include "access/xact.h"
#include "catalog/dependency.h"
#include "catalog/pg_extension.h"
#include "catalog/pg_proc.h"
#include "commands/extension.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/inval.h"
#include "utils/rel.h"
#include "utils/syscache.h"

#include "pg/shared/gate.h"
#include "pg/shared/upkeep_call.h"

/* The floor. Raise it when that deletes code, but never above the previous release. */
#define OLDEST_MAJOR 3
#define OLDEST_MINOR 0

#define OUTDATED_TEXT "the extension \"qlog_jobs\" is outdated"
#define OUTDATED_QLOG_TEXT "the extension \"qlog\" is outdated"

/* The extension, as this process has last found it. */
typedef struct FoundJobs
{
	Oid			oid;			/* InvalidOid if it is not installed */
	bool		is_outdated;
	uint64		checked_at;		/* the entry is valid while this equals `changes` */
} FoundJobs;

static FoundJobs last_found;

/* Counts the invalidations of functions. Each installation, update or drop causes one, and so does its rollback. */
static uint64 changes = 1;

static bool
version_is_outdated(const char *version)
{
	char	   *rest;
	long		major = strtol(version, &rest, 10);
	long		minor = *rest == '.' ? strtol(rest + 1, NULL, 10) : 0;

	return major < OLDEST_MAJOR || (major == OLDEST_MAJOR && minor < OLDEST_MINOR);
}

static FoundJobs
version_read_catalog(void)
{
	FoundJobs	found = {.checked_at = changes};
	Relation	catalog = table_open(ExtensionRelationId, AccessShareLock);
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	row;
	bool		is_null;

	ScanKeyInit(&key, Anum_pg_extension_extname, BTEqualStrategyNumber, F_NAMEEQ, CStringGetDatum("qlog_jobs"));
	scan = systable_beginscan(catalog, ExtensionNameIndexId, true, NULL, 1, &key);
	row = systable_getnext(scan);
	if (HeapTupleIsValid(row))
	{
		Datum		version = heap_getattr(row, Anum_pg_extension_extversion, RelationGetDescr(catalog), &is_null);

		found.oid = ((Form_pg_extension) GETSTRUCT(row))->oid;
		found.is_outdated = version_is_outdated(TextDatumGetCString(version));
	}
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	return found;
}

static FoundJobs
version_find_jobs(void)
{
	FoundJobs	found;

	if (last_found.checked_at == changes && !creating_extension)
		return last_found;
	found = version_read_catalog();

	/*
	 * A script has its version before it has changed any function, so nothing would invalidate
	 * what it finds.
	 */
	if (!creating_extension)
		last_found = found;
	return found;
}

bool
qlog_jobs_is_usable(void)
{
	FoundJobs	jobs = version_find_jobs();

	return OidIsValid(jobs.oid) && !jobs.is_outdated;
}

void
qlog_jobs_refuse_outdated(void)
{
	if (version_find_jobs().is_outdated)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_FUNCTION),
				 errmsg(OUTDATED_TEXT ", and needs ALTER EXTENSION qlog_jobs UPDATE"),
				 errdetail("This version of qlog works with qlog_jobs %d.%d or later.", OLDEST_MAJOR, OLDEST_MINOR),
				 errhint("As a superuser, run ALTER EXTENSION qlog_jobs UPDATE.")));
}

void
qlog_jobs_refuse_outdated_function(Oid function)
{
	FoundJobs	jobs;

	if (function < FirstNormalObjectId || IsBinaryUpgrade)
		return;
	jobs = version_find_jobs();
	if (jobs.is_outdated && getExtensionOfObject(ProcedureRelationId, function) == jobs.oid)
		qlog_jobs_refuse_outdated();
}

bool
qlog_jobs_was_outdated(const char *message)
{
	return message != NULL && strstr(message, OUTDATED_TEXT) != NULL;
}

void
qlog_refuse_outdated_declaration(void)
{
	ereport(ERROR,
			(errcode(ERRCODE_UNDEFINED_FUNCTION),
			 errmsg(OUTDATED_QLOG_TEXT ", and needs ALTER EXTENSION qlog UPDATE"),
			 errdetail("This database declares the function as a release before %d.%d did.", OLDEST_MAJOR, OLDEST_MINOR),
			 errhint("As a superuser, run ALTER EXTENSION qlog UPDATE.")));
}

bool
qlog_declaration_was_outdated(const char *message)
{
	return message != NULL && strstr(message, OUTDATED_QLOG_TEXT) != NULL;
}

/*
 * Tell the server that this database needs upkeep. No background process can see the extension
 * without connecting to the database, so each session looks at its first call of qlog.
 */
static void
version_announce_jobs(void)
{
	if (!IsTransactionState() || !OidIsValid(MyDatabaseId) || creating_extension)
		return;
	qlog_at_next_enter = NULL;
	if (qlog_jobs_is_usable())
		qlog_upkeep_announce();
}

static void
version_note_change(Datum arg, int cache, uint32 hash)
{
	(void) arg;
	(void) cache;
	(void) hash;
	changes++;
	qlog_at_next_enter = version_announce_jobs;
}

void
qlog_jobs_version_init(void)
{
	qlog_at_next_enter = version_announce_jobs;
	CacheRegisterSyscacheCallback(PROCOID, version_note_change, (Datum) 0);
}
