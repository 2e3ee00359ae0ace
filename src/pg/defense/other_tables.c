/*
 * other_tables.c
 *		Finding the triggers that a statement could fire as a superuser (other_tables.h).
 */
#include "pg/defense/other_tables.h"

#include "access/relation.h"
#include "access/sysattr.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_trigger.h"
#include "commands/trigger.h"
#include "miscadmin.h"
#include "utils/rel.h"

#include "pg/base/compat.h"
#include "pg/defense/trigger_trust.h"

/* How a statement writes a relation. */
typedef struct Write
{
	int			events;			/* TRIGGER_TYPE_* bits */
	const Bitmapset *columns;	/* that an UPDATE sets, or NULL for any */
	Oid			after_role;		/* as which AFTER triggers fire */
} Write;

Oid			qlog_triggers_writer = InvalidOid;

/* Could the write fire this trigger? */
static bool
other_may_fire(const Write *write, const Trigger *trigger)
{
	int			events = trigger->tgtype & write->events;

	if (events == 0 || !qlog_trigger_is_enabled(trigger))
		return false;
	if (events != TRIGGER_TYPE_UPDATE || trigger->tgnattr == 0 || write->columns == NULL)
		return true;

	/* A trigger for UPDATE OF some columns fires only if one of them is set. */
	for (int i = 0; i < trigger->tgnattr; i++)
	{
		if (bms_is_member(trigger->tgattr[i] - FirstLowInvalidHeapAttributeNumber, write->columns))
			return true;
	}
	return false;
}

/* Raise an error if the write could fire a trigger of the relation that runs an ordinary role's code as a superuser. */
static void
other_check_triggers(Relation relation, const Write *write)
{
	/* Reading the catalog may rebuild the relcache entry and its triggers, so work on a copy. */
	TriggerDesc *triggers = CopyTriggerDesc(relation->trigdesc);

	for (int i = 0; triggers != NULL && i < triggers->numtriggers; i++)
	{
		const Trigger *trigger = &triggers->triggers[i];
		const char *reason;

		if (!other_may_fire(write, trigger))
			continue;
		reason = qlog_trigger_why_dangerous(trigger, GetUserId(), TRIGGER_FOR_AFTER(trigger->tgtype) ? write->after_role : GetUserId());
		if (reason != NULL)
			ereport(ERROR,
					(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
					 errmsg("trigger \"%s\" on \"%s\" would run an ordinary role's code as a superuser",
							trigger->tgname, RelationGetRelationName(relation)),
					 errdetail_internal("%s A trigger or a foreign key on a table of qlog has led to this write.", reason),
					 errhint("Make that code SECURITY DEFINER, let a superuser review and own it, or drop the trigger.")));
	}
	FreeTriggerDesc(triggers);
}

/* Check a relation, and the partitions to which the executor could route its rows later. */
static void
other_check_tree(Relation relation, Write write)
{
	List	   *tree;
	ListCell   *cell;

	other_check_triggers(relation, &write);
	if (relation->rd_rel->relkind != RELKIND_PARTITIONED_TABLE || (write.events & (TRIGGER_TYPE_INSERT | TRIGGER_TYPE_UPDATE)) == 0)
		return;

	/*
	 * An UPDATE may move a row, by a DELETE and an INSERT. A partition may number its columns
	 * differently.
	 */
	if ((write.events & TRIGGER_TYPE_UPDATE) != 0)
		write.events |= TRIGGER_TYPE_INSERT | TRIGGER_TYPE_DELETE;
	write.columns = NULL;

	/* The first one is the parent. */
	tree = find_all_inheritors(RelationGetRelid(relation), AccessShareLock, NULL);
	for_each_from(cell, tree, 1)
	{
		Relation	partition = relation_open(lfirst_oid(cell), NoLock);

		other_check_triggers(partition, &write);
		relation_close(partition, AccessShareLock);
	}
	list_free(tree);
}

/* Return the events with which a node of a plan writes the target, or 0 if it does not write it. */
static int
other_events_of(const PlanState *node, const ResultRelInfo *target)
{
	const ModifyTableState *modify = (const ModifyTableState *) node;
	bool		is_written;

	if (!IsA(node, ModifyTableState))
		return 0;
	is_written = target == modify->rootResultRelInfo;
	for (int i = 0; i < modify->mt_nrels; i++)
		is_written |= target == &modify->resultRelInfo[i];
	if (!is_written)
		return 0;

	switch (modify->operation)
	{
		case CMD_INSERT:
			if (((const ModifyTable *) node->plan)->onConflictAction == ONCONFLICT_UPDATE)
				return TRIGGER_TYPE_INSERT | TRIGGER_TYPE_UPDATE;
			return TRIGGER_TYPE_INSERT;
		case CMD_UPDATE:
			return TRIGGER_TYPE_UPDATE;
		case CMD_DELETE:
			return TRIGGER_TYPE_DELETE;
		default:
			return QLOG_ANY_WRITE;
	}
}

void
qlog_other_tables_check(const QueryDesc *query, ResultRelInfo *target)
{
	Write		write = {.events = other_events_of(query->planstate, target), .after_role = GetUserId()};
	ListCell   *cell;

	/*
	 * The statement's WITH queries may write too. Another extension's plan node may write in any
	 * way.
	 */
	foreach(cell, query->estate->es_auxmodifytables)
		write.events |= other_events_of(lfirst(cell), target);
	if (write.events == 0)
		write.events = QLOG_ANY_WRITE;
	if ((write.events & TRIGGER_TYPE_UPDATE) != 0)
		write.columns = ExecGetAllUpdatedCols(target, query->estate);

	/*
	 * A cascade runs as the owner of its table, but leaves its AFTER triggers to the outer
	 * statement.
	 */
	if (qlog_is_cascade(query->estate) && !QLOG_AFTER_TRIGGERS_KEEP_ROLE)
		write.after_role = qlog_triggers_writer;
	other_check_tree(target->ri_RelationDesc, write);
}

void
qlog_other_tables_check_event(Relation relation, int event)
{
	other_check_tree(relation, (Write) {.events = event, .after_role = GetUserId()});
}
