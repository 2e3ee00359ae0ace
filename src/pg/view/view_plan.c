/*
 * view_plan.c
 *		Offering the planner a scan that reads only the named queues or leases (view_plan.h).
 */
#include "postgres.h"

#include "pg/view/view_plan.h"

#include "access/stratnum.h"
#include "access/sysattr.h"
#include "access/transam.h"
#include "catalog/pg_opfamily.h"
#include "catalog/pg_type.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/clauses.h"
#include "optimizer/optimizer.h"
#include "optimizer/pathnode.h"
#include "optimizer/paths.h"
#include "optimizer/plancat.h"
#include "optimizer/restrictinfo.h"
#include "parser/parse_coerce.h"
#include "utils/lsyscache.h"

#include "pg/base/view_node.h"
#include "pg/view/view_scan.h"

/* A look-up that may find many rows is taken to find this share of the whole view, and to cost as much. */
#define MANY_ROWS_SHARE 0.1

/* A column by which the function of a view can look its rows up. */
typedef struct ViewKey
{
	const char *symbol;
	AttrNumber	column;
	bool		has_many_rows;	/* for one value */
} ViewKey;

/* The keys of one view stand together, the better one first. */
static const ViewKey keys[] = {
	{"qlog_leases", 1, false},
	{"qlog_leases", 2, true},
	{"qlog_queues", 1, false},
	{"qlog_stat_queues", 1, false},
	{"qlog_stat_removals", 1, false},
	{"qlog_stat_consumer_groups", 1, false},
	{"qlog_stat_backlog", 1, false},
	{"qlog_stat_partitions", 1, true},
	{"qlog_blocked_partitions", 1, true},
	{"qlog_stat_history", 3, true},
	{"qlog_stat_latency", 2, true},
	{"qlog_limits", 2, false},
	{"qlog_health", 3, true},
	{"qlog_handlers", 1, true},
	{"qlog_runner_ticks", 1, true},
	{"qlog_files_view", 1, true},
	{"qlog_disk_usage_view", 3, true}
};

static set_rel_pathlist_hook_type previous_hook;

static bool
plan_is_column(const Node *node, const RelOptInfo *rel, const ViewKey *key)
{
	const Var  *column = (const Var *) node;

	return IsA(node, Var) && (Index) column->varno == rel->relid && column->varlevelsup == 0 && column->varattno == key->column;
}

/* Are two values equal under this operator only if their bytes are? */
static bool
plan_is_exact_equality(Oid operator, Oid type, Oid collation)
{
	if (type == INT8OID)
		return get_op_opfamily_strategy(operator, INTEGER_BTREE_FAM_OID) == BTEqualStrategyNumber;
	return type == TEXTOID && get_op_opfamily_strategy(operator, TEXT_BTREE_FAM_OID) == BTEqualStrategyNumber &&
		OidIsValid(collation) && get_collation_isdeterministic(collation);
}

/* Return the value, or the array of values, as an array of this type. */
static Node *
plan_as_array(Node *value, bool is_array, Oid type)
{
	Oid			array_type = get_array_type(type);
	ArrayExpr  *array;

	if (!is_array)
	{
		array = makeNode(ArrayExpr);
		array->element_typeid = exprType(value);
		array->array_typeid = get_array_type(array->element_typeid);
		array->elements = list_make1(value);
		array->location = -1;
		value = (Node *) array;
	}
	return coerce_to_target_type(NULL, value, exprType(value), array_type, -1, COERCION_IMPLICIT, COERCE_IMPLICIT_CAST, -1);
}

/* If the condition compares the key with values that stay the same during a scan, return these as an array. */
static Node *
plan_values_in(PlannerInfo *root, const RelOptInfo *rel, const ViewKey *key, Node *clause)
{
	bool		is_any = IsA(clause, ScalarArrayOpExpr) && ((ScalarArrayOpExpr *) clause)->useOr;
	List	   *args;
	Oid			operator;

	if (!is_any && !IsA(clause, OpExpr))
		return NULL;
	args = is_any ? ((ScalarArrayOpExpr *) clause)->args : ((OpExpr *) clause)->args;
	operator = is_any ? ((ScalarArrayOpExpr *) clause)->opno : ((OpExpr *) clause)->opno;
	for (int side = 0; side < (is_any ? 1 : 2) && list_length(args) == 2; side++)
	{
		Node	   *column = list_nth(args, side);
		Node	   *value = list_nth(args, 1 - side);

		if (plan_is_column(column, rel, key) && plan_is_exact_equality(operator, exprType(column), exprInputCollation(clause)) &&
			!bms_is_member((int) rel->relid, pull_varnos(root, value)) && !contain_volatile_functions(value) && !contain_subplans(value))
			return plan_as_array(copyObjectImpl(value), is_any, exprType(column));
	}
	return NULL;
}

/* The same for the first such condition in a list of RestrictInfos. */
static Node *
plan_values(PlannerInfo *root, const RelOptInfo *rel, const ViewKey *key, const List *conditions)
{
	Node	   *values = NULL;

	for (int i = 0; i < list_length(conditions) && values == NULL; i++)
		values = plan_values_in(root, rel, key, (Node *) list_nth_node(RestrictInfo, conditions, i)->clause);
	return values;
}

static Plan *
plan_make_lookup(PlannerInfo *root, RelOptInfo *rel, CustomPath *path, List *columns, List *conditions, List *children)
{
	const ViewKey *key = &keys[linitial_int(path->custom_private)];
	CustomScan *scan = makeNode(CustomScan);

	(void) children;
	scan->scan.plan.targetlist = columns;
	scan->scan.plan.qual = extract_actual_clauses(conditions, false);
	scan->flags = path->flags;
	scan->custom_exprs = list_make2(linitial_node(RangeTblFunction, root->simple_rte_array[rel->relid]->functions)->funcexpr,
									plan_values(root, rel, key, conditions));
	scan->custom_private = list_make1_int(key->column);
	scan->custom_scan_tlist = build_physical_tlist(root, rel);
	scan->methods = &qlog_view_scan_methods;
	return &scan->scan.plan;
}

static const CustomPathMethods path_methods = {.CustomName = QLOG_VIEW_SCAN_NAME, .PlanCustomPath = plan_make_lookup};

static void
plan_add_lookup(RelOptInfo *rel, const ViewKey *key, ParamPathInfo *join)
{
	CustomPath *path = makeNode(CustomPath);

	path->path.pathtype = T_CustomScan;
	path->path.parent = rel;
	path->path.pathtarget = rel->reltarget;
	path->path.param_info = join;
	path->path.rows = join == NULL ? rel->rows : join->ppi_rows;

	path->path.total_cost = key->has_many_rows ? MANY_ROWS_SHARE * rel->tuples * cpu_tuple_cost : cpu_operator_cost;
	path->flags = CUSTOMPATH_SUPPORT_PROJECTION;
	path->custom_private = list_make1_int((int) (key - keys));
	path->methods = &path_methods;
	add_path(rel, &path->path);
}

static bool
plan_member_is_key(PlannerInfo *root, RelOptInfo *rel, EquivalenceClass *class, EquivalenceMember *member, void *key)
{
	(void) root;
	(void) class;
	return plan_is_column((Node *) member->em_expr, rel, key);
}

/* Does a join compare any other column than the key? */
static bool
plan_joins_other_column(PlannerInfo *root, const RelOptInfo *rel, const ViewKey *key)
{
	Bitmapset  *columns = NULL;

	pull_varattnos((Node *) extract_actual_clauses(rel->joininfo, false), rel->relid, &columns);
	for (int i = -1; (i = bms_next_member(rel->eclass_indexes, i)) >= 0;)
	{
		const EquivalenceClass *class = list_nth(root->eq_classes, i);

		for (int k = 0; !class->ec_has_const && bms_num_members(class->ec_relids) > 1 && k < list_length(class->ec_members); k++)
			pull_varattnos((Node *) list_nth_node(EquivalenceMember, class->ec_members, k)->em_expr, rel->relid, &columns);
	}
	return !bms_is_empty(bms_del_member(columns, key->column - FirstLowInvalidHeapAttributeNumber));
}

/* Offer a look-up for each join on the key. */
static void
plan_add_joins(PlannerInfo *root, RelOptInfo *rel, const ViewKey *key)
{
	List	   *joins = list_copy(rel->joininfo);
	ListCell   *cell;

	if (rel->has_eclass_joins)
		joins = list_concat(joins, generate_implied_equalities_for_column(root, rel, plan_member_is_key, unconstify(ViewKey *, key), rel->lateral_referencers));
	foreach(cell, joins)
	{
		RestrictInfo *info = lfirst(cell);
		Relids		outer = bms_del_member(bms_copy(info->clause_relids), (int) rel->relid);
		ParamPathInfo *join;

		if (bms_is_empty(outer) || !join_clause_is_movable_to(info, rel) || plan_values_in(root, rel, key, (Node *) info->clause) == NULL)
			continue;

		/* The planner chooses the conditions of such a scan itself. */
		join = get_baserel_parampathinfo(root, rel, outer);
		if (plan_values(root, rel, key, join->ppi_clauses) != NULL)
			plan_add_lookup(rel, key, join);
	}
}

/* Is the function's row needed as one value? That is so where the statement may have to check a changed row again. */
static bool
plan_needs_whole_row(const RelOptInfo *rel)
{
	Bitmapset  *columns = NULL;

	pull_varattnos((Node *) rel->reltarget->exprs, rel->relid, &columns);
	pull_varattnos((Node *) extract_actual_clauses(rel->baserestrictinfo, false), rel->relid, &columns);
	return bms_is_member(InvalidAttrNumber - FirstLowInvalidHeapAttributeNumber, columns);
}

/* If the entry is one call of a function of this library, with constant arguments, return its symbol. */
static const char *
plan_symbol(const RangeTblEntry *entry)
{
	const FuncExpr *call = (FuncExpr *) linitial_node(RangeTblFunction, entry->functions)->funcexpr;
	char	   *module;
	char	   *symbol;

	if (list_length(entry->functions) != 1 || entry->funcordinality || !IsA(call, FuncExpr) || call->funcid < FirstNormalObjectId)
		return NULL;
	for (int i = 0; i < list_length(call->args); i++)
	{
		if (!IsA(list_nth(call->args, i), Const))
			return NULL;
	}
	fmgr_symbol(call->funcid, &module, &symbol);
	return module != NULL && strcmp(module, "$libdir/qlog") == 0 ? symbol : NULL;
}

static void
plan_add_paths(PlannerInfo *root, RelOptInfo *rel, Index index, RangeTblEntry *entry)
{
	const char *symbol;

	if (previous_hook != NULL)
		previous_hook(root, rel, index, entry);
	if (entry->rtekind != RTE_FUNCTION || (rel->baserestrictinfo == NIL && rel->joininfo == NIL && !rel->has_eclass_joins))
		return;
	symbol = plan_symbol(entry);
	if (symbol == NULL || IS_DUMMY_REL(rel) || !bms_is_empty(rel->lateral_relids) || plan_needs_whole_row(rel))
		return;
	for (const ViewKey *key = keys; key < keys + lengthof(keys); key++)
	{
		if (strcmp(key->symbol, symbol) != 0)
			continue;
		if (plan_values(root, rel, key, rel->baserestrictinfo) != NULL)
		{
			/*
			 * Nobody knows how many rows a queue has in such a view. A low guess would let a loop
			 * replace a hash join that compares the keys.
			 */
			if (key->has_many_rows)
				rel->rows = Max(rel->rows, clamp_row_est(MANY_ROWS_SHARE * rel->tuples));
			plan_add_lookup(rel, key, NULL);
			return;
		}

		/* A loop would read all rows of a queue again for each of its keys. */
		if (!key->has_many_rows || !plan_joins_other_column(root, rel, key))
			plan_add_joins(root, rel, key);
	}
}

void
qlog_view_plan_init(void)
{
	RegisterCustomScanMethods(&qlog_view_scan_methods);
	previous_hook = set_rel_pathlist_hook;
	set_rel_pathlist_hook = plan_add_paths;
}
