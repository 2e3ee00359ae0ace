/*
 * publication.c
 *		Keeping qlog_dumped_queues out of publications FOR ALL TABLES (publication.h).
 *
 * Decoding reads the catalogs as they were at the change, so it cannot use extension.h or stored.h.
 */
#include "postgres.h"

#include "access/xlog_internal.h"
#include "catalog/dependency.h"
#include "catalog/pg_class.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_publication.h"
#include "commands/extension.h"
#include "executor/executor.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/planner.h"
#include "replication/logical.h"
#include "replication/pgoutput.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/syscache.h"

#include "pg/base/compat.h"
#include "pg/catalog/extension.h"
#include "pg/catalog/publication.h"

#define STORED_TABLE "qlog_dumped_queues"

PG_FUNCTION_INFO_V1(qlog_publication_tables);

static planner_hook_type previous_planner = NULL;
static void (*previous_decode) (struct LogicalDecodingContext *context, struct XLogRecordBuffer *record) = NULL;
static OutputPluginCallbacks pgoutput;

static bool
publication_is_member(Oid class, Oid object, const char *extension)
{
	Oid			owner = getExtensionOfObject(class, object);

	return OidIsValid(owner) && owner == get_extension_oid(extension, true);
}

/* Return qlog_publication_tables, or InvalidOid unless qlog_own_schema has put it beside our table. */
static Oid
publication_find_listing(Oid table)
{
	Oid			argument = QLOG_PUBLICATIONS_TYPE;
	Oid			function = GetSysCacheOid3(PROCNAMEARGSNSP, Anum_pg_proc_oid, CStringGetDatum("qlog_publication_tables"),
										   PointerGetDatum(buildoidvector(&argument, 1)), ObjectIdGetDatum(get_rel_namespace(table)));

	return OidIsValid(function) && publication_is_member(ProcedureRelationId, function, "qlog_own_schema") ? function : InvalidOid;
}

/* Is a row of pg_get_publication_tables that of our table in a publication FOR ALL TABLES? */
static bool
publication_hides_row(FunctionCallInfo fcinfo, HeapTupleHeader row)
{
	bool		null;
	Oid			table = DatumGetObjectId(GetAttributeByName(row, "relid", &null));
	const char *name = get_rel_name(table);

	if (name == NULL || strcmp(name, STORED_TABLE) != 0 || !publication_is_member(RelationRelationId, table, "qlog"))
		return false;
	if (QLOG_PUBLICATIONS_TYPE == TEXTOID)
		return GetPublicationByName(text_to_cstring(PG_GETARG_TEXT_PP(0)), false)->alltables;
	return GetPublication(DatumGetObjectId(GetAttributeByName(row, "pubid", &null)))->alltables;
}

/* pg_get_publication_tables without those rows. It returns one row for each call. */
Datum
qlog_publication_tables(PG_FUNCTION_ARGS)
{
	if (get_fn_expr_argtype(fcinfo->flinfo, 0) != QLOG_PUBLICATIONS_TYPE)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("this form of qlog_publication_tables() is for another version of PostgreSQL"),
				 errhint("Read the view pg_publication_tables.")));
	for (;;)
	{
		Datum		row = pg_get_publication_tables(fcinfo);

		if (fcinfo->isnull || !publication_hides_row(fcinfo, DatumGetHeapTupleHeader(row)))
			return row;
	}
}

/*
 * Make all calls of pg_get_publication_tables in a query call our function. A REVOKE on all functions of
 * our schema must not break those calls, so a role without the privilege keeps the original.
 */
static bool
publication_redirect(Node *node, void *context)
{
	if (node == NULL)
		return false;
	if (IsA(node, Query))
		return query_tree_walker((Query *) node, publication_redirect, context, QTW_IGNORE_JOINALIASES);
	if (IsA(node, FuncExpr) && ((FuncExpr *) node)->funcid == F_PG_GET_PUBLICATION_TABLES)
	{
		Oid			listing = publication_find_listing(qlog_extension_relation(STORED_TABLE));

		if (OidIsValid(listing) &&
			DatumGetBool(DirectFunctionCall2(has_function_privilege_id, ObjectIdGetDatum(listing), CStringGetTextDatum("EXECUTE"))))
			((FuncExpr *) node)->funcid = listing;
	}
	return expression_tree_walker(node, publication_redirect, context);
}

/* The planner_hook. */
static PlannedStmt *
publication_plan(Query *query, const char *text, int options, ParamListInfo params)
{
	(void) publication_redirect((Node *) query, NULL);
	return (previous_planner != NULL ? previous_planner : standard_planner) (query, text, options, params);
}

static bool
publication_is_stored(Relation table)
{
	return strcmp(RelationGetRelationName(table), STORED_TABLE) == 0 &&
		publication_is_member(RelationRelationId, RelationGetRelid(table), "qlog");
}

/* Is this our table, and would the subscriber get it only through FOR ALL TABLES? */
static bool
publication_hides_change(LogicalDecodingContext *context, Relation table)
{
	List	   *naming;
	ListCell   *cell;

	if (!publication_is_stored(table) || !OidIsValid(publication_find_listing(RelationGetRelid(table))))
		return false;
	naming = list_concat(GetRelationPublications(RelationGetRelid(table)), GetSchemaPublications(RelationGetNamespace(table)));
	foreach(cell, ((PGOutputData *) context->output_plugin_private)->publication_names)
	{
		if (list_member_oid(naming, get_publication_oid(lfirst(cell), true)))
			return false;
	}
	return true;
}

static void
publication_send_change(LogicalDecodingContext *context, ReorderBufferTXN *transaction, Relation table, ReorderBufferChange *change)
{
	if (!publication_hides_change(context, table))
		pgoutput.change_cb(context, transaction, table, change);
}

/*
 * A TRUNCATE of our table changes nothing for a subscriber, and is never sent. Our script has one, at a
 * point where qlog_own_schema cannot exist yet.
 */
static void
publication_send_truncate(LogicalDecodingContext *context, ReorderBufferTXN *transaction, int n, Relation tables[], ReorderBufferChange *change)
{
	Relation   *others = palloc(n * sizeof(Relation));
	int			nothers = 0;

	for (int i = 0; i < n; i++)
		if (!publication_is_stored(tables[i]))
			others[nothers++] = tables[i];
	pgoutput.truncate_cb(context, transaction, nothers, others, change);
	pfree(others);
}

/*
 * Decode a heap record. There is no hook for an output plugin, so its callbacks are replaced here, which
 * every change of our table passes before it is sent. pgoutput uses the same ones for streaming.
 */
static void
publication_decode(LogicalDecodingContext *context, struct XLogRecordBuffer *record)
{
	OutputPluginCallbacks *callbacks = &context->callbacks;

	if (callbacks->change_cb != publication_send_change && !context->fast_forward &&
		strcmp(NameStr(context->slot->data.plugin), "pgoutput") == 0)
	{
		pgoutput = *callbacks;
		callbacks->change_cb = callbacks->stream_change_cb = publication_send_change;
		callbacks->truncate_cb = callbacks->stream_truncate_cb = publication_send_truncate;
	}
	previous_decode(context, record);
}

void
qlog_publication_init(void)
{
	previous_planner = planner_hook;
	planner_hook = publication_plan;
	previous_decode = RmgrTable[RM_HEAP_ID].rm_decode;
	RmgrTable[RM_HEAP_ID].rm_decode = publication_decode;
}
