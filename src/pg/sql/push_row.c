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
#include "executor/spi.h"
#include "utils/builtins.h"
#include "utils/json.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

#include "pg/base/output.h"
#include "pg/catalog/lookup.h"
#include "pg/catalog/partition.h"
#include "pg/message/message.h"
#include "pg/shared/gate.h"

PG_FUNCTION_INFO_V1(queue_push_row);

static void
row_trigger_misused(const char *detail)
{
	ereport(ERROR,
			(errcode(ERRCODE_E_R_I_E_TRIGGER_PROTOCOL_VIOLATED),
			 errmsg("queue_push_row() cannot be called like this"),
			 errdetail_internal("%s", detail),
			 errhint("Use CREATE TRIGGER ... AFTER INSERT OR UPDATE OR DELETE ON ... FOR EACH ROW EXECUTE FUNCTION queue_push_row('queue').")));
}

/* Name the operation that fired the trigger. */
static const char *
row_operation_name(TriggerEvent event)
{
	if (TRIGGER_FIRED_BY_INSERT(event))
		return "INSERT";
	return TRIGGER_FIRED_BY_UPDATE(event) ? "UPDATE" : "DELETE";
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

/* Return the text of the column that names the partition, or NULL for the default partition. */
static char *
row_partition_value(const TriggerData *trigger, HeapTuple tuple)
{
	TupleDesc	desc = RelationGetDescr(trigger->tg_relation);
	const char *column = trigger->tg_trigger->tgargs[1];
	int			number = SPI_fnumber(desc, column);

	if (number == SPI_ERROR_NOATTRIBUTE)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_COLUMN),
				 errmsg("column \"%s\" of relation \"%s\" does not exist", column,
						RelationGetRelationName(trigger->tg_relation)),
				 errdetail("It is the second argument of queue_push_row() in trigger \"%s\".",
						   trigger->tg_trigger->tgname)));
	return SPI_getvalue(tuple, desc, number);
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

	if (!CALLED_AS_TRIGGER(fcinfo))
		row_trigger_misused("It is a trigger function.");
	if (!TRIGGER_FIRED_AFTER(trigger->tg_event) || !TRIGGER_FIRED_FOR_ROW(trigger->tg_event))
		row_trigger_misused("The trigger must fire AFTER the change, FOR EACH ROW.");
	if (trigger->tg_trigger->tgnargs < 1 || trigger->tg_trigger->tgnargs > 2)
		row_trigger_misused("It takes the name of a queue and, optionally, of the column with the partition.");
	qlog_enter("queue_push_row()");
	new = TRIGGER_FIRED_BY_DELETE(trigger->tg_event) ? NULL :
		TRIGGER_FIRED_BY_UPDATE(trigger->tg_event) ? trigger->tg_newtuple : trigger->tg_trigtuple;
	old = TRIGGER_FIRED_BY_INSERT(trigger->tg_event) ? NULL : trigger->tg_trigtuple;
	name = qlog_queue_name(CStringGetTextDatum(trigger->tg_trigger->tgargs[0]));
	nest_level = qlog_output_begin(RelationGetDescr(trigger->tg_relation));
	if (trigger->tg_trigger->tgnargs == 2)
	{
		char	   *value = row_partition_value(trigger, new != NULL ? new : old);

		if (value != NULL)
			partition = qlog_partition_name(CStringGetTextDatum(value));
	}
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
