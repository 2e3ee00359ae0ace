/*
 * repack.c
 *		Calling the trigger of pg_repack for a row that qlog has written (repack.h).
 */
#include "pg/catalog/repack.h"

#include "catalog/dependency.h"
#include "catalog/pg_proc.h"
#include "commands/extension.h"
#include "commands/trigger.h"
#include "fmgr.h"
#include "utils/rel.h"

#define TRIGGER_NAME "repack_trigger"

/* Return a copy of pg_repack's trigger on the table, or NULL if it has none. */
static Trigger *
repack_find_trigger(Relation table)
{
	/* Reading the catalogs may rebuild the table's own list. */
	TriggerDesc *triggers = CopyTriggerDesc(table->trigdesc);

	for (int i = 0; triggers != NULL && i < triggers->numtriggers; i++)
	{
		Trigger    *trigger = &triggers->triggers[i];
		Oid			extension;

		if (strcmp(trigger->tgname, TRIGGER_NAME) != 0)
			continue;

		/* The name alone would let any function run. */
		extension = getExtensionOfObject(ProcedureRelationId, trigger->tgfoid);
		if (OidIsValid(extension) && extension == get_extension_oid("pg_repack", true))
			return trigger;
	}
	return NULL;
}

/* The trigger gets what PostgreSQL gives one that fires AFTER the change, FOR EACH ROW. */
void
qlog_repack_report(Relation table, HeapTuple before, HeapTuple after)
{
	TriggerData call = {.type = T_TriggerData, .tg_relation = table, .tg_trigger = repack_find_trigger(table)};
	FmgrInfo	function;

	LOCAL_FCINFO(fcinfo, 0);

	if (call.tg_trigger == NULL)
		return;
	call.tg_event = TRIGGER_EVENT_AFTER | TRIGGER_EVENT_ROW;
	call.tg_trigtuple = before != NULL ? before : after;
	if (before == NULL)
		call.tg_event |= TRIGGER_EVENT_INSERT;
	else if (after == NULL)
		call.tg_event |= TRIGGER_EVENT_DELETE;
	else
	{
		call.tg_event |= TRIGGER_EVENT_UPDATE;
		call.tg_newtuple = after;
	}
	fmgr_info(call.tg_trigger->tgfoid, &function);
	InitFunctionCallInfoData(*fcinfo, &function, 0, InvalidOid, (Node *) &call, NULL);
	(void) FunctionCallInvoke(fcinfo);
}
