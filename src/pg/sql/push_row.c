/*
 * push_row.c
 *		queue_push_row: a trigger that pushes row changes, so that a table needs no outbox.
 *
 * The message is {"op", "table", "new", "old"} with the rows as row_to_json prints them, whatever
 * the settings of the session; for a partition "table" is the partitioned table, and "partition"
 * the partition. It is staged like any push and becomes visible with the row change, or never.
 */
#include "postgres.h"

#include "catalog/partition.h"
#include "commands/trigger.h"
#include "executor/executor.h"
#include "executor/spi.h"
#include "rewrite/rewriteHandler.h"
#include "utils/builtins.h"
#include "utils/json.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

#include "pg/base/compat.h"
#include "pg/base/output.h"
#include "pg/catalog/lookup.h"
#include "pg/catalog/partition.h"
#include "pg/catalog/row_trigger.h"
#include "pg/push/message.h"
#include "pg/shared/gate.h"

#include "core/format/logfile.h"

PG_FUNCTION_INFO_V1(queue_push_row);

/* Name the operation that fired the trigger. */
static const char *
row_operation_name(TriggerEvent event)
{
	if (TRIGGER_FIRED_BY_INSERT(event))
		return "INSERT";
	return TRIGGER_FIRED_BY_UPDATE(event) ? "UPDATE" : "DELETE";
}

/* Return the text of a virtual generated column, or NULL. PostgreSQL passes such a column to triggers as NULL. */
static char *
row_compute_column(Relation table, TupleTableSlot *row, int column)
{
	EState	   *estate = CreateExecutorState();
	ExprContext *context = GetPerTupleExprContext(estate);
	ExprState  *expression = ExecPrepareExpr((Expr *) build_column_default(table, column), estate);
	Datum		value;
	bool		null;
	Oid			output;
	bool		is_varlena;
	char	   *text;

	context->ecxt_scantuple = row;
	value = ExecEvalExprSwitchContext(expression, context, &null);
	getTypeOutputInfo(TupleDescAttr(RelationGetDescr(table), column - 1)->atttypid, &output, &is_varlena);
	text = null ? NULL : OidOutputFunctionCall(output, value);

	FreeExecutorState(estate);
	return text;
}

/* Return the text of the key's column in `row`, which is the new row if there is one, or NULL. */
static char *
row_key(const TriggerData *trigger, HeapTuple row, int column)
{
	TupleDesc	columns = RelationGetDescr(trigger->tg_relation);
	char		generated = column > 0 ? TupleDescAttr(columns, column - 1)->attgenerated : '\0';

	if (generated == '\0' || generated == ATTRIBUTE_GENERATED_STORED)
		return SPI_getvalue(row, columns, column);
	return row_compute_column(trigger->tg_relation, TRIGGER_FIRED_BY_UPDATE(trigger->tg_event) ? trigger->tg_newslot : trigger->tg_trigslot, column);
}

/* Append a tuple as JSON, or null if there is none. */
static void
row_append_json(StringInfo out, HeapTuple tuple, TupleDesc desc)
{
	Datum		row;

	if (tuple == NULL)
	{
		appendStringInfoString(out, "null");
		return;
	}
	row = heap_copy_tuple_as_datum(tuple, desc);
	appendStringInfoString(out, TextDatumGetCString(DirectFunctionCall1(row_to_json, row)));
}

/*
 * Return the partition for the text of a column. A value that is no valid name must not fail the
 * change of its row, so its SHA-256 stands for it. Equal values still share a partition.
 */
static QlogName
row_partition_name(const char *value)
{
	size_t		len = value == NULL ? 0 : strlen(value);
	bytea	   *digest;
	char	   *name;

	if (len == 0)
		return (QlogName) {"", 0};
	if (qc_name_check(value, len) == QC_NAME_OK)
		return (QlogName) {value, (uint16) len};
	digest = DatumGetByteaPP(DirectFunctionCall1(sha256_bytea, CStringGetTextDatum(value)));
	name = palloc(2 * VARSIZE_ANY_EXHDR(digest));
	return (QlogName) {name, (uint16) hex_encode(VARDATA_ANY(digest), VARSIZE_ANY_EXHDR(digest), name)};
}

/* Return the root of a table partition, or InvalidOid if the table is not attached to one. */
static Oid
row_root_table(Relation relation)
{
	List	   *ancestors;

	if (!relation->rd_rel->relispartition)
		return InvalidOid;
	ancestors = get_partition_ancestors(RelationGetRelid(relation));
	return ancestors == NIL ? InvalidOid : llast_oid(ancestors);
}

static void
row_append_name(StringInfo out, const char *member, Oid namespace, const char *name)
{
	appendStringInfo(out, ", \"%s\": ", member);
	escape_json(out, quote_qualified_identifier(get_namespace_name(namespace), name));
}

/* Append the table's name. For a table partition, name its root first and then the partition. */
static void
row_append_table(StringInfo out, Relation relation)
{
	Oid			root = row_root_table(relation);
	char	   *name = OidIsValid(root) ? get_rel_name(root) : NULL;

	if (name != NULL)
		row_append_name(out, "table", get_rel_namespace(root), name);
	row_append_name(out, name != NULL ? "partition" : "table", RelationGetNamespace(relation),
					RelationGetRelationName(relation));
}

/* Build the JSON message for a row change. */
static void
row_build_message(StringInfo out, const TriggerData *trigger, HeapTuple new, HeapTuple old)
{
	TupleDesc	desc = RelationGetDescr(trigger->tg_relation);

	initStringInfo(out);
	appendStringInfo(out, "{\"op\": \"%s\"", row_operation_name(trigger->tg_event));
	row_append_table(out, trigger->tg_relation);
	appendStringInfoString(out, ", \"new\": ");
	row_append_json(out, new, desc);
	appendStringInfoString(out, ", \"old\": ");
	row_append_json(out, old, desc);
	appendStringInfoChar(out, '}');
}

/*
 * Stage one message from an AFTER ROW trigger. The trigger's arguments are the queue and,
 * optionally, the column that names the partition. A NULL there means the default partition.
 * The queue's delay applies, as it does to any push without a delay of its own.
 */
Datum
queue_push_row(PG_FUNCTION_ARGS)
{
	TriggerData *trigger = (TriggerData *) fcinfo->context;
	HeapTuple	new;
	HeapTuple	old;
	StringInfoData message;
	QlogPayload payload = {0};
	QlogName	name;
	QlogName	partition = {"", 0};
	QlogQueue	queue;
	QlogTarget	target;
	uint8		id[QLOG_UUID_SIZE];
	int			nest_level;
	int			column;

	if (!CALLED_AS_TRIGGER(fcinfo))
		qlog_row_trigger_misused("It is a trigger function.");
	column = qlog_row_trigger_check(trigger->tg_relation, trigger->tg_trigger);
	qlog_enter("queue_push_row()");
	new = TRIGGER_FIRED_BY_DELETE(trigger->tg_event) ? NULL :
		TRIGGER_FIRED_BY_UPDATE(trigger->tg_event) ? trigger->tg_newtuple : trigger->tg_trigtuple;
	old = TRIGGER_FIRED_BY_INSERT(trigger->tg_event) ? NULL : trigger->tg_trigtuple;
	name = qlog_queue_name(CStringGetTextDatum(trigger->tg_trigger->tgargs[0]));
	nest_level = qlog_output_begin(RelationGetDescr(trigger->tg_relation));
	if (column != 0)
		partition = row_partition_name(row_key(trigger, new != NULL ? new : old, column));
	row_build_message(&message, trigger, new, old);
	qlog_output_end(nest_level);
	payload.data = message.data;
	payload.len = (uint32) message.len;
	qlog_queue_for_push(name, &queue);
	qlog_partition_for_push(&queue, name, partition, &target);
	qlog_delay_target(&queue, name, NULL, &target);
	qlog_push(&target, &payload, id);
	return PointerGetDatum(NULL);
}
