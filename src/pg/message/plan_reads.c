/*
 * plan_reads.c
 *		Searching a plan for scans, and for functions that may scan (plan_reads.h).
 */
#include "pg/message/plan_reads.h"

#include "access/htup_details.h"
#include "access/transam.h"
#include "access/xact.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "utils/syscache.h"

/*
 * Under READ COMMITTED, a volatile function takes snapshots of its own. Under the other levels it does not, but
 * few of those in C read rows, and the ones that do are caught when their query starts (sight_errors.h).
 */
static bool
reads_in_function(Oid function, void *context)
{
	HeapTuple	tuple;
	Form_pg_proc form;
	bool		reads;

	(void) context;
	if (function < FirstNormalObjectId || (tuple = SearchSysCache1(PROCOID, ObjectIdGetDatum(function))) == NULL)
		return false;
	form = (Form_pg_proc) GETSTRUCT(tuple);
	reads = form->provolatile == PROVOLATILE_STABLE ||
		(form->provolatile == PROVOLATILE_VOLATILE && form->prolang != ClanguageId && IsolationUsesXactSnapshot());
	ReleaseSysCache(tuple);
	return reads;
}

/* The oid of the pop is at context. */
static bool
reads_in_expression(Node *node, void *context)
{
	if (node == NULL || IsA(node, Var) || IsA(node, Const) || (IsA(node, FuncExpr) && ((FuncExpr *) node)->funcid == *(Oid *) context))
		return false;
	return check_functions_in_node(node, reads_in_function, NULL) || expression_tree_walker(node, reads_in_expression, context);
}

static bool reads_in_plan(const Plan *plan, Oid *pop);

static bool
reads_in_plans(const List *plans, Oid *pop)
{
	ListCell   *cell;

	foreach(cell, plans)
	{
		if (reads_in_plan(lfirst(cell), pop))
			return true;
	}
	return false;
}

/* Under READ COMMITTED, a write that scans nothing needs no old snapshot: its checks and triggers take new ones. */
static bool
reads_in_write(const ModifyTable *write, Oid *pop)
{
	return IsolationUsesXactSnapshot() ||
		reads_in_expression((Node *) list_make4(write->returningLists, write->withCheckOptionLists, write->onConflictSet, write->onConflictWhere), pop);
}

/* Look at what only this kind of node has. Any kind that is not named here counts as a scan. */
static bool
reads_in_own_fields(const Plan *plan, Oid *pop)
{
	switch (nodeTag(plan))
	{
		case T_FunctionScan:
			return reads_in_expression((Node *) ((const FunctionScan *) plan)->functions, pop);
		case T_TableFuncScan:
			return reads_in_expression((Node *) ((const TableFuncScan *) plan)->tablefunc, pop);
		case T_ValuesScan:
			return reads_in_expression((Node *) ((const ValuesScan *) plan)->values_lists, pop);
		case T_Result:
			return reads_in_expression(((const Result *) plan)->resconstantqual, pop);
		case T_SubqueryScan:
			return reads_in_plan(((const SubqueryScan *) plan)->subplan, pop);
		case T_Append:
			return reads_in_plans(((const Append *) plan)->appendplans, pop);
		case T_MergeAppend:
			return reads_in_plans(((const MergeAppend *) plan)->mergeplans, pop);
		case T_NestLoop:
			return reads_in_expression((Node *) ((const Join *) plan)->joinqual, pop);
		case T_HashJoin:
			return reads_in_expression((Node *) list_make2(((const Join *) plan)->joinqual, ((const HashJoin *) plan)->hashclauses), pop);
		case T_MergeJoin:
			return reads_in_expression((Node *) list_make2(((const Join *) plan)->joinqual, ((const MergeJoin *) plan)->mergeclauses), pop);
		case T_ModifyTable:
			return reads_in_write((const ModifyTable *) plan, pop);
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
reads_in_plan(const Plan *plan, Oid *pop)
{
	if (plan == NULL)
		return false;
	check_stack_depth();
	return reads_in_own_fields(plan, pop) || reads_in_expression((Node *) plan->targetlist, pop) || reads_in_expression((Node *) plan->qual, pop) ||
		reads_in_plan(plan->lefttree, pop) || reads_in_plan(plan->righttree, pop);
}

bool
qlog_plan_reads_rows(const PlannedStmt *statement, Oid pop)
{
	/* The usual plan depends on no relation, and on no function that is not built in but the pop. */
	if (statement->relationOids == NIL && list_length(statement->invalItems) <= (OidIsValid(pop) ? 1 : 0))
		return false;
	return reads_in_plan(statement->planTree, &pop) || reads_in_plans(statement->subplans, &pop);
}
