/*
 * ticks.c
 *		Deleting the ticks of a dropped queue (ticks.h).
 *
 * All roles write this table, and some may have put triggers on it. So the rows are deleted without SQL.
 */
#include "pg/catalog/ticks.h"

#include "access/heapam.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/pg_type.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/snapmgr.h"

#include "pg/base/compat.h"
#include "pg/catalog/extension.h"

#define COLUMN_QUEUE 2

/* Is this still a table with the name of a queue in that column? Its owner may have changed it. */
static bool
ticks_is_intact(Relation table)
{
	return table->rd_rel->relkind == RELKIND_RELATION && RelationGetNumberOfAttributes(table) >= COLUMN_QUEUE &&
		TupleDescAttr(RelationGetDescr(table), COLUMN_QUEUE - 1)->atttypid == TEXTOID;
}

static bool
ticks_is_of_queue(TupleTableSlot *row, QlogName queue)
{
	bool		is_null;
	Datum		value = slot_getattr(row, COLUMN_QUEUE, &is_null);
	const text *name = is_null ? NULL : DatumGetTextPP(value);

	return name != NULL && VARSIZE_ANY_EXHDR(name) == queue.len && memcmp(VARDATA_ANY(name), queue.text, queue.len) == 0;
}

/* A runner that has locked a row may be waiting for the drop. Its push then creates the queue again, so the row stays. */
static void
ticks_delete_rows(Relation table, QlogName queue)
{
	Snapshot	snapshot = RegisterSnapshot(GetLatestSnapshot());
	TableScanDesc scan = table_beginscan(table, snapshot, 0, NULL QLOG_SINCE_19(0));
	TupleTableSlot *row = table_slot_create(table, NULL);
	TupleTableSlot *locked = table_slot_create(table, NULL);
	TM_FailureData failure;

	while (table_scan_getnextslot(scan, ForwardScanDirection, row))
	{
		if (ticks_is_of_queue(row, queue) &&
			table_tuple_lock(table, &row->tts_tid, snapshot, locked, GetCurrentCommandId(true), LockTupleExclusive,
							 LockWaitSkip, 0, &failure) == TM_Ok)
			simple_table_tuple_delete(table, &row->tts_tid, snapshot);
	}
	ExecDropSingleTupleTableSlot(locked);
	ExecDropSingleTupleTableSlot(row);
	table_endscan(scan);
	UnregisterSnapshot(snapshot);
}

void
qlog_ticks_drop_queue(QlogName queue)
{
	Oid			oid = qlog_extension_relation("qlog_ticks");
	Relation	table;

	/* The table came with version 1.3. A drop does not wait for a session that has locked it. */
	if (!OidIsValid(oid) || !ConditionalLockRelationOid(oid, RowExclusiveLock))
		return;
	table = try_table_open(oid, NoLock);
	if (table == NULL)
		return;
	if (ticks_is_intact(table))
		ticks_delete_rows(table, queue);
	table_close(table, NoLock);
}
