/*
 * trigger_trust.c
 *		Judging a trigger by its function, its condition and its foreign key (trigger_trust.h).
 */
#include "pg/catalog/trigger_trust.h"

#include "access/htup_details.h"
#include "access/transam.h"
#include "catalog/pg_class.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "commands/trigger.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "utils/acl.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/regproc.h"

#include "pg/base/compat.h"
#include "pg/catalog/owners.h"

/*
 * Is a call harmless, whoever has chosen its arguments? It is not enough that the function is built in:
 * query_to_xml runs a query, and the stable array_in runs the check of any domain.
 */
static bool
trust_is_harmless_call(Oid function, Oid owner)
{
	char		volatility = func_volatile(function);

	if (!QLOG_MAY_SET_ROLE(qlog_owner_of(ProcedureRelationId, function), owner))
		return false;
	if (function == F_CURRENT_SETTING_TEXT || function == F_CURRENT_SETTING_TEXT_BOOL)
		return true;
	if (volatility == PROVOLATILE_STABLE)
		return get_func_nargs(function) == 0;
	return volatility == PROVOLATILE_IMMUTABLE;
}

/* Is the operator built in, or is a call of its function harmless? */
static bool
trust_is_harmless_operator(Oid operator, Oid owner)
{
	return operator < FirstNormalObjectId || trust_is_harmless_call(get_opcode(operator), owner);
}

/* Could this part of a condition run code that its author has chosen? `context` points to the owner. */
static bool
trust_finds_foreign_code(Node *node, void *context)
{
	Oid			owner = *(Oid *) context;
	bool		is_harmless = true;

	if (node == NULL)
		return false;
	if (IsA(node, FuncExpr))
		is_harmless = trust_is_harmless_call(((FuncExpr *) node)->funcid, owner);
	else if (IsA(node, OpExpr) || IsA(node, DistinctExpr) || IsA(node, NullIfExpr))
		is_harmless = trust_is_harmless_operator(((OpExpr *) node)->opno, owner);
	else if (IsA(node, ScalarArrayOpExpr))
		is_harmless = trust_is_harmless_operator(((ScalarArrayOpExpr *) node)->opno, owner);
	if (!is_harmless)
		return true;

	/* The owner of a type can put any code into the check of a domain. */
	if (!IsA(node, List) && !QLOG_MAY_SET_ROLE(qlog_owner_of(TypeRelationId, exprType(node)), owner))
		return true;
	return expression_tree_walker(node, trust_finds_foreign_code, context);
}

bool
qlog_condition_is_trusted(Node *condition, Oid owner)
{
	return !trust_finds_foreign_code(condition, &owner);
}

bool
qlog_trigger_serves_foreign_key(const Trigger *trigger)
{
	return trigger->tgisinternal && RI_FKey_trigger_type(trigger->tgfoid) == RI_TRIGGER_PK;
}

const char *
qlog_trigger_why_untrusted(const Trigger *trigger, Oid owner)
{
	Oid			author;

	/*
	 * Even a key without a cascade queries its table, which runs the policies and index
	 * expressions of that table.
	 */
	if (qlog_trigger_serves_foreign_key(trigger))
	{
		author = qlog_owner_of(RelationRelationId, trigger->tgconstrrelid);
		if (QLOG_MAY_SET_ROLE(author, owner))
			return NULL;
		return psprintf("Table \"%s\" belongs to role \"%s\", whose code must not run with the rights of other roles.",
						get_rel_name(trigger->tgconstrrelid), GetUserNameFromId(author, false));
	}

	author = qlog_owner_of(ProcedureRelationId, trigger->tgfoid);
	if (!QLOG_MAY_SET_ROLE(author, owner))
		return psprintf("Function %s belongs to role \"%s\", whose code must not run with the rights of other roles.",
						format_procedure(trigger->tgfoid), GetUserNameFromId(author, false));
	if (trigger->tgqual != NULL && !qlog_condition_is_trusted(stringToNode(trigger->tgqual), owner))
		return "Its WHEN condition could run the code of another role. Only conditions with the immutable functions of superusers are safe.";
	return NULL;
}
