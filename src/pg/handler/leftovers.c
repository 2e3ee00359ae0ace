/*
 * leftovers.c
 *		Removing what a job has left in its session (leftovers.h).
 *
 * A job is one run of a handler's function. Many jobs share a session, and none should find the
 * cursors, temporary objects, prepared statements or advisory locks of an earlier one.
 */
#include "pg/handler/leftovers.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_namespace.h"
#include "commands/prepare.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "storage/lock.h"
#include "utils/fmgroids.h"
#include "utils/portal.h"

bool		qlog_leftovers_constraint_modes = false;

/*
 * Close the cursors that the current subtransaction has opened. This takes a query, because
 * PostgreSQL exports no list of its portals.
 */
static void
leftovers_close_cursors(void)
{
	(void) SPI_connect();
	(void) SPI_execute("SELECT name FROM pg_catalog.pg_cursor()", true, 0);
	for (uint64 i = 0; i < SPI_processed; i++)
	{
		Portal		cursor = GetPortalByName(SPI_getvalue(SPI_tuptable->vals[i], SPI_tuptable->tupdesc, 1));

		if (cursor != NULL && cursor->createSubid == GetCurrentSubTransactionId())
			PortalDrop(cursor, false);
	}
	(void) SPI_finish();
}

/*
 * Drop the temporary objects that this transaction has created. They are recognized by the xmin of
 * their dependency on the temporary schema.
 */
static void
leftovers_drop_temporary(void)
{
	Relation	depend = table_open(DependRelationId, AccessShareLock);
	ObjectAddresses *objects = new_object_addresses();
	Oid			schema;
	Oid			toast_schema;
	ScanKeyData keys[2];
	SysScanDesc scan;
	HeapTuple	row;

	CommandCounterIncrement();
	GetTempNamespaceState(&schema, &toast_schema);
	ScanKeyInit(&keys[0], Anum_pg_depend_refclassid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(NamespaceRelationId));
	ScanKeyInit(&keys[1], Anum_pg_depend_refobjid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(schema));
	scan = systable_beginscan(depend, DependReferenceIndexId, true, NULL, lengthof(keys), keys);
	while ((row = systable_getnext(scan)) != NULL)
	{
		Form_pg_depend form = (Form_pg_depend) GETSTRUCT(row);
		ObjectAddress object = {form->classid, form->objid, form->objsubid};

		if (TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetXmin(row->t_data)))
			add_exact_object_address(&object, objects);
	}
	systable_endscan(scan);
	table_close(depend, AccessShareLock);
	performMultipleDeletions(objects, DROP_CASCADE, PERFORM_DELETION_INTERNAL | PERFORM_DELETION_QUIETLY | PERFORM_DELETION_SKIP_EXTENSIONS);
}

/*
 * At the end of a job's subtransaction, close the cursors and drop the temporary objects that the
 * job has created.
 */
void
qlog_leftovers_drop(void)
{
	if (!ThereAreNoReadyPortals())
	{
		/*
		 * ThereAreNoReadyPortals() leaves its hash table scan open when it finds a portal. Forget
		 * that scan as an abort would, or the commit would warn of a leak.
		 */
		AtEOSubXact_HashTables(false, GetCurrentTransactionNestLevel());
		leftovers_close_cursors();
	}
	if ((MyXactFlags & XACT_FLAGS_ACCESSEDTEMPNAMESPACE) != 0)
		leftovers_drop_temporary();
}

/*
 * After a job's subtransaction, drop what even a rollback leaves in the session: all prepared
 * statements unless `keeps_statements`, and all session-level advisory locks unless `keeps_locks`.
 */
void
qlog_leftovers_forget(bool keeps_statements, bool keeps_locks)
{
	if (!keeps_statements)
		DropAllPreparedStatements();
	if (!keeps_locks)
		LockReleaseSession(USER_LOCKMETHOD);
}

/* Does this process hold an advisory lock? This reads the whole lock table. */
bool
qlog_leftovers_has_locks(void)
{
	const LockData *all = GetLockStatusData();

	for (int i = 0; i < all->nelements; i++)
	{
		if (all->locks[i].pid == MyProcPid && all->locks[i].locktag.locktag_type == LOCKTAG_ADVISORY)
			return true;
	}
	return false;
}
