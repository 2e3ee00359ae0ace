/*
 * table_locks.c
 *		The check of LOCK (table_locks.h).
 *
 * While a LOCK waits, its names and its views can come to denote other relations. So the locks that it
 * has really taken decide. The names are checked beforehand too, because a LOCK that is going to be
 * refused would hold up other sessions while it waits.
 */
#include "pg/defense/table_locks.h"

#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_extension.h"
#include "catalog/pg_rewrite.h"
#include "commands/extension.h"
#include "miscadmin.h"
#include "storage/lock.h"
#include "utils/acl.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"

#include "pg/base/compat.h"
#include "pg/catalog/extension.h"
#include "pg/catalog/owners.h"
#include "pg/defense/triggers.h"
#include "pg/xact/two_phase.h"

/* Add the relations that a view reads to a list, unless it has them already. */
static List *
locks_add_sources(List *relations, Oid view)
{
	List	   *parts = qlog_dependents_of(RelationRelationId, view);
	ListCell   *part_cell;

	foreach(part_cell, parts)
	{
		Form_pg_depend part = lfirst(part_cell);
		List	   *uses;
		ListCell   *use_cell;

		/* The query of a view is its internal rule. */
		if (part->classid != RewriteRelationId || part->deptype != DEPENDENCY_INTERNAL)
			continue;
		uses = qlog_dependencies_of(RewriteRelationId, part->objid);
		foreach(use_cell, uses)
		{
			Form_pg_depend use = lfirst(use_cell);

			if (use->refclassid == RelationRelationId)
				relations = list_append_unique_oid(relations, use->refobjid);
		}
	}
	return relations;
}

/* Add the relations of an extension to a list. */
static List *
locks_add_members(List *relations, Oid extension)
{
	List	   *members = OidIsValid(extension) ? qlog_dependents_of(ExtensionRelationId, extension) : NIL;
	ListCell   *cell;

	foreach(cell, members)
	{
		Form_pg_depend member = lfirst(cell);

		if (member->classid == RelationRelationId && member->deptype == DEPENDENCY_EXTENSION)
			relations = lappend_oid(relations, member->objid);
	}
	return relations;
}

/*
 * Return the relations of qlog, qlog_jobs and qlog_dump_messages, on which only the owner may take
 * a strong lock. The list is valid until the next call.
 *
 * Of pgmq, only the table on which all roles have DELETE is added. A role can lock its other tables, and those of
 * qlog_router, only after an explicit grant, and the functions of qlog_router themselves lock one of its tables.
 */
static const List *
locks_list_guarded(void)
{
	static List *guarded;
	static uint64 listed_at;	/* the value of `changes` */
	uint64		changes = qlog_relation_changes();

	if (listed_at != changes)
	{
		List	   *relations = locks_add_members(qlog_two_phase_relations(), qlog_extension_oid());
		Oid			of_pgmq = get_relname_relid(QLOG_DUMPED_MESSAGES, get_namespace_oid("pgmq", true));
		MemoryContext caller;

		if (OidIsValid(of_pgmq) && qlog_extensions_have(RelationRelationId, of_pgmq))
			relations = lappend_oid(relations, of_pgmq);
		relations = locks_add_members(relations, get_extension_oid("qlog_jobs", true));
		relations = locks_add_members(relations, get_extension_oid("qlog_dump_messages", true));
		caller = MemoryContextSwitchTo(CacheMemoryContext);
		relations = list_copy(relations);
		MemoryContextSwitchTo(caller);
		list_free(guarded);
		guarded = relations;
		listed_at = changes;
	}
	return guarded;
}

/* Refuse a strong lock on a relation of qlog or qlog_jobs, unless the current role may become its owner. */
static void
locks_check_relation(Oid relation)
{
	if (list_member_oid(locks_list_guarded(), relation) &&
		!QLOG_MAY_SET_ROLE(GetUserId(), qlog_owner_of(RelationRelationId, relation)))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("only the owner of \"%s\" can lock it in this mode", get_rel_name(relation)),
				 errdetail("It belongs to an extension of qlog, and the lock would stop the work of other roles."),
				 errhint("Use ROW EXCLUSIVE or a weaker mode.")));
}

/* Check the relations that these RangeVars denote at present, and those that their views read. */
static void
locks_check_names(const List *names)
{
	List	   *relations = NIL;
	ListCell   *cell;

	foreach(cell, names)
		relations = lappend_oid(relations, RangeVarGetRelid(lfirst_node(RangeVar, cell), NoLock, true));

	/* The list grows as we go. */
	for (int i = 0; i < list_length(relations); i++)
	{
		Oid			relation = list_nth_oid(relations, i);
		char		kind = get_rel_relkind(relation);

		/* LOCK passes over the other kinds in a view, such as the foreign table qlog_messages. */
		if (kind == RELKIND_RELATION || kind == RELKIND_PARTITIONED_TABLE || kind == RELKIND_VIEW)
			locks_check_relation(relation);
		if (kind == RELKIND_VIEW)
			relations = locks_add_sources(relations, relation);
	}
}

/* Return the guarded relations that this session has locked in exactly this mode. It reads no shared memory. */
static List *
locks_list_held(LOCKMODE mode)
{
	const List *guarded = locks_list_guarded();
	List	   *relations = NIL;
	ListCell   *cell;

	foreach(cell, guarded)
	{
		LOCKTAG		tag;

		SET_LOCKTAG_RELATION(tag, MyDatabaseId, lfirst_oid(cell));
		if (QLOG_HOLDS_LOCK(&tag, mode))
			relations = lappend_oid(relations, lfirst_oid(cell));
	}
	return relations;
}

QlogLockCheck
qlog_table_locks_before(const LockStmt *statement)
{
	if (statement->mode <= RowExclusiveLock || superuser())
		return (QlogLockCheck) {.mode = NoLock};
	locks_check_names(statement->relations);

	/* The transaction may have such locks by right, from an update or a SECURITY DEFINER function. */
	return (QlogLockCheck) {.mode = statement->mode, .earlier = locks_list_held(statement->mode)};
}

void
qlog_table_locks_after(const QlogLockCheck *check)
{
	List	   *taken;
	ListCell   *cell;

	if (check->mode == NoLock)
		return;
	taken = list_difference_oid(locks_list_held(check->mode), check->earlier);
	foreach(cell, taken)
		locks_check_relation(lfirst_oid(cell));
}
