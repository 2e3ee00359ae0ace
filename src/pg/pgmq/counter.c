/*
 * counter.c
 *		Keeping a view that only has the name of a queue's counter with its owner (counter.h).
 *
 * The "counter" of a pgmq queue is the view q_NAME_msg_id_seq. When the queue's table gets a new
 * owner, an event trigger gives that view to the new owner too. Another role could have made a
 * view of that name that reads other tables, which it would then read with the new owner's rights.
 */
#include "pg/pgmq/counter.h"

#include "access/relation.h"
#include "catalog/namespace.h"
#include "commands/tablecmds.h"
#include "common/string.h"
#include "optimizer/optimizer.h"
#include "rewrite/rewriteHandler.h"
#include "utils/rel.h"

#include "pg/pgmq/queue.h"

/* Is this an ALTER VIEW OWNER TO, for a view with the name of a pgmq queue's counter? */
static bool
counter_is_given_away(const AlterTableStmt *statement)
{
	const RangeVar *view = statement->relation;

	if (statement->objtype != OBJECT_VIEW || linitial_node(AlterTableCmd, statement->cmds)->subtype != AT_ChangeOwner)
		return false;
	return view->schemaname != NULL && strcmp(view->schemaname, PGMQ_SCHEMA) == 0 && pg_str_endswith(view->relname, "_msg_id_seq");
}

/* Does the view use the privileges of its owner on any other relation? */
static bool
counter_lends_rights(Relation view)
{
	List	   *relations;
	List	   *functions;
	bool		has_policies;
	ListCell   *cell;

	/* A plain view has exactly one rule, its query. A further rule could use any table. */
	if (view->rd_rules->numLocks > 1)
		return true;

	/* Does the query name any relation but the view itself? */
	extract_query_dependencies(copyObjectImpl(get_view_query(view)), &relations, &functions, &has_policies);
	foreach(cell, relations)
	{
		if (lfirst_oid(cell) != RelationGetRelid(view))
			return true;
	}
	return false;
}

/*
 * Warn and return true if the statement would change the owner of a view that is named like a pgmq
 * counter, but uses other relations. The caller then skips the statement.
 */
bool
qlog_pgmq_counter_stays(const Node *statement)
{
	const AlterTableStmt *alter = (const AlterTableStmt *) statement;
	Oid			oid;
	Relation	view;
	bool		stays;

	if (!IsA(statement, AlterTableStmt) || !counter_is_given_away(alter))
		return false;

	/* The lock stays, so that nobody replaces the view before the statement runs. */
	oid = RangeVarGetRelidExtended(alter->relation, AccessExclusiveLock, RVR_MISSING_OK, RangeVarCallbackOwnsRelation, NULL);
	if (!OidIsValid(oid))
		return false;
	view = relation_open(oid, NoLock);
	stays = view->rd_rel->relkind == RELKIND_VIEW && counter_lends_rights(view);
	relation_close(view, NoLock);
	if (stays)
		ereport(WARNING,
				(errmsg("view \"%s\" keeps its owner, because it is not the counter that pgmq creates", alter->relation->relname),
				 errdetail("It would use other tables with the rights of its new owner."),
				 errhint("Drop the view, and call pgmq.create() for its queue.")));
	return stays;
}
