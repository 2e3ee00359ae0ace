/*
 * plan_reads.c
 *		Searching a plan for scans, and for functions that may scan (plan_reads.h).
 */
#include "pg/read/plan_reads.h"

#include "access/htup_details.h"
#include "access/table.h"
#include "access/transam.h"
#include "access/xact.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "parser/parsetree.h"
#include "utils/fmgroids.h"
#include "utils/rel.h"
#include "utils/syscache.h"

#include "pg/base/compat.h"
#include "pg/base/view_node.h"

/* What a search needs to know of the statement. */
typedef struct Search
{
	Oid			pop;
	List	   *range_table;
	bool		is_built_in;	/* it depends on no relation, and on no other function than the pop
								 * and built-in ones */
} Search;

/* These read a large object, or run a query, with the snapshot of the statement that calls them. */
static bool
reads_in_built_in(Oid function)
{
	switch (function)
	{
		case F_LO_OPEN:
		case F_LO_GET_OID:
		case F_LO_GET_OID_INT8_INT4:
		case F_LO_EXPORT:
		case F_QUERY_TO_XML:
		case F_QUERY_TO_XML_AND_XMLSCHEMA:
		case F_TABLE_TO_XML:
		case F_TABLE_TO_XML_AND_XMLSCHEMA:
		case F_SCHEMA_TO_XML:
		case F_SCHEMA_TO_XML_AND_XMLSCHEMA:
		case F_DATABASE_TO_XML:
		case F_DATABASE_TO_XML_AND_XMLSCHEMA:
		case F_TS_REWRITE_TSQUERY_TEXT:
		case F_TS_STAT_TEXT:
		case F_TS_STAT_TEXT_TEXT:
			return true;
		default:
			return false;
	}
}

/*
 * Under READ COMMITTED, a volatile function takes snapshots of its own. Under the other levels it does not, but
 * few of those in C read rows, and the ones that do are caught when their query starts (sight_errors.h).
 * An aggregate always claims to be immutable.
 */
static bool
reads_in_function(Oid function, void *context)
{
	HeapTuple	tuple;
	Form_pg_proc form;
	bool		reads;

	(void) context;
	if (function < FirstNormalObjectId)
		return reads_in_built_in(function);
	if ((tuple = SearchSysCache1(PROCOID, ObjectIdGetDatum(function))) == NULL)
		return false;
	form = (Form_pg_proc) GETSTRUCT(tuple);
	reads = form->provolatile == PROVOLATILE_STABLE || form->prokind == PROKIND_AGGREGATE ||
		(form->provolatile == PROVOLATILE_VOLATILE && form->prolang != ClanguageId && IsolationUsesXactSnapshot());
	ReleaseSysCache(tuple);
	return reads;
}

/* The context is the Search. */
static bool
reads_in_expression(Node *node, void *context)
{
	const Search *search = context;

	if (node == NULL || IsA(node, Var) || IsA(node, Const) || (IsA(node, FuncExpr) && ((FuncExpr *) node)->funcid == search->pop))
		return false;

	/*
	 * No built-in operator or cast reads rows, and finding their functions would cost lookups in
	 * the catalog.
	 */
	if ((IsA(node, FuncExpr) || !search->is_built_in) && check_functions_in_node(node, reads_in_function, NULL))
		return true;
	return expression_tree_walker(node, QLOG_WALKER(reads_in_expression), context);
}

/* Most columns of a pop's statement are plain ones, which need no walk. */
static bool
reads_in_columns(const List *columns, Search *search)
{
	ListCell   *cell;

	foreach(cell, columns)
	{
		Node	   *column = (Node *) lfirst_node(TargetEntry, cell)->expr;

		if (!IsA(column, Var) && reads_in_expression(column, search))
			return true;
	}
	return false;
}

static bool reads_in_plan(const Plan *plan, Search *search);

static bool
reads_in_plans(const List *plans, Search *search)
{
	ListCell   *cell;

	foreach(cell, plans)
	{
		if (reads_in_plan(lfirst(cell), search))
			return true;
	}
	return false;
}

/* Look at the triggers and checks of a table that the statement has locked. */
static bool
reads_in_target(Oid table, Search *search)
{
	Relation	relation = table_open(table, NoLock);
	const TupleConstr *constraints = RelationGetDescr(relation)->constr;
	bool		reads = false;

	for (int i = 0; relation->trigdesc != NULL && i < relation->trigdesc->numtriggers && !reads; i++)
		reads = reads_in_function(relation->trigdesc->triggers[i].tgfoid, NULL);
	for (int i = 0; constraints != NULL && i < constraints->num_check && !reads; i++)
		reads = reads_in_expression(stringToNode(constraints->check[i].ccbin), search);
	table_close(relation, NoLock);
	return reads;
}

/* Under READ COMMITTED, a write that scans nothing needs no old snapshot: foreign keys and volatile triggers take new ones. */
static bool
reads_in_write(const ModifyTable *write, Search *search)
{
	return IsolationUsesXactSnapshot() || reads_in_target(rt_fetch(write->nominalRelation, search->range_table)->relid, search) ||
		reads_in_expression((Node *) list_make4(write->returningLists, write->withCheckOptionLists, write->onConflictSet, write->onConflictWhere), search);
}

/* Look at what only this kind of node has. Any kind that is not named here counts as a scan. */
static bool
reads_in_own_fields(const Plan *plan, Search *search)
{
	switch (nodeTag(plan))
	{
		case T_FunctionScan:
			return reads_in_expression((Node *) ((const FunctionScan *) plan)->functions, search);
		case T_CustomScan:
			return !qlog_is_view_scan(plan) || reads_in_expression((Node *) ((const CustomScan *) plan)->custom_exprs, search);
		case T_TableFuncScan:
			return reads_in_expression((Node *) ((const TableFuncScan *) plan)->tablefunc, search);
		case T_ValuesScan:
			return reads_in_expression((Node *) ((const ValuesScan *) plan)->values_lists, search);
		case T_Result:
			return reads_in_expression(((const Result *) plan)->resconstantqual, search);
		case T_SubqueryScan:
			return reads_in_plan(((const SubqueryScan *) plan)->subplan, search);
		case T_Append:
			return reads_in_plans(((const Append *) plan)->appendplans, search);
		case T_MergeAppend:
			return reads_in_plans(((const MergeAppend *) plan)->mergeplans, search);
		case T_NestLoop:
			return reads_in_expression((Node *) ((const Join *) plan)->joinqual, search);
		case T_HashJoin:
			return reads_in_expression((Node *) list_make2(((const Join *) plan)->joinqual, ((const HashJoin *) plan)->hashclauses), search);
		case T_MergeJoin:
			return reads_in_expression((Node *) list_make2(((const Join *) plan)->joinqual, ((const MergeJoin *) plan)->mergeclauses), search);
		case T_ModifyTable:
			return reads_in_write((const ModifyTable *) plan, search);
		case T_Agg:
		case T_CteScan:
		case T_Group:
		case T_Hash:
		case T_IncrementalSort:
		case T_Limit:
		case T_Material:
		case T_Memoize:
		case T_ProjectSet:
		case T_RecursiveUnion:
		case T_SetOp:
		case T_Sort:
		case T_Unique:
		case T_WindowAgg:
		case T_WorkTableScan:
			return false;
		default:
			return true;
	}
}

static bool
reads_in_plan(const Plan *plan, Search *search)
{
	if (plan == NULL)
		return false;
	check_stack_depth();
	return reads_in_own_fields(plan, search) || reads_in_columns(plan->targetlist, search) || reads_in_expression((Node *) plan->qual, search) ||
		reads_in_plan(plan->lefttree, search) || reads_in_plan(plan->righttree, search);
}

bool
qlog_plan_reads_rows(const PlannedStmt *statement, Oid pop)
{
	bool		is_built_in = statement->relationOids == NIL && list_length(statement->invalItems) <= (OidIsValid(pop) ? 1 : 0);
	Search		search = {pop, statement->rtable, is_built_in};

	return reads_in_plan(statement->planTree, &search) || reads_in_plans(statement->subplans, &search);
}
