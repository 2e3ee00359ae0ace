/*
 * table_change.c
 *		Locking the rows of a table of messages, and staging their changes (table_change.h).
 */
#include "pg/table/table_change.h"

#include "access/sysattr.h"
#include "catalog/pg_type.h"
#include "executor/executor.h"
#include "executor/spi.h"
#include "nodes/makefuncs.h"
#include "optimizer/appendinfo.h"
#include "utils/builtins.h"
#include "utils/datum.h"
#include "utils/hsearch.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rel.h"

#include "pg/base/acting.h"
#include "pg/base/times.h"
#include "pg/change/finish.h"
#include "pg/group/ttl.h"
#include "pg/shared/gate.h"
#include "pg/table/table.h"
#include "pg/xact/paged.h"
#include "pg/xact/stage_answer.h"

#define OLD_ROW			"wholerow"	/* PostgreSQL itself asks for it under this name */
#define ROWS_PER_BLOCK	32768	/* in a ctid */

/* One scan whose rows are locked. */
struct QlogTargets
{
	EState	   *estate;
	Index		index;			/* in its range table */
	const QlogTableKind *kind;
	Relation	table;
	Oid			role;			/* whose privileges count */
	QlogHorizon horizon;
	QlogPaged	rows;			/* of QlogRowRef */
	uint64		nrows;
	QlogListed *queue;			/* of the row that was locked last */
	HTAB	   *kept;			/* QlogRowRef of the rows that an UPDATE has left as they were, or
								 * NULL */
	struct QlogTargets *next;
	MemoryContextCallback at_end;
};

/* The state of one DELETE or UPDATE. */
typedef struct TableChange
{
	ModifyTableState *modify;
	AttrNumber	ctid;			/* among the hidden columns of the plan */
	AttrNumber	old_row;		/* likewise; invalid if nobody needs it */
} TableChange;

/* One row on its way to being locked and changed. */
typedef struct Target
{
	QlogTargets *of;
	QlogRowRef	ref;
	QlogCopy	copy;			/* once it is locked */
} Target;

static QlogTargets *all_targets;	/* of the statements that are running */

/* ---- from the scan to the lock ---- */

static void
change_forget_targets(void *targets)
{
	QlogTargets **link = &all_targets;

	while (*link != targets)
		link = &(*link)->next;
	*link = (*link)->next;
}

QlogTargets *
qlog_targets_begin(ForeignScanState *node, const QlogTableKind *kind, QlogHorizon horizon)
{
	EState	   *estate = node->ss.ps.state;
	Index		index = ((Scan *) node->ss.ps.plan)->scanrelid;
	const ExecRowMark *mark = ExecFindRowMark(estate, index, true);
	QlogTargets *targets;

	if (!ExecRelationIsTargetRelation(estate, index) && (mark == NULL || mark->markType == ROW_MARK_COPY))
		return NULL;
	targets = palloc(sizeof(QlogTargets));
	*targets = (QlogTargets)
	{
		.estate = estate, .index = index, .kind = kind, .table = node->ss.ss_currentRelation, .role = qlog_role_of_scan(node),
		.horizon = horizon,.rows.scan_memory = CurrentMemoryContext, .queue = palloc0(sizeof(QlogListed)),
		.next = all_targets,.at_end =
		{
		.func = change_forget_targets, .arg = targets
		}
	};
	MemoryContextRegisterResetCallback(CurrentMemoryContext, &targets->at_end);
	all_targets = targets;
	return targets;
}

void
qlog_targets_add(QlogTargets *targets, const QlogBacklogRow *row, TupleTableSlot *slot)
{
	uint64		number = targets->nrows;

	*(QlogRowRef *) qlog_paged_at(&targets->rows, sizeof(QlogRowRef), number, true) = row->ref;
	targets->nrows++;
	ItemPointerSet(&slot->tts_tid, (BlockNumber) (number / ROWS_PER_BLOCK), (OffsetNumber) (number % ROWS_PER_BLOCK + 1));
}

/* Find the row with this ctid, and prepare its queue for a change. Returns false if the queue is gone. */
static bool
change_open_target(EState *estate, Index index, Datum ctid, Target *target)
{
	ItemPointer tid = (ItemPointer) DatumGetPointer(ctid);
	uint64		number = (uint64) ItemPointerGetBlockNumber(tid) * ROWS_PER_BLOCK + ItemPointerGetOffsetNumber(tid) - 1;
	QlogTargets *of = all_targets;
	QlogActing	caller;

	while (of->estate != estate || of->index != index)
		of = of->next;
	target->of = of;
	target->ref = *(const QlogRowRef *) qlog_paged_at(&of->rows, sizeof(QlogRowRef), number, false);

	if (of->queue->queue.id != target->ref.queue)
	{
		qlog_enter("a change of messages");
		of->queue->queue.id = 0;
		if (!qlog_list_get(target->ref.queue, of->queue))
			return false;
		caller = qlog_act_as(of->role);
		if (of->kind->check != NULL)
			of->kind->check(&of->queue->queue, of->queue->name);
		qlog_stop_acting(caller);
	}

	/*
	 * A cursor may go on after a rollback to a savepoint has ended these locks, so they are taken
	 * each time.
	 */
	qlog_lock_for_change(&of->queue->queue, of->queue->name);
	return true;
}

static QlogLockResult
change_lock_target(Target *target, LockWaitPolicy policy)
{
	const QlogTargets *of = target->of;

	return qlog_lock_row(&of->queue->queue, of->queue->name, &target->ref, of->kind->states, policy, &target->copy);
}

/* Store a row in a slot, which then owns its values. */
static void
change_store_target(const Target *target, const QlogBacklogRow *row, TupleTableSlot *slot)
{
	const QlogTargets *of = target->of;
	QlogActing	caller = qlog_act_as(of->role);

	of->kind->store(of->table, of->queue, row, ExecClearTuple(slot));
	qlog_stop_acting(caller);
	ExecMaterializeSlot(slot);
	slot->tts_tableOid = RelationGetRelid(of->table);
}

/* Return the present row of a locked message as the horizon shows it, or NULL if it has none. */
static const QlogBacklogRow *
change_read_target(Target *target, QlogHorizon horizon)
{
	const QlogTargets *of = target->of;
	QlogBacklogFilter *filter;
	QlogName   *id;
	QlogBacklog *scan;
	const QlogBacklogRow *row;

	if (target->ref.partition != 0)
		return qlog_backlog_row_of(of->queue, horizon, of->kind->states, &target->copy, target->ref.group);
	id = palloc(sizeof(QlogName));
	*id = (QlogName) {(const char *) target->ref.id, QC_ID_SIZE};
	filter = palloc(sizeof(QlogBacklogFilter));
	*filter = (QlogBacklogFilter)
	{
		.horizon = horizon, .states = QLOG_STATE_BIT(QLOG_STATE_UNCOMMITTED),.ids =
		{
		true, 1, id
		}
	};
	scan = qlog_backlog_begin(of->queue, filter);
	while ((row = qlog_backlog_next(scan)) != NULL && row->ref.group != target->ref.group)
		continue;
	return row;
}

/* ---- SELECT FOR UPDATE ---- */

static RowMarkType
change_mark_type(RangeTblEntry *entry, LockClauseStrength strength)
{
	/* A locking clause has never had an effect on the views of dead letters and delayed messages. */
	if (qlog_table_view(entry->relid) != QLOG_VIEW_NONE)
		return ROW_MARK_COPY;
	if (strength == LCS_FORSHARE || strength == LCS_FORKEYSHARE)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot share a lock on rows of foreign table \"%s\"", get_rel_name(entry->relid)),
				 errhint("Use FOR UPDATE, or leave the table out with FOR SHARE OF.")));
	return strength == LCS_NONE ? ROW_MARK_COPY : ROW_MARK_EXCLUSIVE;
}

/* Has this statement changed the row already? Raises 27000 if a function or trigger that it called has. */
static bool
change_is_repeated(const Target *target)
{
	const QlogTargets *of = target->of;
	const QlogLocation *loc = &target->copy.loc;
	const QlogFinish *request = qlog_stage_find_finish(target->ref.queue, target->ref.id, loc->partition, loc->position, target->ref.group);

	if (request == NULL || request - qlog_stage.finishes < of->horizon.nfinishes)
		return qlog_stage_is_taken(loc->partition, loc->position);
	if (request->command != of->estate->es_output_cid)
		ereport(ERROR,
				(errcode(ERRCODE_TRIGGERED_DATA_CHANGE_VIOLATION),
				 errmsg("message to be changed was already modified by an operation triggered by the current command"),
				 errhint("Make the two changes in separate statements.")));
	return true;
}

/* The slot must get the row in any case, because a change in another table can make PostgreSQL check the conditions again. */
static void
change_refetch(EState *estate, ExecRowMark *mark, Datum ctid, TupleTableSlot *slot, bool *updated)
{
	MemoryContext memory = AllocSetContextCreate(CurrentMemoryContext, "qlog locked row", ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(memory);
	const QlogBacklogRow *row = NULL;
	Target		target;

	ExecClearTuple(slot);
	if (change_open_target(estate, mark->rti, ctid, &target))
	{
		QlogLockResult result = change_lock_target(&target, mark->waitPolicy);
		const QlogLocation *loc = &target.copy.loc;
		const QlogFinish *request = qlog_stage_find_finish(target.ref.queue, target.ref.id, loc->partition, loc->position, target.ref.group);

		/*
		 * As on a table, a row that the transaction has changed since the statement began is
		 * passed over.
		 */
		*updated = result == QLOG_LOCKED_CHANGED;
		if (result <= QLOG_LOCKED_CHANGED && !qlog_stage_is_taken(loc->partition, loc->position) &&
			(request == NULL || request - qlog_stage.finishes < target.of->horizon.nfinishes))
			row = change_read_target(&target, target.of->horizon);
	}
	if (row != NULL)
	{
		change_store_target(&target, row, slot);
		slot->tts_tid = *(ItemPointer) DatumGetPointer(ctid);
	}
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(memory);
}

/* ---- DELETE and UPDATE ---- */

/* PostgreSQL itself adds the old row for an UPDATE, and for triggers. */
static void
change_add_hidden_columns(PlannerInfo *root, Index index, RangeTblEntry *entry, Relation relation)
{
	(void) entry;
	(void) relation;
	add_row_identity_var(root, makeVar((int) index, SelfItemPointerAttributeNumber, TIDOID, -1, InvalidOid, 0), index, "ctid");
	if (root->parse->commandType == CMD_DELETE && root->parse->returningList != NIL)
		add_row_identity_var(root, makeVar((int) index, InvalidAttrNumber, RECORDOID, -1, InvalidOid, 0), index, OLD_ROW);
}

void
qlog_table_begin_change(ModifyTableState *modify, ResultRelInfo *result, List *private, int subplan, int flags)
{
	TableChange *change = result->ri_FdwState = palloc(sizeof(TableChange));
	List	   *columns = outerPlanState(modify)->plan->targetlist;

	(void) private;
	(void) subplan;
	if ((flags & EXEC_FLAG_EXPLAIN_ONLY) == 0)
		qlog_enter("a change of messages");
	*change = (TableChange) {modify, ExecFindJunkAttributeInTlist(columns, "ctid"), ExecFindJunkAttributeInTlist(columns, OLD_ROW)};
}

/*
 * Lock the row of a DELETE or UPDATE. Returns NULL if it is to be left alone. Otherwise the result is the output
 * of the plan for the row. If that is not `planned`, the row has changed, and `old` gets its present values.
 */
static TupleTableSlot *
change_lock(EState *estate, ResultRelInfo *result, TupleTableSlot *planned, TupleTableSlot *old, Target *target)
{
	const TableChange *change = result->ri_FdwState;
	EPQState   *recheck = &change->modify->mt_epqstate;
	bool		null;
	Datum		ctid = ExecGetJunkAttribute(planned, change->ctid, &null);
	QlogLockResult locked;
	const QlogBacklogRow *row;
	TupleTableSlot *present;
	MemoryContext caller;

	if (!change_open_target(estate, result->ri_RangeTableIndex, ctid, target))
		return NULL;
	locked = change_lock_target(target, LockWaitBlock);
	if (locked == QLOG_LOCK_GONE || change_is_repeated(target))
		return NULL;
	if (locked == QLOG_LOCKED)
		return planned;
	if ((row = change_read_target(target, target->of->horizon)) == NULL)
		return NULL;
	if (result->ri_TrigDesc != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
				 errmsg("could not serialize access due to concurrent update"),
				 errdetail("The triggers of the table would see the message as it was before another transaction changed it."),
				 errhint("Retry the transaction.")));
	present = EvalPlanQualSlot(recheck, result->ri_RelationDesc, result->ri_RangeTableIndex);
	change_store_target(target, row, present);
	ExecCopySlot(old, present);
	present->tts_tid = *(ItemPointer) DatumGetPointer(ctid);
	caller = MemoryContextSwitchTo(estate->es_query_cxt);
	planned = EvalPlanQual(recheck, result->ri_RelationDesc, result->ri_RangeTableIndex, present);
	MemoryContextSwitchTo(caller);
	return TupIsNull(planned) ? NULL : planned;
}

static bool
change_stage(Target *target, int64 due)
{
	const QlogTargets *of = target->of;
	bool		shared = target->copy.loc.partition == 0 || target->copy.side == QC_SIDE_DELAY;
	QlogActing	caller = qlog_act_as(of->role);
	bool		staged = qlog_finish_locked(&of->queue->queue, of->queue->name, &target->copy,
											of->kind->one_group && shared ? QLOG_ALL_GROUPS : target->ref.group, due, of->estate->es_output_cid);

	qlog_stop_acting(caller);
	return staged;
}

/* The slot gets the old row, which RETURNING shows. */
static TupleTableSlot *
change_delete(EState *estate, ResultRelInfo *result, TupleTableSlot *slot, TupleTableSlot *planned)
{
	const TableChange *change = result->ri_FdwState;
	MemoryContext caller = MemoryContextSwitchTo(GetPerTupleMemoryContext(estate));
	bool		null = true;
	Datum		old = AttributeNumberIsValid(change->old_row) ? ExecGetJunkAttribute(planned, change->old_row, &null) : (Datum) 0;
	Target		target;
	bool		deleted;

	if (null)
		ExecStoreAllNullTuple(slot);
	else
		ExecStoreHeapTupleDatum(old, slot);
	deleted = change_lock(estate, result, planned, slot, &target) != NULL && change_stage(&target, QLOG_DELETE);
	MemoryContextSwitchTo(caller);
	return deleted ? slot : NULL;
}

/* Does an UPDATE ask for a dead letter with this new value of a column? */
static bool
change_is_to_dead(const QlogTableKind *kind, TupleTableSlot *new, int i)
{
	Form_pg_attribute column = TupleDescAttr(new->tts_tupleDescriptor, i);

	return kind->state_column != NULL && strcmp(NameStr(column->attname), kind->state_column) == 0 && column->atttypid == TEXTOID &&
		!new->tts_isnull[i] && strcmp(TextDatumGetCString(new->tts_values[i]), "dead") == 0;
}

/* Return the number of the column that the UPDATE changes, or else 0. Raises 0A000 unless it sets only the time, or only the state 'dead'. */
static AttrNumber
change_find_column(const QlogTableKind *kind, TupleTableSlot *old, TupleTableSlot *new)
{
	AttrNumber	changed = InvalidAttrNumber;

	slot_getallattrs(old);
	slot_getallattrs(new);
	for (int i = 0; i < new->tts_tupleDescriptor->natts; i++)
	{
		Form_pg_attribute column = TupleDescAttr(new->tts_tupleDescriptor, i);

		if (column->attisdropped || (old->tts_isnull[i] && new->tts_isnull[i]) ||
			(!old->tts_isnull[i] && !new->tts_isnull[i] && datum_image_eq(old->tts_values[i], new->tts_values[i], column->attbyval, column->attlen)))
			continue;
		if (changed != InvalidAttrNumber || (strcmp(NameStr(column->attname), kind->time_column) != 0 && !change_is_to_dead(kind, new, i)))
			ereport(ERROR,
					(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
					 errmsg("cannot update column \"%s\" of a message", NameStr(column->attname)),
					 kind->state_column == NULL ?
					 errhint("Only %s can be changed. Delete the message and push another in one transaction.", kind->time_column) :
					 errhint("Either change %s, or set %s to 'dead'. For anything else, delete the message and push another in one transaction.",
							 kind->time_column, kind->state_column)));
		changed = (AttrNumber) (i + 1);
	}
	return changed;
}

/* Is the row one that this UPDATE has left as it was? With `add` it becomes one. No request remembers these. */
static bool
change_was_kept(const Target *target, bool add)
{
	QlogTargets *of = target->of;
	HASHCTL		control = {.keysize = sizeof(QlogRowRef), .entrysize = sizeof(QlogRowRef), .hcxt = of->estate->es_query_cxt};
	QlogRowRef	key;
	bool		found = false;

	memset(&key, 0, sizeof(key));
	key.queue = target->ref.queue;
	key.partition = target->copy.loc.partition;
	key.position = target->copy.loc.position;
	key.group = target->ref.group;
	memcpy(key.id, target->ref.id, QC_ID_SIZE);
	if (of->kept == NULL && add)
		of->kept = hash_create("qlog kept rows", 16, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	if (of->kept != NULL)
		(void) hash_search(of->kept, &key, add ? HASH_ENTER : HASH_FIND, &found);
	return found;
}

/* Return the row's expires_at, or 0 if it has none. */
static int64
change_expiry(TupleTableSlot *row)
{
	int			column = SPI_fnumber(row->tts_tupleDescriptor, "expires_at");
	bool		null = true;
	Datum		time = column > 0 ? slot_getattr(row, column, &null) : (Datum) 0;

	return null ? 0 : qlog_unix_us(DatumGetTimestampTz(time));
}

/* Stage a reschedule of the row `old`. If `shown` is set, it gets the row as later statements will see it. */
static bool
change_reschedule(Target *target, TupleTableSlot *old, int64 due, TupleTableSlot *shown)
{
	QlogHorizon horizon = target->of->horizon;
	bool		letter = target->copy.loc.partition != 0 && target->copy.side == QC_SIDE_DEAD;
	const QlogBacklogRow *row;

	qlog_ttl_check_reschedule(change_expiry(old), due);

	/* A dead letter becomes a push of this transaction. */
	if (shown != NULL && letter && (row = change_read_target(target, horizon)) != NULL)
	{
		QlogBacklogRow pushed = *row;

		pushed.state = QLOG_STATE_UNCOMMITTED;
		pushed.position = QLOG_NO_POSITION;
		pushed.attempt = 0;
		pushed.visible_at = due;
		change_store_target(target, &pushed, shown);
	}
	if (!change_stage(target, due))
		return false;

	/* In the row of an own push only the time changes, and the slot has that. */
	horizon.nfinishes = qlog_stage_finishes();
	if (shown != NULL && !letter && target->copy.loc.partition != 0 && (row = change_read_target(target, horizon)) != NULL)
		change_store_target(target, row, shown);
	return true;
}

/* Stage that a row becomes a dead letter. `shown` is as above. */
static bool
change_kill(Target *target, TupleTableSlot *shown)
{
	const QlogTargets *of = target->of;
	QlogHorizon horizon = of->horizon;
	const QlogBacklogRow *row;

	if (!qlog_finish_as_dead(&of->queue->queue, of->queue->name, &target->copy, target->ref.group, of->estate->es_output_cid))
		return false;
	horizon.nfinishes = qlog_stage_finishes();
	if (shown != NULL && (row = change_read_target(target, horizon)) != NULL)
		change_store_target(target, row, shown);
	return true;
}

static TupleTableSlot *
change_update(EState *estate, ResultRelInfo *result, TupleTableSlot *slot, TupleTableSlot *planned)
{
	MemoryContext caller = MemoryContextSwitchTo(GetPerTupleMemoryContext(estate));
	TupleTableSlot *old = result->ri_oldTupleSlot;
	bool		shows = result->ri_projectReturning != NULL || result->ri_TrigDesc != NULL || result->ri_WithCheckOptions != NIL;
	Target		target;
	TupleTableSlot *present = change_lock(estate, result, planned, old, &target);
	bool		updated = present != NULL;

	if (updated)
	{
		const QlogTableKind *kind = target.of->kind;
		AttrNumber	column;

		if (present != planned)
		{
			slot = ExecGetUpdateNewTuple(result, present, old);
			ExecMaterializeSlot(slot);
		}
		column = change_find_column(kind, old, slot);
		updated = !change_was_kept(&target, column == InvalidAttrNumber);
		if (updated && column != InvalidAttrNumber)
		{
			NullableDatum value = {slot->tts_values[column - 1], slot->tts_isnull[column - 1]};

			updated = change_is_to_dead(kind, slot, column - 1) ? change_kill(&target, shows ? slot : NULL) :
				change_reschedule(&target, old, kind->due(value), shows ? slot : NULL);
		}
	}
	MemoryContextSwitchTo(caller);
	return updated ? slot : NULL;
}

void
qlog_table_change_routines(FdwRoutine *routine)
{
	routine->GetForeignRowMarkType = change_mark_type;
	routine->RefetchForeignRow = change_refetch;
	routine->AddForeignUpdateTargets = change_add_hidden_columns;
	routine->BeginForeignModify = qlog_table_begin_change;
	routine->ExecForeignDelete = change_delete;
	routine->ExecForeignUpdate = change_update;
}
