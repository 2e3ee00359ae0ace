/*
 * citus.c
 *		Recognizing Citus and its sessions (citus.h).
 */
#include "pg/base/citus.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/pg_namespace.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

/* The sessions of run_command_on_workers have another name. Their user has chosen the node. */
#define CITUS_SESSION_PREFIX "citus_internal"

#define COORDINATOR_GROUP 0

bool
qlog_citus_is_loaded(void)
{
	return GetConfigOption("citus.version", /* missing_ok */ true, false) != NULL;
}

bool
qlog_citus_owns_session(void)
{
	return application_name != NULL && strncmp(application_name, CITUS_SESSION_PREFIX, strlen(CITUS_SESSION_PREFIX)) == 0 &&
		qlog_citus_is_loaded();
}

/* Only a superuser can put a table into pg_catalog. */
static Oid
citus_find_table(const char *name)
{
	return qlog_citus_is_loaded() ? get_relname_relid(name, PG_CATALOG_NAMESPACE) : InvalidOid;
}

/* Has this table of Citus a row with the group of the coordinator, or else one with that of a worker? */
static bool
citus_has_group(const char *name, bool of_coordinator)
{
	Oid			table = citus_find_table(name);
	AttrNumber	column = OidIsValid(table) ? get_attnum(table, "groupid") : InvalidAttrNumber;
	bool		found = false;
	Relation	relation;
	SysScanDesc scan;
	HeapTuple	row;

	if (column == InvalidAttrNumber)
		return false;
	relation = table_open(table, AccessShareLock);
	scan = systable_beginscan(relation, InvalidOid, /* indexOK */ false, NULL, 0, NULL);
	while (!found && HeapTupleIsValid(row = systable_getnext(scan)))
	{
		bool		is_null;
		Datum		group = heap_getattr(row, column, RelationGetDescr(relation), &is_null);

		found = !is_null && (DatumGetInt32(group) == COORDINATOR_GROUP) == of_coordinator;
	}
	systable_endscan(scan);
	table_close(relation, AccessShareLock);
	return found;
}

bool
qlog_citus_is_installed(void)
{
	return OidIsValid(citus_find_table("pg_dist_node"));
}

bool
qlog_citus_is_worker(void)
{
	return citus_has_group("pg_dist_local_group", /* of_coordinator */ false);
}

bool
qlog_citus_lists_coordinator(void)
{
	return citus_has_group("pg_dist_node", /* of_coordinator */ true);
}

bool
qlog_citus_lists_worker(void)
{
	return citus_has_group("pg_dist_node", /* of_coordinator */ false);
}
