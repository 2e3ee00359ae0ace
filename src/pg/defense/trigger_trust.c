/*
 * trigger_trust.c
 *		Judging a trigger by its function, its condition and its foreign key (trigger_trust.h).
 *
 * Here `owner` is the owner of the table, and a role is trusted if it may become that owner.
 */
#include "pg/defense/trigger_trust.h"

#include "access/htup_details.h"
#include "access/transam.h"
#include "catalog/pg_class.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "commands/trigger.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "utils/acl.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/regproc.h"
#include "utils/syscache.h"

#include "pg/base/compat.h"
#include "pg/catalog/owners.h"

bool
qlog_trigger_is_enabled(const Trigger *trigger)
{
	if (trigger->tgenabled == TRIGGER_FIRES_ALWAYS)
		return true;
	if (SessionReplicationRole == SESSION_REPLICATION_ROLE_REPLICA)
		return trigger->tgenabled == TRIGGER_FIRES_ON_REPLICA;
	return trigger->tgenabled == TRIGGER_FIRES_ON_ORIGIN;
}

/* ---- our tables ---- */

/*
 * May a condition call this function without running an untrusted role's code, whoever has chosen
 * the arguments? It is not enough that the function is built in: query_to_xml runs any query, and
 * the stable array_in runs the check of any domain.
 */
static bool
trust_is_harmless_call(Oid function, Oid owner)
{
	char		volatility = func_volatile(function);

	/* The function must belong to a trusted role. */
	if (!QLOG_MAY_SET_ROLE(qlog_owner_of(ProcedureRelationId, function), owner))
		return false;

	/* Allow only current_setting(), stable functions without arguments, and immutable functions. */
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

/*
 * Expression tree walker: return true if the expression could run the code of an untrusted role,
 * through a function, an operator or a type. `context` points to the OID of the table's owner.
 */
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

	/*
	 * The node's type must belong to a trusted role too, because the owner of a domain can put any
	 * code into its check. A List has no type.
	 */
	if (!IsA(node, List) && !QLOG_MAY_SET_ROLE(qlog_owner_of(TypeRelationId, exprType(node)), owner))
		return true;
	return expression_tree_walker(node, QLOG_WALKER(trust_finds_foreign_code), context);
}

/* Is it safe to evaluate this condition, in that it runs no code of an untrusted role? */
bool
qlog_condition_is_trusted(Node *condition, Oid owner)
{
	return !trust_finds_foreign_code(condition, &owner);
}

/* Is this one of the internal triggers that a foreign key puts on the referenced table? */
bool
qlog_trigger_serves_foreign_key(const Trigger *trigger)
{
	return trigger->tgisinternal && RI_FKey_trigger_type(trigger->tgfoid) == RI_TRIGGER_PK;
}

/*
 * Return a sentence for errdetail that says how the trigger would run an untrusted role's code, or
 * NULL if the trigger is safe to fire.
 */
const char *
qlog_trigger_why_untrusted(const Trigger *trigger, Oid owner)
{
	Oid			author;

	/*
	 * The trigger of a foreign key is judged by the owner of the referencing table. Even without a
	 * cascade it queries that table, which runs the table's policies and index expressions.
	 */
	if (qlog_trigger_serves_foreign_key(trigger))
	{
		author = qlog_owner_of(RelationRelationId, trigger->tgconstrrelid);
		if (QLOG_MAY_SET_ROLE(author, owner))
			return NULL;
		return psprintf("Table \"%s\" belongs to role \"%s\", whose code must not run with the rights of other roles.",
						get_rel_name(trigger->tgconstrrelid), GetUserNameFromId(author, false));
	}

	/* Any other trigger is judged by the owner of its function, and by its WHEN condition. */
	author = qlog_owner_of(ProcedureRelationId, trigger->tgfoid);
	if (!QLOG_MAY_SET_ROLE(author, owner))
		return psprintf("Function %s belongs to role \"%s\", whose code must not run with the rights of other roles.",
						format_procedure(trigger->tgfoid), GetUserNameFromId(author, false));
	if (trigger->tgqual != NULL && !qlog_condition_is_trusted(stringToNode(trigger->tgqual), owner))
		return "Its WHEN condition could run the code of another role. Only conditions with the immutable functions of superusers are safe.";
	return NULL;
}

/* ---- the application's tables ---- */

/* Does the object belong to a role that may not become `role`? */
static bool
trust_is_foreign(Oid class, Oid object, Oid role)
{
	return !QLOG_MAY_SET_ROLE(qlog_owner_of(class, object), role);
}

/*
 * Does this built-in function run code that its arguments choose? That is so if it runs a query or
 * reads a view, and if it reads a value of any type, which runs the checks of a domain.
 */
static bool
trust_runs_arguments(const FormData_pg_proc *function)
{
	static const char *const names[] = {"ts_stat", "ts_rewrite", "array_in", "domain_in", "record_in", "range_in",
	"multirange_in", "pg_input_is_valid", "pg_input_error_info"};
	const char *name = NameStr(function->proname);

	for (size_t i = 0; i < lengthof(names); i++)
	{
		if (strcmp(name, names[i]) == 0)
			return true;
	}
	return strstr(name, "_to_xml") != NULL;
}

/* Would a call of this function run another role's code as the role to which `context` points? */
static bool
trust_is_dangerous_call(Oid function, void *context)
{
	HeapTuple	row = SearchSysCache1(PROCOID, ObjectIdGetDatum(function));
	Form_pg_proc form;
	bool		is_dangerous;

	if (!HeapTupleIsValid(row))
		elog(ERROR, "cache lookup failed for function %u", function);
	form = (Form_pg_proc) GETSTRUCT(row);
	is_dangerous = form->pronamespace == PG_CATALOG_NAMESPACE && trust_runs_arguments(form);

	/* A SECURITY DEFINER function runs as its owner, whoever calls it. */
	is_dangerous |= !form->prosecdef && trust_is_foreign(ProcedureRelationId, function, *(Oid *) context);
	ReleaseSysCache(row);
	return is_dangerous;
}

/* Expression tree walker: would the expression run another role's code as the role to which `context` points? */
static bool
trust_finds_danger(Node *node, void *context)
{
	if (node == NULL)
		return false;

	/*
	 * A cast through text calls the input function of its result type, which is judged by that
	 * type below.
	 */
	if (!IsA(node, CoerceViaIO) && check_functions_in_node(node, trust_is_dangerous_call, context))
		return true;

	/* Making a value of another role's type may run the check of a domain. An enum has none. */
	if (IsA(node, CoerceToDomain) || IsA(node, CoerceViaIO) || IsA(node, FuncExpr))
	{
		if (!type_is_enum(exprType(node)) && trust_is_foreign(TypeRelationId, exprType(node), *(Oid *) context))
			return true;
	}
	return expression_tree_walker(node, QLOG_WALKER(trust_finds_danger), context);
}

const char *
qlog_trigger_why_dangerous(const Trigger *trigger, Oid condition_role, Oid function_role)
{
	if (superuser_arg(function_role) && trust_is_dangerous_call(trigger->tgfoid, &function_role))
		return psprintf("Function %s belongs to role \"%s\".", format_procedure(trigger->tgfoid),
						GetUserNameFromId(qlog_owner_of(ProcedureRelationId, trigger->tgfoid), false));
	if (trigger->tgqual != NULL && superuser_arg(condition_role) && trust_finds_danger(stringToNode(trigger->tgqual), &condition_role))
		return "Its WHEN condition calls a function or makes a value of such a role, or runs a query.";
	return NULL;
}
