/*
 * extension.c
 *		qlog's row in pg_extension.
 */
#include "pg/catalog/extension.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/pg_extension.h"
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

bool
qlog_is_extension(Oid extension)
{
	return extension_read_row().oid == extension;
}

const char *
qlog_extension_qualify(const char *function)
{
	return quote_qualified_identifier(get_namespace_name(extension_read_row().extnamespace), function);
}
