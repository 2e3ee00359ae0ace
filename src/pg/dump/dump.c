/*
 * dump.c
 *		The triggers of qlog_dumped_queues, through which restores and subscriptions bring queues.
 *
 * An inserted row is not stored as it is. It is turned into calls (pg/catalog/definition.h), which
 * run as the current role, and the new queue gets a row of its own (pg/catalog/record.h). Only the
 * functions that are listed here are called.
 *
 * In version 1.0 a row was the name of a queue and its calls, three strings for each, and was made up
 * when pg_dump read the table. Its dumps and its SQL objects keep working.
 */
#include "postgres.h"

#include "catalog/pg_authid.h"
#include "catalog/pg_type.h"
#include "commands/trigger.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "replication/logicalworker.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/json.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/varlena.h"

#include "pg/catalog/alter.h"
#include "pg/catalog/definition.h"
#include "pg/catalog/extension.h"
#include "pg/catalog/group_definition.h"
#include "pg/catalog/list.h"
#include "pg/catalog/longer_form.h"
#include "pg/catalog/options.h"
#include "pg/catalog/record.h"
#include "pg/catalog/restore.h"
#include "pg/catalog/task_flag.h"
#include "pg/push/numbers.h"
#include "pg/shared/gate.h"
#include "pg/shared/shmem.h"
#include "pg/subscribe/group_drop.h"
#include "pg/subscribe/locked_group.h"

PG_FUNCTION_INFO_V1(qlog_dump_definitions);
PG_FUNCTION_INFO_V1(qlog_restore_definition);
PG_FUNCTION_INFO_V1(qlog_keep_definitions);

/* A function that a dump may name. The exact argument types keep overloads from being called. */
typedef struct Restorable
{
	const char *function;
	const char *call;			/* what follows the schema in its SELECT */
	bool		(*role_is_usable) (char *role); /* for $2, or NULL if that is no role */
} Restorable;

/* Does this owner, a quoted identifier, exist, and may the current role give a queue to it? */
static bool
dump_owner_is_usable(char *role)
{
	List	   *names;
	Oid			owner = InvalidOid;

	if (SplitIdentifierString(role, '.', &names) && list_length(names) == 1)
		owner = get_role_oid(linitial(names), true);
	return OidIsValid(owner) && has_privs_of_role(GetUserId(), owner);
}

static bool
dump_grantee_exists(char *role)
{
	return strcmp(role, "public") == 0 || OidIsValid(get_role_oid(role, true));
}

static const Restorable restorables[] = {
	{"queue_create", "queue_create($1, $2::pg_catalog.jsonb, false)", NULL},
	{"queue_owner", "queue_owner($1, $2::pg_catalog.regrole)", dump_owner_is_usable},
	{"queue_grant", "queue_grant($1, $2, $3)", dump_grantee_exists},
	{"queue_revoke", "queue_revoke($1, $2, $3)", dump_grantee_exists},
	{"queue_subscribe", "queue_subscribe($1, $2, $3)", NULL},
	{"queue_pause", "queue_pause($1, $2)", NULL},
	{QLOG_CALL_SET_GROUP, "queue_set($1, key, value, $2) FROM pg_catalog.jsonb_each_text($3::pg_catalog.jsonb)", NULL},
	{QLOG_CALL_PAUSE_GROUP, "queue_pause($1, 'pop'::pg_catalog.text, $2)", NULL}
};

/* Append the row of one queue as a JSON object. */
static void
dump_append_queue(StringInfo json, const QlogListed *listed)
{
	List	   *calls = qlog_definition_now(&listed->queue);
	ListCell   *cell;

	appendStringInfoString(json, json->len == 0 ? "{\"queue\":" : ",{\"queue\":");
	escape_json(json, pnstrdup(listed->name.text, listed->name.len));
	appendStringInfoString(json, ",\"calls\":[");
	foreach(cell, calls)
	{
		const QlogCall *call = lfirst(cell);

		appendStringInfo(json, "%s[\"%s\",", foreach_current_index(cell) == 0 ? "" : ",", call->function);
		escape_json(json, call->first);
		appendStringInfoChar(json, ',');
		escape_json(json, call->second == NULL ? "" : call->second);
		appendStringInfoChar(json, ']');
	}
	appendStringInfoString(json, "]}");
}

/* Append all queues. As with tables, a lacking privilege fails the dump and does not thin it out. */
static void
dump_append_queues(StringInfo json)
{
	bool		reads_all = has_privs_of_role(GetUserId(), ROLE_PG_READ_ALL_DATA);
	uint32		n;
	uint64	   *ids = qlog_list_visible(&n);

	for (uint32 i = 0; i < n; i++)
	{
		QlogListed	listed;

		CHECK_FOR_INTERRUPTS();
		if (!qlog_list_get(ids[i], &listed))
			continue;
		if (!reads_all && !qlog_acl_sees(&listed.queue))
			ereport(ERROR,
					(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
					 errmsg("permission denied to dump the definitions of all queues"),
					 errhint("Dump as a member of pg_read_all_data, or use --exclude-table-data='*.qlog_dumped_queues'.")));
		dump_append_queue(json, &listed);
	}
}

/* Can the queues be read, now or after the start that is under way? */
static bool
dump_is_possible(void)
{
	return qlog_shared != NULL && !qlog_shared->no_launcher && !qlog_gate_start_fails();
}

/* Return all rows of 1.0 as a JSON array. Tables must remain dumpable while qlog is out of service. */
Datum
qlog_dump_definitions(PG_FUNCTION_ARGS)
{
	StringInfoData json;

	(void) fcinfo;
	initStringInfo(&json);
	if (dump_is_possible())
	{
		qlog_enter_read();
		dump_append_queues(&json);
	}
	else
		ereport(WARNING,
				(errmsg("the dump lacks the definitions of queues"),
				 errdetail("The extension qlog is not in service on this server.")));
	PG_RETURN_TEXT_P(cstring_to_text(psprintf("[%s]", json.data)));
}

/*
 * Carry out one call. The caller is connected to SPI. A missing role is no error: dumps are often
 * restored without their roles, and one error would undo all queues.
 */
static void
dump_restore_call(const char *schema, Datum queue, const QlogCall *call)
{
	const char *function = call->function;
	const Restorable *restorable = NULL;
	Oid			types[] = {TEXTOID, TEXTOID, TEXTOID};
	Datum		values[] = {queue, CStringGetTextDatum(call->first), CStringGetTextDatum(call->second == NULL ? "" : call->second)};
	char	   *statement;

	for (size_t i = 0; i < lengthof(restorables); i++)
		if (strcmp(restorables[i].function, function) == 0)
			restorable = &restorables[i];
	if (restorable == NULL)
		qlog_arg_invalid("calls", "It names a function that does not define a queue.");
	if (restorable->role_is_usable != NULL && !restorable->role_is_usable(pstrdup(call->first)))
	{
		ereport(WARNING,
				(errmsg("skipping %s() for queue \"%s\"", function, TextDatumGetCString(queue)),
				 errdetail("Role %s does not exist, or the current role cannot act for it.", call->first)));
		return;
	}
	if (strcmp(function, "queue_create") == 0)
		values[1] = CStringGetTextDatum(qlog_options_make_settable(call->first));
	statement = psprintf("SELECT %s.%s", quote_identifier(schema), restorable->call);
	if (SPI_execute_with_args(statement, lengthof(types), types, values, NULL, false, 0) != SPI_OK_SELECT)
		ereport(ERROR,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg_internal("could not run \"%s\"", statement)));
}

/* Return a column of the inserted row. Any role can attach the trigger to any table of its own. */
static Datum
dump_column(FunctionCallInfo fcinfo, int column, Oid type)
{
	TriggerData *trigger = (TriggerData *) fcinfo->context;
	Datum		value;
	bool		null;

	if (!CALLED_AS_TRIGGER(fcinfo) || !TRIGGER_FIRED_FOR_ROW(trigger->tg_event) ||
		SPI_gettypeid(RelationGetDescr(trigger->tg_relation), column) != type)
		ereport(ERROR,
				(errcode(ERRCODE_E_R_I_E_TRIGGER_PROTOCOL_VIOLATED),
				 errmsg("qlog_restore_definition() must be a row trigger on qlog_dumped_queues")));
	value = SPI_getbinval(trigger->tg_trigtuple, RelationGetDescr(trigger->tg_relation), column, &null);
	if (null)
		qlog_arg_missing(SPI_fname(RelationGetDescr(trigger->tg_relation), column));
	return value;
}

/*
 * Return the calls with the privileges last, because the other calls may need what the owner gives up. Revokes precede
 * grants, because the grants may need the owner's place in the ACL.
 */
static List *
dump_order_calls(const List *calls)
{
	List	   *others = NIL;
	List	   *revokes = NIL;
	List	   *grants = NIL;

	for (int i = 0; i < list_length(calls); i++)
	{
		QlogCall   *call = list_nth(calls, i);

		if (strcmp(call->function, "queue_revoke") == 0)
			revokes = lappend(revokes, call);
		else if (strcmp(call->function, "queue_grant") == 0)
			grants = lappend(grants, call);
		else
			others = lappend(others, call);
	}
	return list_concat(list_concat(others, revokes), grants);
}

/* The dump's messages may have come first, and then wait in the default group until their own groups are subscribed. */
static void
dump_drop_group(FunctionCallInfo fcinfo, Datum queue, const char *group)
{
	qlog_longer_form_check_texts(fcinfo, "queue_unsubscribe", 2);
	(void) qlog_group_drop(qlog_queue_name(queue), qlog_partition_name(CStringGetTextDatum(group)), /* force */ true);
}

/* Carry out QlogCalls on the queue of the trigger's row. */
static void
dump_restore_calls(FunctionCallInfo fcinfo, List *calls)
{
	Datum		name = dump_column(fcinfo, 1, TEXTOID);
	char	   *schema = get_namespace_name(get_func_namespace(fcinfo->flinfo->fn_oid));
	List	   *ordered = dump_order_calls(calls);

	(void) SPI_connect();
	for (int i = 0; i < list_length(ordered); i++)
	{
		const QlogCall *call = list_nth(ordered, i);

		if (strcmp(call->function, "queue_unsubscribe") == 0)
			dump_drop_group(fcinfo, name, call->first);
		else
			dump_restore_call(schema, name, call);
	}
	(void) SPI_finish();
}

/*
 * Give its definition to a queue that was made for the dump's own messages. The options take the place
 * of the first call, which would create the queue.
 */
static void
dump_define_late(FunctionCallInfo fcinfo, QlogName name, const QcOptions *options, List *calls)
{
	QlogQueue	queue;
	bool		flagged;

	qlog_alter_begin(name, true, ShareUpdateExclusiveLock, &queue);
	flagged = qlog_task_flag_is_set(&queue.options);

	/* Messages that have brought their numbers have raised the counter. */
	if (options->value[QC_OPT_NUMBERED] != queue.options.value[QC_OPT_NUMBERED] && qlog_number_last(&queue) == 0)
		ereport(WARNING,
				(errmsg("the messages that queue \"%.*s\" has already got have no numbers", QLOG_NAME(name)),
				 errhint("To number them, restore the rows of qlog_dumped_queues before those of other tables.")));
	queue.options = *options;
	qlog_options_inherit(&queue.options);
	qlog_task_flag_stage(&queue, name, flagged);
	dump_restore_calls(fcinfo, list_delete_first(calls));
}

/* Calls of the same function have the same number of arguments. */
static bool
dump_has_call(const List *calls, const QlogCall *call)
{
	for (int i = 0; i < list_length(calls); i++)
	{
		const QlogCall *other = list_nth(calls, i);

		if (strcmp(call->function, other->function) == 0 && strcmp(call->first, other->first) == 0 &&
			(call->second == NULL || strcmp(call->second, other->second) == 0))
			return true;
	}
	return false;
}

/* Has this queue exactly the definition of these QlogCalls? Their order does not count, since a seek changes that of the groups. */
static bool
dump_defines_the_same(const List *calls, const QlogQueue *queue)
{
	List	   *own_calls = qlog_definition_now(queue);
	bool		same = list_length(calls) == list_length(own_calls);

	for (int i = 0; same && i < list_length(calls); i++)
		same = dump_has_call(own_calls, list_nth(calls, i));
	return same;
}

/* The trigger for INSERT: stage the queue of a row unless it exists, and note where its messages are. */
Datum
qlog_restore_definition(PG_FUNCTION_ARGS)
{
	QlogName	name = qlog_queue_name(dump_column(fcinfo, 1, TEXTOID));
	TriggerData *trigger = (TriggerData *) fcinfo->context;
	bool		stores = qlog_stored_is_table(trigger->tg_relation);
	QlogQueue	queue = {0};
	QlogStored	given = {0};
	QlogStored	row;
	List	   *calls;

	qlog_enter("qlog_restore_definition()");
	qlog_restore_before_definition(name);
	if (stores && qlog_stored_deform(trigger->tg_relation, trigger->tg_trigtuple, &given))
	{
		QlogQueue	dumped = {0};
		List	   *groups = qlog_stored_decode(&given, GetUserId(), &dumped);

		calls = qlog_definition(&dumped, groups, qlog_stored_decode_definitions(&given, &dumped));

		/* The rows of the messages bring the definitions too, and mostly come first. */
		if (qlog_queue_find(name, &queue) && dump_defines_the_same(calls, &queue))
			return PointerGetDatum(NULL);
		if (qlog_queue_find(name, &queue) && qlog_restore_awaits_definition(name, &queue, &dumped.options))
		{
			dump_define_late(fcinfo, name, &dumped.options, calls);
			return PointerGetDatum(NULL);
		}
	}
	else
		calls = qlog_definition_read_calls(dump_column(fcinfo, 2, TEXTARRAYOID));
	if (qlog_queue_find(name, &queue))
	{
		ereport(WARNING,
				(errmsg("queue \"%.*s\" already exists and keeps its definition", QLOG_NAME(name))));
		return PointerGetDatum(NULL);
	}
	dump_restore_calls(fcinfo, calls);
	if (stores && qlog_queue_find(name, &queue))
	{
		qlog_stored_encode(trigger->tg_relation, name, &queue, &row);
		row.left_behind = given.home != NULL ? given.home : "the database of which the dump was made";
		qlog_stored_write(trigger->tg_relation, &row);
	}
	return PointerGetDatum(NULL);
}

/* Give these groups of a subscriber's queue the pauses and options that the publisher now has for them. */
static void
dump_follow_definitions(const QlogStored *given, const QlogQueue *queue, const List *groups)
{
	List	   *definitions = qlog_stored_decode_definitions(given, queue);

	if (definitions == NIL && qlog_group_definitions(queue->id) == NIL)
		return;
	for (int i = 0; i < list_length(groups); i++)
	{
		const QlogGroupDefinition *definition = qlog_group_definitions_entry(&definitions, strVal(list_nth(groups, i)));
		QlogLockedGroup group;

		qlog_locked_group(given->name, definition->name, &group);
		qlog_group_definition_stage(queue->id, group.id, group.found == QLOG_GROUP_OWN, definition);
	}
}

/* Give a subscriber's queue the definition that the publisher now has for it. */
static void
dump_follow_publisher(FunctionCallInfo fcinfo, const QlogStored *given)
{
	QlogQueue	queue;
	List	   *calls = NIL;
	List	   *had;
	List	   *wanted;
	bool		flagged;
	ListCell   *cell;

	qlog_enter("qlog_keep_definitions()");
	qlog_alter_begin(given->name, true, ShareUpdateExclusiveLock, &queue);
	had = qlog_definition_groups(&queue);
	flagged = qlog_task_flag_is_set(&queue.options);
	wanted = qlog_stored_decode(given, queue.owner, &queue);
	qlog_acl_lock_roles(&queue);
	qlog_task_flag_stage(&queue, given->name, flagged);
	foreach(cell, had)
	{
		if (!list_member(wanted, lfirst(cell)))
			calls = qlog_definition_add(calls, "queue_unsubscribe", strVal(lfirst(cell)), NULL);
	}
	foreach(cell, wanted)
	{
		if (!list_member(had, lfirst(cell)))
			calls = qlog_definition_add(calls, "queue_subscribe", strVal(lfirst(cell)), "oldest");
	}
	dump_restore_calls(fcinfo, calls);
	dump_follow_definitions(given, &queue, wanted);
}

/*
 * Handle the UPDATE or DELETE of a row, which takes effect only for a row of 1.0 that was restored
 * with the trigger disabled. A subscriber's queue follows the publisher until it is first used.
 */
static HeapTuple
dump_keep_row(FunctionCallInfo fcinfo, TriggerData *trigger)
{
	bool		update = TRIGGER_FIRED_BY_UPDATE(trigger->tg_event);
	QlogStored	old;
	QlogStored	given;

	if (!qlog_stored_deform(trigger->tg_relation, trigger->tg_trigtuple, &old))
		return update ? NULL : trigger->tg_trigtuple;
	if (update && IsLogicalWorker() && old.left_behind != NULL && !old.warned &&
		qlog_stored_deform(trigger->tg_relation, trigger->tg_newtuple, &given))
		dump_follow_publisher(fcinfo, &given);
	return NULL;
}

/*
 * Before a TRUNCATE, create the queues that only have rows. After it, write the rows of all queues.
 * An empty table may be truncated while qlog is out of service, because our scripts do that.
 */
static void
dump_keep_table(TriggerData *trigger)
{
	QlogStored	row;

	if (TRIGGER_FIRED_BEFORE(trigger->tg_event))
	{
		if (!qlog_stored_next(trigger->tg_relation, (QlogName) {"", 0}, &row))
			return;
		qlog_enter("TRUNCATE");
		(void) qlog_queue_create_stored(QLOG_STRANDED_REFUSE);
	}
	else if (qlog_shared != NULL && qlog_gate_serves())
		qlog_record_all(trigger->tg_relation);
	else
		ereport(WARNING,
				(errmsg("the definitions of existing queues are not stored yet, so a dump would lack them"),
				 errdetail("qlog is out of service."),
				 errhint("Once qlog is in service again, run TRUNCATE %s, which stores them.", RelationGetRelationName(trigger->tg_relation))));
}

/* The trigger for UPDATE, DELETE and TRUNCATE, so that tools which empty every table lose nothing. */
Datum
qlog_keep_definitions(PG_FUNCTION_ARGS)
{
	TriggerData *trigger = (TriggerData *) fcinfo->context;

	if (!CALLED_AS_TRIGGER(fcinfo) || !qlog_stored_is_table(trigger->tg_relation) ||
		!(TRIGGER_FIRED_BY_TRUNCATE(trigger->tg_event) || TRIGGER_FIRED_FOR_ROW(trigger->tg_event)))
		ereport(ERROR,
				(errcode(ERRCODE_E_R_I_E_TRIGGER_PROTOCOL_VIOLATED),
				 errmsg("qlog_keep_definitions() must be a trigger on qlog_dumped_queues")));
	if (TRIGGER_FIRED_FOR_ROW(trigger->tg_event))
		return PointerGetDatum(dump_keep_row(fcinfo, trigger));
	dump_keep_table(trigger);
	return PointerGetDatum(NULL);
}
