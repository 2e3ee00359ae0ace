/*
 * table_change.c
 *		The foreign-data wrapper of qlog_messages: its scan (table.h), and DELETE and UPDATE.
 *
 * Each row is staged as by queue_delete or queue_reschedule, for its own consumer group. The scan
 * passes on the whole row, and the place of its record in the system columns.
 */
#include "pg/sql/table.h"

#include "access/htup_details.h"
#include "access/sysattr.h"
#include "access/table.h"
#include "catalog/pg_type.h"
#include "executor/executor.h"
#include "nodes/makefuncs.h"
#include "optimizer/appendinfo.h"
#include "parser/parsetree.h"
#include "utils/rel.h"
#include "utils/uuid.h"

#include "pg/base/compat.h"
#include "pg/message/finish.h"
#include "pg/message/group.h"
#include "pg/shared/gate.h"

PG_FUNCTION_INFO_V1(qlog_messages_handler);

/* The hidden columns of the plan that identify a row. */
enum
{
	JUNK_ROW,
	JUNK_POSITION,
	JUNK_PARTITION_HIGH,
	JUNK_PARTITION_LOW,
	JUNK_COUNT
};

/* One of them. PostgreSQL itself asks for the first under this name in an UPDATE. */
typedef struct JunkColumn
{
	const char *name;
	AttrNumber	column;
	Oid			type;
} JunkColumn;

static const JunkColumn junk_columns[JUNK_COUNT] = {
	{"wholerow", InvalidAttrNumber, RECORDOID}, {"ctid", SelfItemPointerAttributeNumber, TIDOID},
	{"xmin", MinTransactionIdAttributeNumber, XIDOID}, {"xmax", MaxTransactionIdAttributeNumber, XIDOID}
};

/* The state of one DELETE or UPDATE. */
typedef struct TableChange
{
	AttrNumber	junk[JUNK_COUNT];
	AttrNumber	columns[QLOG_TABLE_FIELDS + 1];
} TableChange;

static int
change_commands(Relation relation)
{
	(void) relation;
	return 1 << CMD_UPDATE | 1 << CMD_DELETE;
}

static void
change_add_junk(PlannerInfo *root, Index index, RangeTblEntry *entry, Relation relation)
{
	(void) entry;
	(void) relation;
	for (const JunkColumn *junk = junk_columns; junk < junk_columns + JUNK_COUNT; junk++)
		if (junk->column != InvalidAttrNumber || root->parse->commandType == CMD_DELETE)
			add_row_identity_var(root, makeVar((int) index, junk->column, junk->type, -1, InvalidOid, 0), index, junk->name);
}

/* Refuse an UPDATE of any other column than visible_at. */
static List *
change_plan(PlannerInfo *root, ModifyTable *plan, Index index, int subplan)
{
	Relation	relation = table_open(planner_rt_fetch(index, root)->relid, NoLock);
	ListCell   *cell;

	foreach(cell, plan->operation == CMD_UPDATE ? list_nth(plan->updateColnosLists, subplan) : NIL)
	{
		Form_pg_attribute column = TupleDescAttr(RelationGetDescr(relation), lfirst_int(cell) - 1);

		if (qlog_table_field(RelationGetRelid(relation), column) != QLOG_TABLE_VISIBLE_AT)
			ereport(ERROR,
					(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
					 errmsg("cannot update column \"%s\" of a message", NameStr(column->attname)),
					 errhint("Only visible_at can be changed. Delete the message and push another in one transaction.")));
	}
	table_close(relation, NoLock);
	return NIL;
}

static void
change_begin(ModifyTableState *modify, ResultRelInfo *result, List *private, int subplan, int flags)
{
	TableChange *change = palloc0(sizeof(TableChange));
	Relation	relation = result->ri_RelationDesc;

	(void) private;
	(void) subplan;
	if ((flags & EXEC_FLAG_EXPLAIN_ONLY) == 0)
		qlog_enter("a change of qlog_messages");
	for (int i = 0; i < JUNK_COUNT; i++)
		change->junk[i] = ExecFindJunkAttributeInTlist(outerPlanState(modify)->plan->targetlist, junk_columns[i].name);
	for (int i = 0; i < RelationGetNumberOfAttributes(relation); i++)
		change->columns[qlog_table_field(RelationGetRelid(relation), TupleDescAttr(RelationGetDescr(relation), i))] = (AttrNumber) (i + 1);
	result->ri_FdwState = change;
}

static Datum
change_junk(const TableChange *change, TupleTableSlot *plan_slot, int which)
{
	bool		null;
	Datum		value = ExecGetJunkAttribute(plan_slot, change->junk[which], &null);

	Assert(!null);
	return value;
}

/* Stage the change of the row in `slot`. Returns false if its message, group or queue has gone since the scan. */
static bool
change_stage(const TableChange *change, TupleTableSlot *slot, TupleTableSlot *plan_slot, int64 due)
{
	ItemPointer position = (ItemPointer) DatumGetPointer(change_junk(change, plan_slot, JUNK_POSITION));
	bool		null;
	QlogName	name = qlog_queue_name(slot_getattr(slot, change->columns[QLOG_TABLE_QUEUE], &null));
	AttrNumber	dedup = change->columns[QLOG_TABLE_DEDUP_ID];
	QlogLocation loc = {0};
	QlogQueue	queue;
	uint64		group = QLOG_ALL_GROUPS;
	Datum		value;

	if (!qlog_queue_find(name, &queue))
		return false;
	qlog_finish_check_privilege(&queue, name);
	value = slot_getattr(slot, change->columns[QLOG_TABLE_GROUP], &null);
	if (!null && qlog_group_find(&queue, qlog_partition_name(value), &group) == QLOG_GROUP_MISSING)
		return false;
	value = slot_getattr(slot, change->columns[QLOG_TABLE_ID], &null);
	if (null)
		return false;
	loc.partition = (uint64) DatumGetTransactionId(change_junk(change, plan_slot, JUNK_PARTITION_HIGH)) << 32 |
		DatumGetTransactionId(change_junk(change, plan_slot, JUNK_PARTITION_LOW));
	loc.position = (uint64) ItemPointerGetBlockNumberNoCheck(position) << 16 | ItemPointerGetOffsetNumberNoCheck(position);
	loc.location.log = queue.log;
	return qlog_finish_stage(&queue, name, &loc, DatumGetUUIDP(value)->data,
							 dedup != InvalidAttrNumber && !slot_attisnull(slot, dedup), group, due);
}

/* The slot gets the old row, which RETURNING shows. */
static TupleTableSlot *
change_delete(EState *estate, ResultRelInfo *result, TupleTableSlot *slot, TupleTableSlot *plan_slot)
{
	MemoryContext caller = MemoryContextSwitchTo(GetPerTupleMemoryContext(estate));
	bool		staged;

	ExecStoreHeapTupleDatum(change_junk(result->ri_FdwState, plan_slot, JUNK_ROW), slot);
	staged = change_stage(result->ri_FdwState, slot, plan_slot, QLOG_DELETE);
	MemoryContextSwitchTo(caller);
	return staged ? slot : NULL;
}

static TupleTableSlot *
change_update(EState *estate, ResultRelInfo *result, TupleTableSlot *slot, TupleTableSlot *plan_slot)
{
	const TableChange *change = result->ri_FdwState;
	MemoryContext caller = MemoryContextSwitchTo(GetPerTupleMemoryContext(estate));
	bool		null;
	Datum		at = slot_getattr(slot, change->columns[QLOG_TABLE_VISIBLE_AT], &null);
	bool		staged;

	if (null)
		ereport(ERROR,
				(errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
				 errmsg("visible_at cannot be set to NULL"),
				 errhint("Give a time, such as now(). A dead letter has none that you could add to.")));
	staged = change_stage(change, slot, plan_slot, qlog_finish_due(DatumGetTimestampTz(at), "visible_at"));
	MemoryContextSwitchTo(caller);
	return staged ? slot : NULL;
}

Datum
qlog_messages_handler(PG_FUNCTION_ARGS)
{
	FdwRoutine *routine = makeNode(FdwRoutine);

	(void) fcinfo;
	qlog_table_scan_routines(routine, false);
	routine->IsForeignRelUpdatable = change_commands;
	routine->AddForeignUpdateTargets = change_add_junk;
	routine->PlanForeignModify = change_plan;
	routine->BeginForeignModify = change_begin;
	routine->ExecForeignDelete = change_delete;
	routine->ExecForeignUpdate = change_update;
	PG_RETURN_POINTER(routine);
}
