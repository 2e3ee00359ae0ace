/*
 * foreign_keys.c
 *		Checking and restoring the foreign keys that refer to our tables (foreign_keys.h).
 */
#include "pg/catalog/foreign_keys.h"

#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "miscadmin.h"
#include "parser/analyze.h"
#include "utils/acl.h"
#include "utils/lsyscache.h"

#include "pg/base/compat.h"
#include "pg/catalog/owners.h"
#include "pg/catalog/restore.h"
#include "pg/catalog/trigger_trust.h"
#include "pg/catalog/triggers.h"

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

/*
 * Called before each utility statement. If a restore is adding a foreign key from an untrusted
 * role's table to one of our tables, return a copy of the statement that skips the check of the
 * existing rows. Otherwise return the statement itself.
 *
 * qlog does not enforce such a key when our table changes (triggers.h), so the dump may have rows
 * that violate it.
 */
Node *
qlog_keys_skip_validation(Node *statement)
{
	AlterTableStmt *alter = (AlterTableStmt *) statement;
	Constraint *key;
	Oid			referenced;
	Oid			referencing;

	if (!IsA(statement, AlterTableStmt) || !qlog_restore_is_running())
		return statement;
	key = keys_added_by(alter);
	if (key == NULL)
		return statement;

	/* The key must refer to a table of qlog's extensions. */
	referenced = RangeVarGetRelid(key->pktable, NoLock, true);
	referencing = RangeVarGetRelid(alter->relation, NoLock, true);
	if (!OidIsValid(referenced) || !OidIsValid(referencing) || !qlog_triggers_guards(referenced))
		return statement;

	/*
	 * A role that may become the owner of our table is trusted, and its key is validated as usual.
	 */
	if (QLOG_MAY_SET_ROLE(qlog_owner_of(RelationRelationId, referencing), qlog_owner_of(RelationRelationId, referenced)))
		return statement;

	/* The key is not marked NOT VALID, which PostgreSQL 15 would refuse for a partitioned table. */
	alter = copyObjectImpl(alter);
	keys_added_by(alter)->skip_validation = true;
	return (Node *) alter;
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
keys_check_lookup(ParseState *parser, Query *query, JumbleState *jumble)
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
