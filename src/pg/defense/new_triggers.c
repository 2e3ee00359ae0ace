/*
 * new_triggers.c
 *		The checks of CREATE TRIGGER and of new foreign keys (new_triggers.h).
 */
#include "pg/defense/new_triggers.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_trigger.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/regproc.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

#include "pg/base/compat.h"
#include "pg/catalog/extension.h"
#include "pg/catalog/owners.h"
#include "pg/defense/foreign_keys.h"
#include "pg/defense/trigger_trust.h"
#include "pg/defense/triggers.h"

/*
 * Read a new trigger's row of pg_trigger into *trigger, as far as the checks need it, and return
 * its relation. Only SnapshotSelf sees that row.
 */
static Oid
new_trigger_read(Oid oid, Trigger *trigger)
{
	Relation	catalog = table_open(TriggerRelationId, AccessShareLock);
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;
	Form_pg_trigger row;
	Datum		condition;
	bool		null;
	Oid			relation;

	ScanKeyInit(&key, Anum_pg_trigger_oid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(oid));
	scan = systable_beginscan(catalog, TriggerOidIndexId, true, SnapshotSelf, 1, &key);
	tuple = systable_getnext(scan);
	if (!HeapTupleIsValid(tuple))
		elog(ERROR, "could not find trigger %u", oid);

	row = (Form_pg_trigger) GETSTRUCT(tuple);
	relation = row->tgrelid;
	trigger->tgname = pstrdup(NameStr(row->tgname));
	trigger->tgtype = row->tgtype;
	trigger->tgfoid = row->tgfoid;
	trigger->tgisinternal = row->tgisinternal;
	trigger->tgconstrrelid = row->tgconstrrelid;
	condition = heap_getattr(tuple, Anum_pg_trigger_tgqual, RelationGetDescr(catalog), &null);
	trigger->tgqual = null ? NULL : TextDatumGetCString(condition);

	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	return relation;
}

/*
 * Raise an error if a new trigger, on any table, calls a SECURITY DEFINER function of our
 * extensions and the current role may not become the function's owner.
 *
 * Such a function would run the casts of the table's columns, which the table's owner has chosen,
 * with the rights of the function's owner.
 */
static void
new_trigger_check_function(Oid function)
{
	HeapTuple	tuple = SearchSysCacheCopy1(PROCOID, ObjectIdGetDatum(function));
	Form_pg_proc row;

	if (!HeapTupleIsValid(tuple))
		elog(ERROR, "cache lookup failed for function %u", function);
	row = (Form_pg_proc) GETSTRUCT(tuple);
	if (row->prosecdef && !QLOG_MAY_SET_ROLE(GetUserId(), row->proowner) && qlog_extensions_have(ProcedureRelationId, function))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("only the owner of function %s can use it in a trigger", format_procedure(function)),
				 errdetail("It is internal to an extension of qlog, and runs with the rights of its owner."),
				 errhint("Do without the trigger.")));
	heap_freetuple(tuple);
}

/*
 * Check a trigger that the current command has just created or replaced, which may be an internal
 * trigger of a foreign key. On a relation of our extensions, only the owner may use CREATE
 * TRIGGER, and a trigger that would run an untrusted role's code draws a warning or an error.
 */
void
qlog_new_trigger_check(Oid oid)
{
	Trigger		trigger = {0};
	Oid			relation = new_trigger_read(oid, &trigger);
	Oid			owner;
	const char *reason;

	new_trigger_check_function(trigger.tgfoid);
	if (!qlog_triggers_guards(relation))
		return;
	owner = qlog_owner_of(RelationRelationId, relation);

	/*
	 * Refuse any other role's CREATE TRIGGER. Even with a trusted function, the role could choose
	 * the function's arguments, or replace one of qlog's own triggers.
	 */
	if (!trigger.tgisinternal && !QLOG_MAY_SET_ROLE(GetUserId(), owner))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("only the owner of \"%s\" can create a trigger on it", get_rel_name(relation)),
				 errdetail("It belongs to an extension of qlog, and its triggers run with the rights of other roles."),
				 errhint("Ask a superuser to create the trigger and its function.")));

	/* qlog never fires an untrusted trigger (triggers.h), so tell the user now. */
	reason = qlog_trigger_why_untrusted(&trigger, owner);
	if (reason == NULL)
		return;
	if (!qlog_trigger_serves_foreign_key(&trigger))
	{
		ereport(WARNING,
				(errmsg("qlog will not fire trigger \"%s\" on \"%s\"", trigger.tgname, get_rel_name(relation)),
				 errdetail_internal("%s", reason),
				 errhint("Drop the trigger, or let a superuser review its code and own it.")));
		return;
	}

	/*
	 * A foreign key has one trigger for DELETE and one for UPDATE, so report only the first. The
	 * owner gets just a warning, so that its dumps can be restored.
	 */
	if (TRIGGER_FOR_DELETE(trigger.tgtype))
		ereport(qlog_keys_may_add(relation) ? WARNING : ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("qlog cannot enforce a foreign key that refers to \"%s\"", get_rel_name(relation)),
				 errdetail_internal("%s", reason),
				 errhint("Do without the foreign key.")));
}
