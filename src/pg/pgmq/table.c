/*
 * table.c
 *		The foreign-data wrapper of the tables pgmq.q_NAME.
 *
 * A scan shows the default group's unfinished messages, and looks up those whose msg_id is given. INSERT
 * and TRUNCATE do what the functions do. DELETE, UPDATE and row locks are those of pg/table/table_change.h.
 */
#include "postgres.h"

#include "catalog/pg_type.h"
#include "executor/executor.h"
#include "foreign/fdwapi.h"
#include "nodes/nodeFuncs.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rel.h"

#include "pg/push/numbers.h"
#include "pg/pgmq/change.h"
#include "pg/pgmq/notify.h"
#include "pg/pgmq/send.h"
#include "pg/shared/gate.h"
#include "pg/table/table.h"
#include "pg/table/table_change.h"
#include "pg/table/table_page.h"

PG_FUNCTION_INFO_V1(pgmq_fdw_handler);

/* ---- scanning ---- */

/* The state of one ForeignScan. */
typedef struct TableScan
{
	QlogHorizon horizon;
	uint64		last_own;		/* own messages with higher numbers come from this statement */
	List	   *values;			/* ExprStates of the plan */
	ExprState  *ids;			/* the first of them, or NULL */
	bool		content;
	QlogMvcc   *snapshot;		/* or NULL */
	QlogTargets *targets;		/* NULL unless the rows are locked or changed */
	MemoryContext pass_memory;
	bool		begun;
	PgmqQueue	queue;
	QlogPage   *page;			/* or NULL */
	QlogBacklog *backlog;
} TableScan;

static TupleTableSlot *
table_store(TupleTableSlot *slot, const PgmqRecord *record)
{
	ExecClearTuple(slot);
	memcpy(slot->tts_values, record->values, sizeof(record->values));
	memcpy(slot->tts_isnull, record->nulls, sizeof(record->nulls));
	return ExecStoreVirtualTuple(slot);
}

static void
table_store_locked(Relation table, const QlogListed *queue, const QlogBacklogRow *row, TupleTableSlot *slot)
{
	PgmqRecord	record;

	(void) table;
	(void) queue;
	qlog_pgmq_record(&row->message, qlog_pgmq_standing(row), true, &record);
	(void) table_store(slot, &record);
}

static int64
table_due(NullableDatum time)
{
	if (time.isnull)
		qlog_pgmq_refuse_null_vt();
	return qlog_pgmq_due(DatumGetTimestampTz(time.value));
}

static const QlogTableKind table_kind = {.states = PGMQ_STATES, .time_column = "vt", .one_group = true, .due = table_due, .store = table_store_locked};

static void
table_begin_scan(ForeignScanState *node, int flags)
{
	ForeignScan *plan = (ForeignScan *) node->ss.ps.plan;
	TableScan  *scan = palloc0(sizeof(TableScan));

	scan->horizon = qlog_stage_horizon(node->ss.ps.state->es_snapshot->curcid);

	/* The horizon goes by the time in an id, which an INSERT can choose. */
	if (scan->horizon.nops > 0 && (flags & EXEC_FLAG_EXPLAIN_ONLY) == 0)
	{
		qlog_enter_read();
		qlog_pgmq_open_table(node->ss.ss_currentRelation, ACL_SELECT, &scan->queue);
		scan->last_own = qlog_number_last(&scan->queue.queue);
	}
	scan->values = ExecInitExprList(plan->fdw_exprs, &node->ss.ps);
	scan->ids = list_nth(plan->fdw_private, QLOG_PLAN_FIELDS) == NIL ? NULL : linitial(scan->values);
	scan->content = list_member_int(list_nth(plan->fdw_private, QLOG_PLAN_NEEDED), PGMQ_MESSAGE + 1) ||
		list_member_int(list_nth(plan->fdw_private, QLOG_PLAN_NEEDED), PGMQ_HEADERS + 1);
	if ((flags & EXEC_FLAG_EXPLAIN_ONLY) == 0)
	{
		scan->snapshot = qlog_mvcc_begin(node->ss.ps.state->es_snapshot);
		scan->targets = qlog_targets_begin(node, &table_kind, scan->horizon);
	}
	scan->pass_memory = AllocSetContextCreate(CurrentMemoryContext, "qlog table pass", ALLOCSET_DEFAULT_SIZES);
	node->fdw_state = scan;
}

static void
table_begin_pass(ForeignScanState *node, TableScan *scan)
{
	MemoryContext caller = MemoryContextSwitchTo(scan->pass_memory);

	qlog_enter_read();
	qlog_pgmq_open_table(node->ss.ss_currentRelation, ACL_SELECT, &scan->queue);
	scan->page = scan->ids != NULL ? NULL :
		qlog_table_page_begin(node, list_nth(((ForeignScan *) node->ss.ps.plan)->fdw_private, QLOG_PLAN_PAGE), scan->values);
	if (scan->ids != NULL)
	{
		NullableDatum value;
		PgmqIds		ids;

		value.value = ExecEvalExpr(scan->ids, node->ss.ps.ps_ExprContext, &value.isnull);
		ids = qlog_pgmq_ids(value, exprType((Node *) scan->ids->expr) != INT8OID);
		scan->backlog = qlog_pgmq_scan(&scan->queue, scan->horizon, scan->snapshot, PGMQ_STATES, &ids);
	}
	else
		scan->backlog = qlog_pgmq_scan_page(&scan->queue, scan->horizon, scan->snapshot, scan->page);
	scan->begun = true;
	MemoryContextSwitchTo(caller);
}

static TupleTableSlot *
table_iterate(ForeignScanState *node)
{
	TableScan  *scan = node->fdw_state;
	const QlogBacklogRow *row;
	PgmqRecord	record;

	if (!scan->begun)
		table_begin_pass(node, scan);
	while (scan->backlog != NULL && (row = qlog_backlog_next(scan->backlog)) != NULL)
	{
		if (row->state == QLOG_STATE_UNCOMMITTED && qc_id_is_numbered(row->message.id) && qc_id_number(row->message.id) > scan->last_own)
			continue;
		qlog_pgmq_record(&row->message, qlog_pgmq_standing(row), scan->content, &record);
		(void) table_store(node->ss.ss_ScanTupleSlot, &record);
		if (scan->targets != NULL)
			qlog_targets_add(scan->targets, row, node->ss.ss_ScanTupleSlot);
		if (scan->page == NULL || qlog_table_page_keeps(node, scan->backlog))
			return node->ss.ss_ScanTupleSlot;
	}
	return ExecClearTuple(node->ss.ss_ScanTupleSlot);
}

static void
table_explain(ForeignScanState *node, struct ExplainState *explain)
{
	qlog_table_page_explain(node, list_nth(((ForeignScan *) node->ss.ps.plan)->fdw_private, QLOG_PLAN_PAGE), explain);
}

/* This serves for a rescan and for the end. */
static void
table_end_pass(ForeignScanState *node)
{
	TableScan  *scan = node->fdw_state;

	scan->begun = false;
	MemoryContextReset(scan->pass_memory);
}

/* ---- changing ---- */

/* The state of one INSERT. */
typedef struct TableInsert
{
	PgmqQueue	queue;
	bool		takes_ids;		/* as with an identity column, COPY does and INSERT does not */
} TableInsert;

static void
table_begin_insert(ModifyTableState *modify, ResultRelInfo *result)
{
	TableInsert *change = result->ri_FdwState = palloc0(sizeof(TableInsert));

	change->takes_ids = modify->ps.plan == NULL;
	qlog_enter("a change of a pgmq queue");

	/* A COPY with ids takes this lock exclusively, and two that had shared it would deadlock. */
	if (!change->takes_ids)
		qlog_pgmq_share(RelationGetRelid(result->ri_RelationDesc));
	qlog_pgmq_open_table(result->ri_RelationDesc, ACL_INSERT, &change->queue);
}

static void
table_begin_change(ModifyTableState *modify, ResultRelInfo *result, List *private, int subplan, int flags)
{
	if (modify->operation != CMD_INSERT)
	{
		if ((flags & EXEC_FLAG_EXPLAIN_ONLY) == 0)
			qlog_pgmq_share(RelationGetRelid(result->ri_RelationDesc));
		qlog_table_begin_change(modify, result, private, subplan, flags);
	}
	else if ((flags & EXEC_FLAG_EXPLAIN_ONLY) == 0)
		table_begin_insert(modify, result);
}

static TupleTableSlot *
table_insert(EState *estate, ResultRelInfo *result, TupleTableSlot *slot, TupleTableSlot *plan_slot)
{
	const TableInsert *change = result->ri_FdwState;
	MemoryContext caller = MemoryContextSwitchTo(GetPerTupleMemoryContext(estate));
	PgmqRecord	row;

	(void) plan_slot;
	slot_getallattrs(slot);
	for (int i = 0; i < PGMQ_COLUMNS; i++)
	{
		row.nulls[i] = slot->tts_isnull[i];
		row.values[i] = i < PGMQ_MESSAGE || row.nulls[i] ? slot->tts_values[i] : PointerGetDatum(PG_DETOAST_DATUM_COPY(slot->tts_values[i]));
	}
	if (!row.nulls[PGMQ_MSG_ID] && !change->takes_ids)
		ereport(ERROR,
				(errcode(ERRCODE_GENERATED_ALWAYS),
				 errmsg("cannot insert a non-DEFAULT value into column \"msg_id\""),
				 errhint("Leave it out, or load messages with COPY.")));
	if (row.nulls[PGMQ_MSG_ID] && change->takes_ids)
		qlog_pgmq_share(change->queue.table);
	qlog_pgmq_insert(&change->queue, &row);
	qlog_pgmq_notify(&change->queue);
	MemoryContextSwitchTo(caller);
	return table_store(slot, &row);
}

static void
table_truncate(List *tables, DropBehavior behavior, bool restart_identity)
{
	ListCell   *cell;

	(void) behavior;
	qlog_enter("TRUNCATE");
	if (restart_identity)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("the ids of a queue cannot be restarted"),
				 errhint("Leave out RESTART IDENTITY, or drop the queue and create it again.")));
	foreach(cell, tables)
	{
		PgmqQueue	queue;

		qlog_pgmq_open_table(lfirst(cell), ACL_TRUNCATE, &queue);

		/* A sender that notifies would wait for our lock on the table, so we must not wait for it. */
		(void) qlog_pgmq_purge(&queue, false);
	}
}

Datum
pgmq_fdw_handler(PG_FUNCTION_ARGS)
{
	FdwRoutine *routine = makeNode(FdwRoutine);

	(void) fcinfo;
	qlog_table_plan_numbered_routines(routine);
	routine->BeginForeignScan = table_begin_scan;
	routine->IterateForeignScan = table_iterate;
	routine->ReScanForeignScan = table_end_pass;
	routine->EndForeignScan = table_end_pass;
	routine->ExplainForeignScan = table_explain;
	qlog_table_change_routines(routine);
	routine->BeginForeignModify = table_begin_change;
	routine->BeginForeignInsert = table_begin_insert;
	routine->ExecForeignInsert = table_insert;
	routine->ExecForeignTruncate = table_truncate;
	PG_RETURN_POINTER(routine);
}
