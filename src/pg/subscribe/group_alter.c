/*
 * group_alter.c
 *		The forms of queue_set, queue_reset, queue_pause and queue_resume for one consumer group, and the columns that show
 *		what they have set.
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "funcapi.h"
#include "utils/builtins.h"
#include "utils/json.h"

#include "pg/catalog/acl.h"
#include "pg/catalog/back_off_end.h"
#include "pg/catalog/group_definition.h"
#include "pg/catalog/longer_form.h"
#include "pg/catalog/options.h"
#include "pg/shared/gate.h"
#include "pg/subscribe/locked_group.h"

/* Arguments. The consumer group is always the last one. */
enum
{
	ARG_QUEUE,
	ARG_OPTION,
	ARG_VALUE,
	ARG_SIDE = 1
};

PG_FUNCTION_INFO_V1(queue_set_group);
PG_FUNCTION_INFO_V1(queue_reset_group);
PG_FUNCTION_INFO_V1(queue_pause_group);
PG_FUNCTION_INFO_V1(queue_resume_group);
PG_FUNCTION_INFO_V1(qlog_options_of_groups);
PG_FUNCTION_INFO_V1(qlog_settings_of_group);

/* Check the caller, and the arguments that all four functions have. `second` is the name of the second one. */
static void
alter_enter(FunctionCallInfo fcinfo, const char *function, const char *second)
{
	qlog_enter(psprintf("%s()", function));
	qlog_longer_form_check_texts(fcinfo, function, PG_NARGS() - 1);
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	qlog_require(fcinfo, 1, second);
	qlog_require(fcinfo, PG_NARGS() - 1, "consumer_group");
}

/* Lock the group of the call, and return a copy of its definition. */
static QlogGroupDefinition *
alter_begin(FunctionCallInfo fcinfo, QlogLockedGroup *group)
{
	QlogName	queue = qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE));

	qlog_locked_group(queue, qlog_group_name(fcinfo, PG_NARGS() - 1), group);
	if (group->found == QLOG_GROUP_MISSING)
		qlog_group_missing(group->queue_name, group->name);
	return qlog_group_definition(group->queue.id, group->name);
}

static void
alter_stage(const QlogLockedGroup *group, const QlogGroupDefinition *definition)
{
	qlog_group_definition_stage(group->queue.id, group->id, group->found == QLOG_GROUP_OWN, definition);
}

/* Stage a value for one option of a group. With NULL, the group follows its queue again. */
static void
alter_option(FunctionCallInfo fcinfo, const char *value)
{
	const char *option = TextDatumGetCString(PG_GETARG_DATUM(ARG_OPTION));
	QlogLockedGroup group;
	QlogGroupDefinition *definition = alter_begin(fcinfo, &group);

	qlog_group_options_check(&group.queue.options, group.name, QC_OPTION_BIT(qlog_option_by_name(option)));
	if (value == NULL)
		qlog_options_reset(&definition->options, option);
	else
		qlog_options_set(&definition->options, option, value);
	alter_stage(&group, definition);
}

Datum
queue_set_group(PG_FUNCTION_ARGS)
{
	alter_enter(fcinfo, "queue_set", "option");
	qlog_require(fcinfo, ARG_VALUE, "value");
	alter_option(fcinfo, TextDatumGetCString(PG_GETARG_DATUM(ARG_VALUE)));
	PG_RETURN_VOID();
}

Datum
queue_reset_group(PG_FUNCTION_ARGS)
{
	alter_enter(fcinfo, "queue_reset", "option");
	alter_option(fcinfo, NULL);
	PG_RETURN_VOID();
}

static void
alter_pause_group(FunctionCallInfo fcinfo, bool pause)
{
	QlogLockedGroup group;
	QlogGroupDefinition *definition;

	alter_enter(fcinfo, pause ? "queue_pause" : "queue_resume", "side");
	if (pg_strcasecmp(TextDatumGetCString(PG_GETARG_DATUM(ARG_SIDE)), "pop") != 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("a consumer group has only the side \"pop\""),
				 errhint("For the whole group, pass 'pop'. For one partition, pass that by name, as partition => 'name'.")));
	definition = alter_begin(fcinfo, &group);
	definition->is_paused = pause;
	alter_stage(&group, definition);
	if (!pause)
		qlog_back_off_end_stage(group.queue.id, &group.name);
}

Datum
queue_pause_group(PG_FUNCTION_ARGS)
{
	alter_pause_group(fcinfo, true);
	PG_RETURN_VOID();
}

Datum
queue_resume_group(PG_FUNCTION_ARGS)
{
	alter_pause_group(fcinfo, false);
	PG_RETURN_VOID();
}

/* ---- the columns of the views ---- */

/* Find the queue of a row of this view. Returns false if it is gone, or if the role does not see it. */
static bool
alter_find_shown(FunctionCallInfo fcinfo, const char *view, QlogQueue *queue)
{
	/* The answer is the same for all rows of a query. */
	if (fcinfo->flinfo->fn_extra == NULL)
		qlog_longer_form_check_source(fcinfo, view);
	fcinfo->flinfo->fn_extra = fcinfo->flinfo;
	qlog_enter_read();
	return qlog_queue_find_present(qlog_partition_name(PG_GETARG_DATUM(ARG_QUEUE)), queue) && qlog_acl_sees(queue);
}

/* qlog_queues.group_options */
Datum
qlog_options_of_groups(PG_FUNCTION_ARGS)
{
	QlogQueue	queue;
	List	   *definitions;
	StringInfoData members;

	if (!alter_find_shown(fcinfo, "qlog_queues", &queue))
		PG_RETURN_NULL();
	definitions = qlog_group_definitions(queue.id);
	initStringInfo(&members);
	for (int i = 0; i < list_length(definitions); i++)
	{
		const QlogGroupDefinition *definition = list_nth(definitions, i);

		if (definition->options.set == 0)
			continue;
		appendStringInfoString(&members, members.len == 0 ? "" : ",");
		escape_json(&members, definition->name.text);
		appendStringInfo(&members, ":%s", qlog_options_text(&definition->options));
	}
	return DirectFunctionCall1(jsonb_in, CStringGetDatum(psprintf("{%s}", members.data)));
}

/* qlog_stat_consumer_groups.group_paused and .effective_options */
Datum
qlog_settings_of_group(PG_FUNCTION_ARGS)
{
	QlogQueue	queue;
	QlogGroupDefinition *definition;
	TupleDesc	columns;
	Datum		values[2];
	bool		nulls[2] = {false};

	if (!alter_find_shown(fcinfo, "qlog_stat_consumer_groups", &queue))
		PG_RETURN_NULL();
	definition = qlog_group_definition(queue.id, qlog_group_name(fcinfo, PG_NARGS() - 1));
	qc_options_fill(&definition->options, definition->options.set, &queue.options);

	/* As in qlog_queues, the limit of retries is always shown. */
	definition->options.set |= QC_OPTION_BIT(QC_OPT_RETRY_LIMIT);
	values[0] = BoolGetDatum(definition->is_paused);
	values[1] = qlog_options_show(&definition->options);
	(void) get_call_result_type(fcinfo, NULL, &columns);
	PG_RETURN_DATUM(HeapTupleGetDatum(heap_form_tuple(BlessTupleDesc(columns), values, nulls)));
}
