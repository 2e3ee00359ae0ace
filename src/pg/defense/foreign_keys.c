/*
 * foreign_keys.c
 *		Checking and restoring the foreign keys that refer to our tables (foreign_keys.h).
 */
#include "pg/defense/foreign_keys.h"

#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "miscadmin.h"
#include "parser/analyze.h"
#include "utils/acl.h"
#include "utils/lsyscache.h"

#include "pg/base/compat.h"
#include "pg/catalog/owners.h"
#include "pg/catalog/restore.h"
#include "pg/defense/trigger_trust.h"
#include "pg/defense/triggers.h"

static post_parse_analyze_hook_type previous_hook = NULL;

/* Return the foreign key that an ALTER TABLE adds as its only command, as in a dump, or NULL. */
static Constraint *
keys_added_by(const AlterTableStmt *statement)
{
	AlterTableCmd *command = list_length(statement->cmds) == 1 ? linitial(statement->cmds) : NULL;
	Constraint *key;

	if (command == NULL || command->subtype != AT_AddConstraint)
		return NULL;
	key = castNode(Constraint, command->def);
	return key->contype == CONSTR_FOREIGN ? key : NULL;
}

bool
qlog_keys_may_add(Oid referenced)
{
	return QLOG_MAY_SET_ROLE(GetUserId(), qlog_owner_of(RelationRelationId, referenced));
}

/*
 * Keep a foreign key from an untrusted role's table to one of our tables from failing a restore.
 *
 * This goes by names, so it decides no right: new_triggers.c judges each key that is really added.
 */
PlannedStmt *
qlog_keys_restore(PlannedStmt *planned)
{
	const AlterTableStmt *alter = castNode(AlterTableStmt, planned->utilityStmt);
	const Constraint *key = qlog_restore_is_running() ? keys_added_by(alter) : NULL;
	Oid			referenced;
	Oid			referencing;

	if (key == NULL)
		return planned;

	/* The key must refer to a table of qlog's extensions. */
	referenced = RangeVarGetRelid(key->pktable, NoLock, true);
	referencing = RangeVarGetRelid(alter->relation, NoLock, true);
	if (!OidIsValid(referenced) || !OidIsValid(referencing) || !qlog_triggers_guards(referenced))
		return planned;

	/* A role that may become the owner of our table is trusted, and its key is restored as usual. */
	if (QLOG_MAY_SET_ROLE(qlog_owner_of(RelationRelationId, referencing), qlog_owner_of(RelationRelationId, referenced)))
		return planned;

	/* Any role can pose as a restore, so a restore has no more rights than its role. */
	if (!qlog_keys_may_add(referenced))
	{
		ereport(WARNING,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("the foreign key from \"%s\" to \"%s\" is not restored", alter->relation->relname, key->pktable->relname),
				 errdetail("qlog cannot enforce a foreign key from an ordinary role's table."),
				 errhint("Do without the foreign key.")));
		return NULL;
	}

	/*
	 * The key was not enforced when our table changed (triggers.h), so the dump may have rows that
	 * violate it. It is not marked NOT VALID, which PostgreSQL 15 would refuse for a partitioned
	 * table.
	 */
	planned = copyObjectImpl(planned);
	keys_added_by(castNode(AlterTableStmt, planned->utilityStmt))->skip_validation = true;
	return planned;
}

/*
 * Could this be the query with which PostgreSQL's foreign key triggers look for a referenced row?
 * They run their queries with SECURITY_NOFORCE_RLS, and this one is a SELECT ... FOR KEY SHARE of
 * one table.
 */
static bool
keys_is_lookup(const Query *query)
{
	if (!InNoForceRLSOperation() || list_length(query->rowMarks) != 1)
		return false;
	return linitial_node(RowMarkClause, query->rowMarks)->strength == LCS_FORKEYSHARE;
}

/*
 * The post_parse_analyze_hook: refuse a foreign key's lookup in one of our tables if it would run
 * an untrusted role's cast. A later hook would be too late, because the planner already calls an
 * immutable cast.
 */
static void
keys_check_lookup(ParseState *parser, Query *query, QLOG_CONST_SINCE_19 JumbleState *jumble)
{
	Oid			referenced;

	if (previous_hook != NULL)
		previous_hook(parser, query, jumble);
	if (!keys_is_lookup(query))
		return;
	referenced = linitial_node(RangeTblEntry, query->rtable)->relid;
	if (qlog_triggers_guards(referenced) && !qlog_condition_is_trusted(query->jointree->quals, GetUserId()))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("a foreign key that refers to \"%s\" cannot have a column of this type", get_rel_name(referenced)),
				 errdetail("The cast of another role's type would run with the rights of role \"%s\".", GetUserNameFromId(GetUserId(), false)),
				 errhint("Drop the foreign key.")));
}

/* Install the hook that checks the lookups of foreign keys in our tables. */
void
qlog_keys_init(void)
{
	previous_hook = post_parse_analyze_hook;
	post_parse_analyze_hook = keys_check_lookup;
}
