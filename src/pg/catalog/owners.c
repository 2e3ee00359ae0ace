/*
 * owners.c
 *		Searching the catalog for the objects of owners.h.
 */
#include "pg/catalog/owners.h"

#include "catalog/objectaddress.h"
#include "executor/spi.h"
#include "utils/guc.h"
#include "utils/syscache.h"

/* The query of qlog_owners_repair. The role with OID 10 is the bootstrap superuser. */
static const char *const repair_query =
"SELECT string_agg(format('ALTER %s %I OWNER TO %s;', kind, name, 10::regrole), ' ' ORDER BY kind, name)"
" FROM (SELECT tableoid, oid, 'FOREIGN DATA WRAPPER', fdwname, fdwowner FROM pg_foreign_data_wrapper"
"       UNION ALL"
"       SELECT tableoid, oid, 'EVENT TRIGGER', evtname, evtowner FROM pg_event_trigger) AS o (classid, objid, kind, name, owner)"
" JOIN pg_depend AS d USING (classid, objid)"
" JOIN pg_extension AS e ON (e.tableoid, e.oid, 'e') = (d.refclassid, d.refobjid, d.deptype)"
" JOIN pg_roles AS r ON r.oid = owner"
" WHERE extname IN ('qlog', 'qlog_jobs', 'qlog_router', 'pgmq') AND NOT rolsuper";

/*
 * Return the owner of an object, or InvalidOid if the object does not exist. `class` is the OID of
 * its catalog, such as RelationRelationId.
 */
Oid
qlog_owner_of(Oid class, Oid object)
{
	return GetSysCacheOid1(get_object_catcache_oid(class), get_object_attnum_owner(class), ObjectIdGetDatum(object));
}

/*
 * Find the foreign data wrappers and event triggers of our extensions whose owner is no longer a
 * superuser, which makes pg_upgrade fail. Returns the ALTER ... OWNER TO commands that would
 * repair them, or NULL if there are none. The commands are not run, but shown by
 * qlog_check_setup().
 */
const char *
qlog_owners_repair(void)
{
	MemoryContext caller = CurrentMemoryContext;
	int			nest_level = NewGUCNestLevel();
	const char *commands;

	(void) set_config_option("search_path", "pg_catalog, pg_temp", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
	SPI_connect();
	if (SPI_execute(repair_query, true, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not look up the owners of qlog's objects");
	MemoryContextSwitchTo(caller);
	commands = SPI_getvalue(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1);
	SPI_finish();
	AtEOXact_GUC(true, nest_level);
	return commands;
}
