/*
 * triggers.c
 *		Skipping or refusing untrusted triggers when a relation is written (triggers.h).
 *
 * A trigger is untrusted if it runs code of a role that may not become the owner of its table
 * (trigger_trust.h). "Our" relations are the members of qlog's extensions, and those of
 * pg/xact/two_phase.h.
 */
#include "pg/defense/triggers.h"

#include "access/relation.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_trigger.h"
#include "commands/trigger.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/hsearch.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rel.h"

#include "pg/base/compat.h"
#include "pg/catalog/extension.h"
#include "pg/defense/trigger_trust.h"
#include "pg/xact/two_phase.h"

/* An entry of `memberships`. */
typedef struct Membership
{
	Oid			relation;
	bool		is_ours;
} Membership;

/* Each write to any table with triggers asks whether that table is ours. */
static HTAB *memberships = NULL;
static uint64 relation_changes = 1;

/* The OIDs of the triggers and foreign keys of which this process has warned. */
static List *reported = NIL;

static ExecutorRun_hook_type previous_run = NULL;
static ExecutorFinish_hook_type previous_finish = NULL;

/*
 * Relcache callback: forget whether the relation belongs to our extensions. InvalidOid stands for
 * all relations.
 */
static void
triggers_forget(Datum arg, Oid relation)
{
	HASH_SEQ_STATUS scan;
	Membership *entry;

	(void) arg;
	relation_changes++;
	if (OidIsValid(relation))
	{
		(void) hash_search(memberships, &relation, HASH_REMOVE, NULL);
		return;
	}
	hash_seq_init(&scan, memberships);
	while ((entry = hash_seq_search(&scan)) != NULL)
		(void) hash_search(memberships, &entry->relation, HASH_REMOVE, NULL);
}

static void
triggers_watch_relations(void)
{
	if (memberships == NULL)
	{
		HASHCTL		options = {.keysize = sizeof(Oid), .entrysize = sizeof(Membership)};

		memberships = hash_create("qlog relations with triggers", 16, &options, HASH_ELEM | HASH_BLOBS);
		CacheRegisterRelcacheCallback(triggers_forget, (Datum) 0);
	}
}

uint64
qlog_relation_changes(void)
{
	triggers_watch_relations();
	return relation_changes;
}

/*
 * Is the relation a member of one of qlog's extensions, and so guarded against untrusted triggers?
 * The answer is cached until the relation's next relcache invalidation.
 */
bool
qlog_triggers_guards(Oid relation)
{
	Membership *entry;
	bool		is_ours;

	triggers_watch_relations();
	entry = hash_search(memberships, &relation, HASH_FIND, NULL);
	if (entry != NULL)
		return entry->is_ours;

	/* Reading the catalog may run the callback, so the entry is made afterwards. */
	is_ours = qlog_extensions_have(RelationRelationId, relation) || list_member_oid(qlog_two_phase_relations(), relation);
	entry = hash_search(memberships, &relation, HASH_ENTER, NULL);
	entry->is_ours = is_ours;
	return is_ours;
}

/* Say that a trigger is not fired, as a WARNING or an ERROR. */
static void
triggers_report(int level, Relation relation, const Trigger *trigger, const char *reason)
{
	const char *name = RelationGetRelationName(relation);

	if (qlog_trigger_serves_foreign_key(trigger))
		ereport(level,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("qlog does not enforce foreign key \"%s\" when \"%s\" changes", get_constraint_name(trigger->tgconstraint), name),
				 errdetail_internal("%s", reason),
				 errhint("Drop the foreign key.")));
	else
		ereport(level,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("qlog does not fire trigger \"%s\" on \"%s\"", trigger->tgname, name),
				 errdetail_internal("%s", reason),
				 errhint("Drop the trigger, or let a superuser review its code and own it.")));
}

/*
 * Warn that a trigger is skipped. Each process does so only once for each trigger, because the
 * scheduler may write the table many times in a second.
 */
static void
triggers_warn(Relation relation, const Trigger *trigger, const char *reason)
{
	Oid			object = qlog_trigger_serves_foreign_key(trigger) ? trigger->tgconstraint : trigger->tgoid;
	MemoryContext caller;

	if (list_member_oid(reported, object))
		return;
	triggers_report(WARNING, relation, trigger, reason);
	caller = MemoryContextSwitchTo(TopMemoryContext);
	reported = lappend_oid(reported, object);
	MemoryContextSwitchTo(caller);
}

/* Raise an error if one of the events would fire an untrusted trigger of the relation. */
static void
triggers_refuse_untrusted(Relation relation, int events)
{
	/*
	 * Work on a copy, because reading the catalog may rebuild the relcache entry and its triggers.
	 */
	TriggerDesc *triggers = CopyTriggerDesc(relation->trigdesc);

	for (int i = 0; triggers != NULL && i < triggers->numtriggers; i++)
	{
		const Trigger *trigger = &triggers->triggers[i];
		const char *reason;

		if ((trigger->tgtype & events) == 0 || !qlog_trigger_is_enabled(trigger))
			continue;
		reason = qlog_trigger_why_untrusted(trigger, relation->rd_rel->relowner);
		if (reason != NULL)
			triggers_report(ERROR, relation, trigger, reason);
	}
	FreeTriggerDesc(triggers);
}

/*
 * Raise an error if the events would fire an untrusted trigger on any partition of the table. The
 * executor opens a partition only when a row arrives, which is too late to switch a trigger off.
 */
static void
triggers_check_partitions(Relation parent, int events)
{
	List	   *tree = find_all_inheritors(RelationGetRelid(parent), AccessShareLock, NULL);
	ListCell   *cell;

	/* The first one is the parent. */
	for_each_from(cell, tree, 1)
	{
		Relation	partition = relation_open(lfirst_oid(cell), NoLock);

		triggers_refuse_untrusted(partition, events);
		relation_close(partition, AccessShareLock);
	}
	list_free(tree);
}

/*
 * Raise an error if the event (a TRIGGER_TYPE_* bit) would fire a trigger that must not run, on the
 * relation or its partitions. This is for COPY FROM and TRUNCATE, which do not pass through the
 * executor's hooks.
 */
void
qlog_triggers_check(Oid oid, int event)
{
	bool		is_ours = qlog_triggers_guards(oid);
	Relation	relation;

	if (!is_ours && !OidIsValid(qlog_triggers_writer))
		return;

	/*
	 * Our lock is released again below. TRUNCATE locks later, and must not have to upgrade this
	 * one.
	 */
	relation = try_relation_open(oid, AccessShareLock);
	if (relation == NULL)
		return;
	if (is_ours)
		triggers_refuse_untrusted(relation, event);
	else
		qlog_other_tables_check_event(relation, event);
	if (is_ours && relation->rd_rel->relkind == RELKIND_PARTITIONED_TABLE)
		triggers_check_partitions(relation, event);
	relation_close(relation, AccessShareLock);
}

/* Switch off the untrusted triggers in the list that the executor has copied for this statement. */
static void
triggers_skip_untrusted(ResultRelInfo *target)
{
	Relation	table = target->ri_RelationDesc;

	for (int i = 0; target->ri_TrigDesc != NULL && i < target->ri_TrigDesc->numtriggers; i++)
	{
		Trigger    *trigger = &target->ri_TrigDesc->triggers[i];
		const char *reason;

		if (!qlog_trigger_is_enabled(trigger))
			continue;
		reason = qlog_trigger_why_untrusted(trigger, table->rd_rel->relowner);
		if (reason == NULL)
			continue;
		trigger->tgenabled = TRIGGER_DISABLED;
		triggers_warn(table, trigger, reason);
	}
}

/*
 * Can a write to this result relation fire a trigger? A partitioned table always counts, because
 * its partitions may have triggers.
 */
static bool
triggers_may_fire(const ResultRelInfo *target)
{
	return target->ri_TrigDesc != NULL || target->ri_RelationDesc->rd_rel->relkind == RELKIND_PARTITIONED_TABLE;
}

/*
 * Keep a statement from firing untrusted triggers on those of our relations that it writes. Such
 * triggers are switched off where that is possible, and raise an error otherwise.
 *
 * Returns the value that qlog_triggers_writer is to have while the statement runs.
 */
Oid
qlog_triggers_screen(EState *executor)
{
	bool		writes_ours = false;
	ListCell   *cell;

	foreach(cell, executor->es_opened_result_relations)
	{
		ResultRelInfo *target = lfirst(cell);
		Relation	relation = target->ri_RelationDesc;

		if (!triggers_may_fire(target) || !qlog_triggers_guards(RelationGetRelid(relation)))
			continue;

		/*
		 * A view's trigger cannot be skipped: without its INSTEAD OF trigger, the view would
		 * discard the row.
		 */
		if (relation->rd_rel->relkind == RELKIND_VIEW)
			triggers_refuse_untrusted(relation, QLOG_ANY_WRITE);
		else
			triggers_skip_untrusted(target);
		if (relation->rd_rel->relkind == RELKIND_PARTITIONED_TABLE)
			triggers_check_partitions(relation, QLOG_ANY_WRITE);
		writes_ours = true;
	}

	/*
	 * Outside a superuser's write of our tables, the triggers of other tables are not our
	 * business.
	 */
	if (!OidIsValid(qlog_triggers_writer))
		return writes_ours && superuser() ? GetUserId() : InvalidOid;
	return qlog_is_cascade(executor) ? qlog_triggers_writer : GetUserId();
}

/* Check the relations that a statement writes, other than ours. */
static void
triggers_check_others(const QueryDesc *query)
{
	ListCell   *cell;

	foreach(cell, query->estate->es_opened_result_relations)
	{
		ResultRelInfo *target = lfirst(cell);

		if (triggers_may_fire(target) && !qlog_triggers_guards(RelationGetRelid(target->ri_RelationDesc)))
			qlog_other_tables_check(query, target);
	}
}

/*
 * Does the statement write any relation that may have triggers? Most statements of a server have
 * no triggers, and pay only for this test.
 */
static bool
triggers_any_may_fire(const EState *executor)
{
	ListCell   *cell;

	foreach(cell, executor->es_opened_result_relations)
	{
		if (triggers_may_fire(lfirst(cell)))
			return true;
	}
	return false;
}

/*
 * The ExecutorRun_hook: run the statement with the untrusted triggers of our relations switched
 * off.
 */
static void
triggers_run_hook(QLOG_EXECUTOR_RUN_PARAMETERS)
{
	volatile ExecutorRun_hook_type next = previous_run != NULL ? previous_run : standard_ExecutorRun;

	if (OidIsValid(qlog_triggers_writer))
		triggers_check_others(query);
	if (triggers_any_may_fire(query->estate))
		QLOG_WITH_TRUSTED_TRIGGERS(query->estate, next(QLOG_EXECUTOR_RUN_ARGUMENTS));
	else
		next(QLOG_EXECUTOR_RUN_ARGUMENTS);
}

/*
 * The ExecutorFinish_hook: finish the statement with the untrusted triggers of our relations
 * switched off. AFTER triggers fire here, and so does the rest of a WITH query.
 */
static void
triggers_finish_hook(QueryDesc *query)
{
	volatile ExecutorFinish_hook_type next = previous_finish != NULL ? previous_finish : standard_ExecutorFinish;

	if (triggers_any_may_fire(query->estate))
		QLOG_WITH_TRUSTED_TRIGGERS(query->estate, next(query));
	else
		next(query);
}

/* Install the executor hooks that keep untrusted triggers from firing. */
void
qlog_triggers_init(void)
{
	previous_run = ExecutorRun_hook;
	ExecutorRun_hook = triggers_run_hook;
	previous_finish = ExecutorFinish_hook;
	ExecutorFinish_hook = triggers_finish_hook;
}
