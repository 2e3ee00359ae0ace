/*
 * dump.c
 *		The definitions of queues in a dump: the two ends of the table qlog_dumped_queues.
 *
 * A row has the name of a queue and its calls (pg/catalog/definition.h), three strings for each.
 * The rows are made up when pg_dump reads the table, and are carried out instead of stored when
 * they are restored. A restore calls only the functions that are listed here, as the current role.
 */
#include "postgres.h"

#include "catalog/pg_authid.h"
#include "catalog/pg_type.h"
#include "commands/trigger.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/json.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/varlena.h"

#include "pg/catalog/definition.h"
#include "pg/catalog/lookup.h"
#include "pg/shared/gate.h"
#include "pg/shared/shmem.h"

#define CALL_STRINGS 3

PG_FUNCTION_INFO_V1(qlog_dump_definitions);
PG_FUNCTION_INFO_V1(qlog_restore_definition);

/* A function that a dump may name. The exact argument types keep overloads from being called. */
typedef struct Restorable
{
	const char *function;
	const char *arguments;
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
	{"queue_create", "$1, $2::pg_catalog.jsonb, false", NULL},
	{"queue_owner", "$1, $2::pg_catalog.regrole", dump_owner_is_usable},
	{"queue_grant", "$1, $2, $3", dump_grantee_exists},
	{"queue_revoke", "$1, $2, $3", dump_grantee_exists},
	{"queue_subscribe", "$1, $2, $3", NULL},
	{"queue_pause", "$1, $2", NULL}
};

/* Append the row of one queue as a JSON object. */
static void
dump_append_queue(StringInfo json, const QlogListed *listed)
{
	List	   *calls = qlog_definition(listed);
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
	return qlog_shared != NULL && !qlog_shared->no_launcher &&
		pg_atomic_read_u32(&qlog_shared->gate) != QLOG_GATE_FAILED;
}

/* Return all rows as a JSON array. Tables must remain dumpable while qlog is out of service. */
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
 * Carry out one call, given as CALL_STRINGS texts. The caller is connected to SPI. A missing role
 * is no error: dumps are often restored without their roles, and one error would undo all queues.
 */
static void
dump_restore_call(const char *schema, Datum queue, const Datum *call)
{
	char	   *function = TextDatumGetCString(call[0]);
	const Restorable *restorable = NULL;
	Oid			types[] = {TEXTOID, TEXTOID, TEXTOID};
	Datum		values[] = {queue, call[1], call[2]};
	char	   *statement;

	for (size_t i = 0; i < lengthof(restorables); i++)
		if (strcmp(restorables[i].function, function) == 0)
			restorable = &restorables[i];
	if (restorable == NULL)
		qlog_arg_invalid("calls", "It names a function that does not define a queue.");
	if (restorable->role_is_usable != NULL && !restorable->role_is_usable(TextDatumGetCString(call[1])))
	{
		ereport(WARNING,
				(errmsg("skipping %s() for queue \"%s\"", function, TextDatumGetCString(queue)),
				 errdetail("Role %s does not exist, or the current role cannot act for it.",
						   TextDatumGetCString(call[1]))));
		return;
	}
	statement = psprintf("SELECT %s(%s)", quote_qualified_identifier(schema, function), restorable->arguments);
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

/* The trigger: stage the queue of a row unless it exists, and discard the row. */
Datum
qlog_restore_definition(PG_FUNCTION_ARGS)
{
	Datum		name = dump_column(fcinfo, 1, TEXTOID);
	ArrayType  *calls = DatumGetArrayTypeP(dump_column(fcinfo, 2, TEXTARRAYOID));
	char	   *schema = get_namespace_name(get_func_namespace(fcinfo->flinfo->fn_oid));
	QlogQueue	queue;
	Datum	   *strings;
	int			n;

	qlog_enter("qlog_restore_definition()");
	deconstruct_array(calls, TEXTOID, -1, false, TYPALIGN_INT, &strings, NULL, &n);
	if (n % CALL_STRINGS != 0)
		qlog_arg_invalid("calls", "Each call must have three elements.");
	if (qlog_queue_find(qlog_queue_name(name), &queue))
	{
		ereport(WARNING,
				(errmsg("queue \"%s\" already exists and keeps its definition", TextDatumGetCString(name))));
		return PointerGetDatum(NULL);
	}
	(void) SPI_connect();
	for (int i = 0; i < n; i += CALL_STRINGS)
		dump_restore_call(schema, name, &strings[i]);
	(void) SPI_finish();
	return PointerGetDatum(NULL);
}
