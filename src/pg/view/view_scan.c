/*
 * view_scan.c
 *		Calling the function of a view for the wanted values (view_scan.h).
 *
 * The first pass reads the function's result as a plain scan would, so that may spill to a file. Once a pass comes
 * with other values, the rows are kept in memory by their value, and only new values are looked up.
 */
#include "pg/view/view_scan.h"

#include "catalog/pg_type.h"
#include "executor/executor.h"
#include "executor/instrument.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "utils/array.h"
#include "utils/datum.h"
#include "utils/memutils.h"
#include "utils/tuplestore.h"

#include "pg/base/view_node.h"
#include "pg/view/asked.h"

/* After so many calls, the next one reads the whole view, so that a long loop takes no longer than a hash join. */
#define LOOKUPS_MAX 64

typedef struct ViewScan ViewScan;

/* The rows of one queue or lease. */
typedef struct Kept
{
	Datum		value;
	List	   *rows;			/* of MinimalTuple */
	int			call;			/* the call of the function that has supplied them */
	uint64		pass;			/* the last one that has returned them */
	char		status;
} Kept;

static uint32 view_hash(const ViewScan *scan, Datum value);
static bool view_is_equal(const ViewScan *scan, Datum a, Datum b);

#define SH_PREFIX kept
#define SH_ELEMENT_TYPE Kept
#define SH_KEY_TYPE Datum
#define SH_KEY value
#define SH_HASH_KEY(table, key) view_hash((table)->private_data, key)
#define SH_EQUAL(table, a, b) view_is_equal((table)->private_data, a, b)
#define SH_SCOPE static inline
#define SH_DECLARE
#define SH_DEFINE
#include "lib/simplehash.h"

/* The state of one scan in the executor. */
struct ViewScan
{
	CustomScanState base;
	SetExprState *function;
	ExprState  *values;
	AttrNumber	column;
	bool		is_by_lease;
	TupleTableSlot *row;		/* as the function has returned it */
	MemoryContext arguments;
	MemoryContext pass_memory;
	uint64		pass;
	bool		has_begun;		/* this pass */
	int			calls;

	/* The first pass. */
	QlogAsked	first_asked;
	Tuplestorestate *first_rows;

	/* Later passes. */
	kept_hash  *kept;
	bool		has_kept_all;
	List	   *wanted;			/* the lists of rows that this pass returns */
	int			next_list;
	int			next_row;
};

static int
view_value_length(const ViewScan *scan)
{
	return scan->is_by_lease ? (int) sizeof(int64) : -1;
}

static uint32
view_hash(const ViewScan *scan, Datum value)
{
	return datum_image_hash(value, scan->is_by_lease && FLOAT8PASSBYVAL, view_value_length(scan));
}

static bool
view_is_equal(const ViewScan *scan, Datum a, Datum b)
{
	return datum_image_eq(a, b, scan->is_by_lease && FLOAT8PASSBYVAL, view_value_length(scan));
}

/* Compute the wanted values, in the current memory context. NULL equals nothing, and is left out. */
static QlogAsked
view_ask(ViewScan *scan)
{
	QlogAsked	asked = {.is_by_lease = scan->is_by_lease};
	bool		is_null;
	Datum		array = ExecEvalExprSwitchContext(scan->values, scan->base.ss.ps.ps_ExprContext, &is_null);
	bool	   *nulls;
	int			count;

	if (is_null)
		return asked;
	deconstruct_array(DatumGetArrayTypePCopy(array), scan->is_by_lease ? INT8OID : TEXTOID, view_value_length(scan), scan->is_by_lease && FLOAT8PASSBYVAL,
					  scan->is_by_lease ? TYPALIGN_DOUBLE : TYPALIGN_INT, &asked.values, &nulls, &count);
	for (int i = 0; i < count; i++)
	{
		if (!nulls[i])
			asked.values[asked.count++] = asked.values[i];
	}
	return asked;
}

/* Call the function for these values, or for all with NULL. */
static Tuplestorestate *
view_call(ViewScan *scan, QlogAsked *asked)
{
	scan->calls++;
	scan->function->func.fn_extra = asked;
	return ExecMakeTableFunctionResult(scan->function, scan->base.ss.ps.ps_ExprContext, scan->arguments, scan->row->tts_tupleDescriptor, false);
}

/* Return the entry of a value. A new one awaits the rows of the last call. */
static Kept *
view_entry(ViewScan *scan, Datum value)
{
	bool		found;
	Kept	   *entry = kept_insert(scan->kept, value, &found);

	if (!found)
	{
		entry->value = datumCopy(value, scan->is_by_lease && FLOAT8PASSBYVAL, view_value_length(scan));
		entry->rows = NIL;
		entry->call = scan->calls;
		entry->pass = 0;
	}
	return entry;
}

/* Keep the result of the last call, and end it. A value keeps the rows that it had, so that all passes agree. */
static void
view_keep(ViewScan *scan, const QlogAsked *asked, Tuplestorestate *rows)
{
	MemoryContext caller = MemoryContextSwitchTo(scan->base.ss.ps.state->es_query_cxt);

	for (int i = 0; asked != NULL && i < asked->count; i++)
		(void) view_entry(scan, asked->values[i]);
	tuplestore_rescan(rows);
	while (tuplestore_gettupleslot(rows, true, false, scan->row))
	{
		bool		is_null;
		Datum		value = slot_getattr(scan->row, scan->column, &is_null);
		Kept	   *entry = is_null ? NULL : asked == NULL ? view_entry(scan, value) : kept_lookup(scan->kept, value);

		CHECK_FOR_INTERRUPTS();
		if (entry != NULL && entry->call == scan->calls)
			entry->rows = lappend(entry->rows, ExecCopySlotMinimalTuple(scan->row));
	}
	tuplestore_end(rows);
	scan->has_kept_all = asked == NULL;
	MemoryContextSwitchTo(caller);
}

/* Begin a pass after the first: look the new values up, and list the rows of all wanted ones. */
static void
view_begin_again(ViewScan *scan)
{
	QlogAsked	asked = view_ask(scan);
	QlogAsked	unknown = {.is_by_lease = scan->is_by_lease, .values = palloc(asked.count * sizeof(Datum))};

	if (scan->kept == NULL)
	{
		scan->kept = kept_create(scan->base.ss.ps.state->es_query_cxt, LOOKUPS_MAX, scan);
		view_keep(scan, &scan->first_asked, scan->first_rows);
		scan->first_rows = NULL;
	}
	for (int i = 0; i < asked.count && !scan->has_kept_all; i++)
	{
		if (kept_lookup(scan->kept, asked.values[i]) == NULL)
			unknown.values[unknown.count++] = asked.values[i];
	}
	if (unknown.count > 0)
	{
		QlogAsked  *lookup = scan->calls < LOOKUPS_MAX ? &unknown : NULL;

		view_keep(scan, lookup, view_call(scan, lookup));
	}
	scan->wanted = NIL;
	for (int i = 0; i < asked.count; i++)
	{
		Kept	   *entry = kept_lookup(scan->kept, asked.values[i]);

		if (entry != NULL && entry->rows != NIL && entry->pass != scan->pass)
		{
			entry->pass = scan->pass;
			scan->wanted = lappend(scan->wanted, entry->rows);
		}
	}
}

static void
view_begin_pass(ViewScan *scan)
{
	MemoryContext caller = MemoryContextSwitchTo(scan->calls == 0 ? scan->base.ss.ps.state->es_query_cxt : scan->pass_memory);

	scan->pass++;
	if (scan->calls == 0)
	{
		scan->first_asked = view_ask(scan);
		scan->first_rows = view_call(scan, &scan->first_asked);
	}
	else
	{
		MemoryContextReset(scan->pass_memory);
		view_begin_again(scan);
	}
	scan->has_begun = true;
	MemoryContextSwitchTo(caller);
}

/* Put the pass's next row into scan->row, or return false. */
static bool
view_fetch(ViewScan *scan)
{
	List	   *rows;

	if (scan->first_rows != NULL)
		return tuplestore_gettupleslot(scan->first_rows, true, false, scan->row);
	if (scan->next_list == list_length(scan->wanted))
		return false;
	rows = list_nth(scan->wanted, scan->next_list);
	ExecStoreMinimalTuple(list_nth(rows, scan->next_row++), scan->row, false);
	if (scan->next_row == list_length(rows))
	{
		scan->next_list++;
		scan->next_row = 0;
	}
	return true;
}

/* ExecScan() is of no use here: while a changed row is checked again, it takes a scan of no relation for a join. */
static TupleTableSlot *
view_next(CustomScanState *node)
{
	ViewScan   *scan = (ViewScan *) node;
	PlanState  *state = &node->ss.ps;
	TupleTableSlot *slot = node->ss.ss_ScanTupleSlot;
	int			ncolumns = slot->tts_tupleDescriptor->natts;

	if (!scan->has_begun)
		view_begin_pass(scan);
	while (view_fetch(scan))
	{
		CHECK_FOR_INTERRUPTS();
		ResetExprContext(state->ps_ExprContext);

		/* The expressions are compiled for a virtual slot. */
		slot_getallattrs(scan->row);
		ExecClearTuple(slot);
		memcpy(slot->tts_values, scan->row->tts_values, ncolumns * sizeof(Datum));
		memcpy(slot->tts_isnull, scan->row->tts_isnull, ncolumns * sizeof(bool));
		state->ps_ExprContext->ecxt_scantuple = ExecStoreVirtualTuple(slot);
		if (ExecQual(state->qual, state->ps_ExprContext))
			return state->ps_ProjInfo == NULL ? slot : ExecProject(state->ps_ProjInfo);
		InstrCountFiltered1(node, 1);
	}
	return NULL;
}

static void
view_begin(CustomScanState *node, EState *estate, int flags)
{
	ViewScan   *scan = (ViewScan *) node;
	const CustomScan *plan = (CustomScan *) node->ss.ps.plan;

	(void) flags;
	scan->function = ExecInitTableFunctionResult(linitial(plan->custom_exprs), node->ss.ps.ps_ExprContext, &node->ss.ps);
	scan->values = ExecInitExpr(lsecond(plan->custom_exprs), &node->ss.ps);
	scan->column = (AttrNumber) linitial_int(plan->custom_private);
	scan->is_by_lease = exprType(lsecond(plan->custom_exprs)) == INT8ARRAYOID;
	scan->row = ExecInitExtraTupleSlot(estate, node->ss.ss_ScanTupleSlot->tts_tupleDescriptor, &TTSOpsMinimalTuple);
	scan->arguments = AllocSetContextCreate(CurrentMemoryContext, "qlog view arguments", ALLOCSET_SMALL_SIZES);
	scan->pass_memory = AllocSetContextCreate(CurrentMemoryContext, "qlog view pass", ALLOCSET_SMALL_SIZES);
}

static void
view_rescan(CustomScanState *node)
{
	ViewScan   *scan = (ViewScan *) node;

	scan->next_list = scan->next_row = 0;
	if (node->ss.ps.chgParam != NULL)
		scan->has_begun = false;
	else if (scan->first_rows != NULL)
		tuplestore_rescan(scan->first_rows);
}

static void
view_end(CustomScanState *node)
{
	ViewScan   *scan = (ViewScan *) node;

	ExecClearTuple(scan->row);
	if (scan->first_rows != NULL)
		tuplestore_end(scan->first_rows);
}

static const CustomExecMethods exec_methods = {
	.CustomName = QLOG_VIEW_SCAN_NAME,
	.BeginCustomScan = view_begin,
	.ExecCustomScan = view_next,
	.EndCustomScan = view_end,
	.ReScanCustomScan = view_rescan
};

static Node *
view_create(CustomScan *plan)
{
	ViewScan   *scan = palloc0(sizeof(ViewScan));

	(void) plan;
	NodeSetTag(scan, T_CustomScanState);
	scan->base.methods = &exec_methods;
	return (Node *) scan;
}

const CustomScanMethods qlog_view_scan_methods = {.CustomName = QLOG_VIEW_SCAN_NAME, .CreateCustomScanState = view_create};
