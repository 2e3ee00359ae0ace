/*
 * table_page.c
 *		Planning and counting the page of a scan (table_page.h).
 */
#include "pg/table/table_page.h"

#include "access/stratnum.h"
#include "catalog/pg_type.h"
#include "commands/explain.h"
#include "executor/executor.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/clauses.h"
#include "optimizer/optimizer.h"
#include "optimizer/paths.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/typcache.h"

#include "pg/base/compat.h"
#include "pg/base/times.h"

/* The integers that describe a page. Its expressions are the last of fdw_exprs: LIMIT, OFFSET and the bounds. */
enum
{
	PAGE_COLUMN,
	PAGE_ORDER,
	PAGE_DESCENDING,
	PAGE_NULLS_FIRST,
	PAGE_TIES,
	PAGE_BOUNDS					/* from here on, the B-tree strategy of each bound */
};

/* ---- planning ---- */

/* Could the expression give another result the second time? */
static bool
page_may_vary(Node *expression)
{
	return contain_volatile_functions(expression) || contain_subplans(expression);
}

/* Does each row that meets the conditions of the scan reach the Limit, and does it do so only once? */
static bool
page_fits_query(const PlannerInfo *root, const RelOptInfo *rel, List *clauses)
{
	const Query *query = root->parse;

	return query->limitCount != NULL && rel->reloptkind == RELOPT_BASEREL && bms_membership(root->all_baserels) == BMS_SINGLETON &&
		root->rowMarks == NIL && !query->hasAggs && query->groupClause == NIL && query->groupingSets == NIL && !root->hasHavingQual &&
		query->distinctClause == NIL && !query->hasWindowFuncs && !query->hasTargetSRFs &&
		!page_may_vary((Node *) clauses) && !page_may_vary(query->limitCount) && !page_may_vary(query->limitOffset);
}

/* Return the first key of ORDER BY that no condition makes constant, or NULL. */
static SortGroupClause *
page_first_key(PlannerInfo *root)
{
	ListCell   *cell;

	foreach(cell, root->parse->sortClause)
	{
		if (make_pathkeys_for_sortclauses(root, list_make1(lfirst(cell)), root->processed_tlist) != NIL)
			return lfirst(cell);
	}
	return NULL;
}

/*
 * Return the strategy of a clause that compares the column with a fixed value, or InvalidStrategy. A comparison of
 * rows bounds its first column.
 */
static int
page_find_bound(const Var *column, Oid family, Node *clause, Node **value)
{
	Node	   *left;
	Oid			op;
	int			strategy;

	if (is_opclause(clause) && list_length(((OpExpr *) clause)->args) == 2)
	{
		op = ((OpExpr *) clause)->opno;
		left = get_leftop(clause);
		*value = get_rightop(clause);
	}
	else if (IsA(clause, RowCompareExpr))
	{
		op = linitial_oid(((RowCompareExpr *) clause)->opnos);
		left = linitial(((RowCompareExpr *) clause)->largs);
		*value = linitial(((RowCompareExpr *) clause)->rargs);
	}
	else
		return InvalidStrategy;
	strategy = get_op_opfamily_strategy(op, family);
	if (strategy != InvalidStrategy && equal(*value, column))
	{
		*value = left;
		strategy = BTMaxStrategyNumber + 1 - strategy;
	}
	else if (!equal(left, column))
		return InvalidStrategy;

	/* The family of a time also compares it with dates, which depend on the time zone. */
	if (contain_var_clause(*value) || (column->vartype != INT8OID && getBaseType(exprType(*value)) != column->vartype))
		return InvalidStrategy;

	/* Later columns of the rows may decide, so there an equal value is within the bound. */
	if (IsA(clause, RowCompareExpr) && strategy != InvalidStrategy)
		return strategy < BTEqualStrategyNumber ? BTLessEqualStrategyNumber : BTGreaterEqualStrategyNumber;
	return strategy;
}

/* Append the strategies of the bounds on a column to the page, and their values to *values. */
static List *
page_add_bounds(List *page, const Var *column, List *clauses, List **values)
{
	Oid			family = lookup_type_cache(column->vartype, TYPECACHE_BTREE_OPFAMILY)->btree_opf;
	ListCell   *cell;

	foreach(cell, clauses)
	{
		Node	   *value;
		int			strategy = page_find_bound(column, family, lfirst(cell), &value);

		if (strategy == InvalidStrategy || page_may_vary(value))
			continue;
		page = lappend_int(page, strategy);
		*values = lappend(*values, copyObjectImpl(value));
	}
	return page;
}

/* Describe a page without a limit if the clauses bound the place. It counts no rows, so it fits any statement. */
static List *
page_plan_range(const RelOptInfo *rel, const int *orders, List *clauses, List **values)
{
	for (AttrNumber number = 1; number <= rel->max_attr; number++)
	{
		List	   *page;
		List	   *own;

		if (orders[number - 1] != QLOG_BY_PLACE)
			continue;
		own = list_make2(makeNullConst(INT8OID, -1, InvalidOid), makeNullConst(INT8OID, -1, InvalidOid));
		page = page_add_bounds(list_make5_int(number, QLOG_BY_PLACE, false, false, true),
							   makeVar((int) rel->relid, number, BYTEAOID, -1, InvalidOid, 0), clauses, &own);
		if (list_length(page) == PAGE_BOUNDS)
			break;
		*values = list_concat(*values, own);
		return page;
	}
	return NIL;
}

List *
qlog_table_page_plan(PlannerInfo *root, const RelOptInfo *rel, const int *orders, List *clauses, List **values)
{
	const Query *query = root->parse;
	SortGroupClause *key = page_fits_query(root, rel, clauses) ? page_first_key(root) : NULL;
	const Var  *column = key == NULL ? NULL : (const Var *) get_sortgroupclause_expr(key, root->processed_tlist);
	const TypeCacheEntry *type;
	List	   *page;

	if (column == NULL || !IsA(column, Var) || (Index) column->varno != rel->relid || column->varattno < 1 || orders[column->varattno - 1] < 0)
		return page_plan_range(rel, orders, clauses, values);
	type = lookup_type_cache(column->vartype, TYPECACHE_LT_OPR | TYPECACHE_GT_OPR);
	if (key->sortop != type->lt_opr && key->sortop != type->gt_opr)
		return NIL;
	page = list_make4_int(column->varattno, orders[column->varattno - 1], key->sortop == type->gt_opr, key->nulls_first);

	/* The key of a place lacks the group, so rows with the same key are not equal. */
	page = lappend_int(page, list_length(root->sort_pathkeys) > 1 || query->limitOption == LIMIT_OPTION_WITH_TIES ||
					   orders[column->varattno - 1] == QLOG_BY_PLACE);
	*values = lappend(*values, copyObjectImpl(query->limitCount));
	*values = lappend(*values, query->limitOffset != NULL ? copyObjectImpl(query->limitOffset) : (Node *) makeNullConst(INT8OID, -1, InvalidOid));
	return page_add_bounds(page, column, clauses, values);
}

/* ---- running ---- */

static QlogKey
page_key_of_datum(Oid type, Datum value)
{
	const bytea *bytes;

	switch (type)
	{
		case INT2OID:
			return qlog_key_of_value(DatumGetInt16(value));
		case INT4OID:
			return qlog_key_of_value(DatumGetInt32(value));
		case INT8OID:
			return qlog_key_of_value(DatumGetInt64(value));
		case TIMESTAMPTZOID:
			return qlog_key_of_value(qlog_unix_us(DatumGetTimestampTz(value)));
		case UUIDOID:
			return qlog_key_of_bytes((const uint8 *) DatumGetPointer(value), QC_ID_SIZE);
		default:
			bytes = DatumGetByteaPP(value);
			return qlog_key_of_bytes((const uint8 *) VARDATA_ANY(bytes), VARSIZE_ANY_EXHDR(bytes));
	}
}

/* Return the index of the first bound among all expressions. LIMIT and OFFSET precede it. */
static int
page_first_bound(const List *plan, const List *values)
{
	return list_length(values) - (list_length(plan) - PAGE_BOUNDS);
}

/* Return the value of LIMIT or OFFSET. */
static int64
page_evaluate_count(ForeignScanState *node, ExprState *expression, int64 if_null)
{
	bool		null;
	Datum		value = ExecEvalExpr(expression, node->ss.ps.ps_ExprContext, &null);

	return null ? if_null : DatumGetInt64(value);
}

/* Return the last key within a bound. All messages of one commit have the same time, so it pays to leave them out. */
static QlogKey
page_key_within(const QlogPage *page, QlogKey key, int strategy)
{
	/* The highest key stands for several times. */
	if (page->order < QLOG_BY_TIME || key.low == 0 || key.low == PG_UINT64_MAX)
		return key;
	if (strategy == BTLessStrategyNumber)
		key.low--;
	else if (strategy == BTGreaterStrategyNumber)
		key.low++;
	return key;
}

/* A bound may include its value. The conditions of the scan have the last word. */
QlogPage *
qlog_table_page_begin(ForeignScanState *node, const List *plan, const List *values)
{
	int			bounds = page_first_bound(plan, values);
	int64		limit = plan == NIL ? 0 : page_evaluate_count(node, list_nth(values, bounds - 2), 0);
	int64		offset = plan == NIL ? 0 : page_evaluate_count(node, list_nth(values, bounds - 1), 0);
	bool		counts = limit > 0 && offset >= 0 && limit <= QLOG_PAGE_MAX - offset;
	QlogPage   *page;

	/* Without a limit, only bounds on the place shorten the walk. */
	if (!counts && (list_length(plan) <= PAGE_BOUNDS || list_nth_int(plan, PAGE_ORDER) != QLOG_BY_PLACE))
		return NULL;
	page = qlog_page_make(list_nth_int(plan, PAGE_ORDER), list_nth_int(plan, PAGE_DESCENDING), list_nth_int(plan, PAGE_NULLS_FIRST),
						  list_nth_int(plan, PAGE_TIES), counts ? (uint32) (limit + offset) : 0);
	for (int i = PAGE_BOUNDS; i < list_length(plan); i++)
	{
		ExprState  *expression = list_nth(values, bounds++);
		bool		null;
		Datum		value = ExecEvalExpr(expression, node->ss.ps.ps_ExprContext, &null);
		QlogKey		key = null ? qlog_key_of_value(0) : page_key_of_datum(getBaseType(exprType((Node *) expression->expr)), value);

		if (!null)
			key = page_key_within(page, key, list_nth_int(plan, i));

		/* No row meets a comparison with NULL, so the range becomes empty. */
		if (null || list_nth_int(plan, i) >= BTEqualStrategyNumber)
			qlog_page_from(page, null ? qlog_key_of_value(1) : key);
		if (null || list_nth_int(plan, i) <= BTEqualStrategyNumber)
			qlog_page_to(page, key);
	}
	return page;
}

/* PostgreSQL checks the conditions once more, but only for the few rows that pass. */
bool
qlog_table_page_keeps(ForeignScanState *node, QlogBacklog *backlog)
{
	ExprContext *context = node->ss.ps.ps_ExprContext;

	context->ecxt_scantuple = node->ss.ss_ScanTupleSlot;
	context->ecxt_scantuple->tts_tableOid = RelationGetRelid(node->ss.ss_currentRelation);
	if (ExecQual(node->ss.ps.qual, context))
	{
		qlog_backlog_keep(backlog);
		return true;
	}
	InstrCountFiltered1(node, 1);
	ExecClearTuple(node->ss.ss_ScanTupleSlot);
	ResetExprContext(context);
	return false;
}

void
qlog_table_page_explain(ForeignScanState *node, const List *plan, ExplainState *explain)
{
	const List *values = ((ForeignScan *) node->ss.ps.plan)->fdw_exprs;
	const Const *limit;
	Form_pg_attribute column;

	if (plan == NIL)
		return;
	limit = list_nth(values, page_first_bound(plan, values) - 2);
	column = TupleDescAttr(RelationGetDescr(node->ss.ss_currentRelation), list_nth_int(plan, PAGE_COLUMN) - 1);
	ExplainPropertyText(IsA(limit, Const) && limit->constisnull ? "Range Of" : "Page By",
						psprintf("%s%s", NameStr(column->attname), list_nth_int(plan, PAGE_DESCENDING) ? " DESC" : ""), explain);
}
