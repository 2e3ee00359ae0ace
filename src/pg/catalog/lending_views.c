/*
 * lending_views.c
 *		Searching the catalog for the views of lending_views.h. The update script to 1.3 makes the same search.
 */
#include "pg/catalog/lending_views.h"

#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/reloptions.h"
#include "access/table.h"
#include "catalog/objectaddress.h"
#include "catalog/pg_class.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_foreign_table.h"
#include "catalog/pg_rewrite.h"
#include "foreign/foreign.h"
#include "lib/stringinfo.h"
#include "utils/fmgroids.h"
#include "utils/syscache.h"

static bool
lending_has_option(const List *options, const char *name)
{
	ListCell   *cell;

	foreach(cell, options)
		if (strcmp(lfirst_node(DefElem, cell)->defname, name) == 0)
		return true;
	return false;
}

/* The tables behind qlog's own views always check the reader. */
static bool
lending_is_table_of_messages(Oid relation)
{
	const ForeignTable *table = GetForeignTable(relation);
	const char *server = GetForeignServer(table->serverid)->servername;

	return (strcmp(server, "qlog_messages") == 0 || strcmp(server, "queue_copy") == 0) && !lending_has_option(table->options, "view");
}

/* Add the relation of a rule to the list, if it is a view without the option. */
static List *
lending_add_view(List *views, Oid rule)
{
	Relation	rules = table_open(RewriteRelationId, AccessShareLock);
	HeapTuple	found = get_catalog_object_by_oid(rules, Anum_pg_rewrite_oid, rule);
	Oid			view = HeapTupleIsValid(found) ? ((Form_pg_rewrite) GETSTRUCT(found))->ev_class : InvalidOid;
	HeapTuple	row = SearchSysCache1(RELOID, ObjectIdGetDatum(view));
	Datum		options;
	bool		none;

	table_close(rules, AccessShareLock);
	if (!HeapTupleIsValid(row))
		return views;
	options = SysCacheGetAttr(RELOID, row, Anum_pg_class_reloptions, &none);
	if (((Form_pg_class) GETSTRUCT(row))->relkind == RELKIND_VIEW &&
		(none || !lending_has_option(untransformRelOptions(options), "security_invoker")))
		views = list_append_unique_oid(views, view);
	ReleaseSysCache(row);
	return views;
}

static List *
lending_add_views_on(List *views, Oid table)
{
	Relation	depend = table_open(DependRelationId, AccessShareLock);
	ScanKeyData keys[2];
	SysScanDesc scan;

	ScanKeyInit(&keys[0], Anum_pg_depend_refclassid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(RelationRelationId));
	ScanKeyInit(&keys[1], Anum_pg_depend_refobjid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(table));
	scan = systable_beginscan(depend, DependReferenceIndexId, true, NULL, 2, keys);
	for (HeapTuple row; HeapTupleIsValid(row = systable_getnext(scan));)
		if (((Form_pg_depend) GETSTRUCT(row))->classid == RewriteRelationId)
			views = lending_add_view(views, ((Form_pg_depend) GETSTRUCT(row))->objid);
	systable_endscan(scan);
	table_close(depend, AccessShareLock);
	return views;
}

char *
qlog_lending_views(void)
{
	Relation	tables = table_open(ForeignTableRelationId, AccessShareLock);
	SysScanDesc scan = systable_beginscan(tables, InvalidOid, false, NULL, 0, NULL);
	List	   *views = NIL;
	StringInfoData names;
	ListCell   *cell;

	for (HeapTuple row; HeapTupleIsValid(row = systable_getnext(scan));)
	{
		Oid			table = ((Form_pg_foreign_table) GETSTRUCT(row))->ftrelid;

		if (lending_is_table_of_messages(table))
			views = lending_add_views_on(views, table);
	}
	systable_endscan(scan);
	table_close(tables, AccessShareLock);

	list_sort(views, list_oid_cmp);
	initStringInfo(&names);
	foreach(cell, views)
	{
		ObjectAddress view = {RelationRelationId, lfirst_oid(cell), 0};

		appendStringInfo(&names, "%s%s", names.len > 0 ? ", " : "", getObjectIdentity(&view, false));
	}
	return names.data;
}
