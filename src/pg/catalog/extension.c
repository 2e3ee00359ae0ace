/*
 * extension.c
 *		qlog's row in pg_extension, and its member objects.
 */
#include "pg/catalog/extension.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/dependency.h"
#include "catalog/pg_class.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_extension.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_proc.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"

/*
 * Copy the fixed columns of our row, or return zeros if this database has none. Unlike the catalog
 * snapshot, SnapshotSelf sees a row that the current command has inserted.
 */
static FormData_pg_extension
extension_read_row(void)
{
	FormData_pg_extension row = {0};
	Relation	relation = table_open(ExtensionRelationId, AccessShareLock);
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;

	ScanKeyInit(&key, Anum_pg_extension_extname, BTEqualStrategyNumber, F_NAMEEQ, CStringGetDatum("qlog"));
	scan = systable_beginscan(relation, ExtensionNameIndexId, true, SnapshotSelf, 1, &key);
	tuple = systable_getnext(scan);
	if (HeapTupleIsValid(tuple))
		row = *(Form_pg_extension) GETSTRUCT(tuple);
	systable_endscan(scan);
	table_close(relation, AccessShareLock);
	return row;
}

Oid
qlog_extension_oid(void)
{
	return extension_read_row().oid;
}

Oid
qlog_extension_relation(const char *name)
{
	FormData_pg_extension row = extension_read_row();
	Oid			relation = OidIsValid(row.oid) ? get_relname_relid(name, row.extnamespace) : InvalidOid;

	return OidIsValid(relation) && getExtensionOfObject(RelationRelationId, relation) == row.oid ? relation : InvalidOid;
}

/* Return copies of the pg_depend rows that point to an object, or else of those that start at it. */
static List *
extension_read_dependencies(Oid class, Oid object, bool incoming)
{
	Relation	relation = table_open(DependRelationId, AccessShareLock);
	List	   *rows = NIL;
	ScanKeyData keys[2];
	SysScanDesc scan;
	HeapTuple	tuple;

	ScanKeyInit(&keys[0], incoming ? Anum_pg_depend_refclassid : Anum_pg_depend_classid,
				BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(class));
	ScanKeyInit(&keys[1], incoming ? Anum_pg_depend_refobjid : Anum_pg_depend_objid,
				BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(object));
	scan = systable_beginscan(relation, incoming ? DependReferenceIndexId : DependDependerIndexId, true, NULL, 2, keys);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		HeapTuple	copy = heap_copytuple(tuple);

		rows = lappend(rows, GETSTRUCT(copy));
	}
	systable_endscan(scan);
	table_close(relation, AccessShareLock);
	return rows;
}

/* Check the calls of an object and of its parts, such as the members of an extension or a view's rule. */
static void
extension_check_object(Oid extension, Oid class, Oid object)
{
	List	   *uses = extension_read_dependencies(class, object, false);
	List	   *users = extension_read_dependencies(class, object, true);
	ListCell   *cell;

	check_stack_depth();
	foreach(cell, uses)
	{
		Form_pg_depend row = lfirst(cell);

		if ((row->refclassid == ProcedureRelationId || row->refclassid == OperatorRelationId) &&
			row->refobjid >= FirstNormalObjectId && getExtensionOfObject(row->refclassid, row->refobjid) != extension)
			ereport(ERROR,
					(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
					 errmsg("qlog would call %s, which is not its own", getObjectDescriptionOids(row->refclassid, row->refobjid)),
					 errdetail("That object hides a built-in object from %s.", getObjectDescriptionOids(class, object)),
					 errhint("Put qlog into a schema of its own, or drop that object.")));
	}
	foreach(cell, users)
	{
		Form_pg_depend row = lfirst(cell);

		if ((row->deptype == DEPENDENCY_EXTENSION || row->deptype == DEPENDENCY_INTERNAL) && row->objsubid == 0)
			extension_check_object(extension, row->classid, row->objid);
	}
}

void
qlog_extension_check_calls(void)
{
	Oid			extension = qlog_extension_oid();

	CommandCounterIncrement();
	extension_check_object(extension, ExtensionRelationId, extension);
}

const char *
qlog_extension_qualify(const char *function)
{
	return quote_qualified_identifier(get_namespace_name(extension_read_row().extnamespace), function);
}
