/*
 * table_sieve.c
 *		Matching the conditions of a query against the forms that a sieve can serve (table_sieve.h).
 */
#include "pg/table/table_sieve.h"

#include "access/stratnum.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_opfamily.h"
#include "catalog/pg_type.h"
#include "nodes/nodeFuncs.h"
#include "parser/parse_coerce.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"

/* The column of payloads. */
typedef struct Column
{
	Index		table;
	AttrNumber	number;
} Column;

/* Return the function of an operator, or InvalidOid if the node is none. */
static Oid
sieve_function_of(const Node *node)
{
	return IsA(node, OpExpr) ? get_opcode(((const OpExpr *) node)->opno) : InvalidOid;
}

/* Is this the payload, or a JSON value within it? The text of ->> is none, because it has lost its escapes. */
static bool
sieve_is_part(Column payload, const Node *node)
{
	if (IsA(node, CoerceViaIO))
	{
		const CoerceViaIO *cast = (const CoerceViaIO *) node;

		return (cast->resulttype == JSONOID || cast->resulttype == JSONBOID) && sieve_is_part(payload, (Node *) cast->arg);
	}
	if (IsA(node, Var))
	{
		const Var  *var = (const Var *) node;

		return (Index) var->varno == payload.table && var->varlevelsup == 0 && var->varattno == payload.number;
	}
	switch (sieve_function_of(node))
	{
		case F_JSON_OBJECT_FIELD:
		case F_JSONB_OBJECT_FIELD:
		case F_JSON_ARRAY_ELEMENT:
		case F_JSONB_ARRAY_ELEMENT:
		case F_JSON_EXTRACT_PATH:
		case F_JSONB_EXTRACT_PATH:
			return sieve_is_part(payload, get_leftop(node));
		default:
			return false;
	}
}

/* Return the last step of a path, or NULL if that could be the index of an array. */
static char *
sieve_last_step(Datum path)
{
	Datum	   *steps;
	bool	   *nulls;
	int			n;
	char	   *last;

	deconstruct_array(DatumGetArrayTypeP(path), TEXTOID, -1, false, TYPALIGN_INT, &steps, &nulls, &n);
	if (n == 0 || nulls[n - 1])
		return nullptr;
	last = TextDatumGetCString(steps[n - 1]);
	return last[0] > '9' ? last : nullptr;
}

/* Return the name of the payload's field whose text this is, or NULL. */
static char *
sieve_field_of(Column payload, const Node *node)
{
	Oid			function = sieve_function_of(node);
	bool		by_name = function == F_JSON_OBJECT_FIELD_TEXT || function == F_JSONB_OBJECT_FIELD_TEXT;
	const Const *step;

	if (!by_name && function != F_JSON_EXTRACT_PATH_TEXT && function != F_JSONB_EXTRACT_PATH_TEXT)
		return nullptr;
	step = (const Const *) get_rightop(node);
	if (!IsA(step, Const) || step->constisnull || !sieve_is_part(payload, get_leftop(node)))
		return nullptr;
	return by_name ? TextDatumGetCString(step->constvalue) : sieve_last_step(step->constvalue);
}

/* Describe the comparison of `left` with *value, which becomes text. */
static List *
sieve_describe_equality(Column payload, Oid op, Oid collation, const Node *left, bool is_array, Expr **value)
{
	bool		integers = IsA(left, CoerceViaIO) && get_op_opfamily_strategy(op, INTEGER_BTREE_FAM_OID) == BTEqualStrategyNumber;
	char	   *field;

	/* Under another collation, different bytes may be equal. */
	if (!integers && !(op == TextEqualOperator && OidIsValid(collation) && get_collation_isdeterministic(collation)))
		return NIL;
	field = sieve_field_of(payload, integers ? (Node *) ((const CoerceViaIO *) left)->arg : left);
	if (field == nullptr)
		return NIL;
	if (integers)
		*value = (Expr *) coerce_to_target_type(nullptr, copyObjectImpl(*value), exprType((Node *) *value), is_array ? TEXTARRAYOID : TEXTOID, -1,
												COERCION_EXPLICIT, COERCE_EXPLICIT_CAST, -1);
	return list_make3(makeString(field), makeBoolean(is_array), makeBoolean(integers));
}

List *
qlog_table_sieve_describe(Index table, AttrNumber payload, Expr *clause, Expr **value)
{
	Column		column = {table, payload};
	const OpExpr *op = (const OpExpr *) clause;

	if (IsA(clause, ScalarArrayOpExpr))
	{
		const ScalarArrayOpExpr *any = (const ScalarArrayOpExpr *) clause;

		*value = lsecond(any->args);
		return any->useOr ? sieve_describe_equality(column, any->opno, any->inputcollid, linitial(any->args), true, value) : NIL;
	}
	if (!IsA(clause, OpExpr) || list_length(op->args) != 2)
		return NIL;
	if (get_opcode(op->opno) == F_JSONB_CONTAINS)
	{
		*value = lsecond(op->args);
		return sieve_is_part(column, linitial(op->args)) ? list_make3(nullptr, makeBoolean(false), makeBoolean(false)) : NIL;
	}
	for (int side = 0; side < 2; side++)
	{
		List	   *described;

		*value = list_nth(op->args, 1 - side);
		if ((described = sieve_describe_equality(column, op->opno, op->inputcollid, list_nth(op->args, side), false, value)) != NIL)
			return described;
	}
	return NIL;
}
