/*
 * planted.c
 *		Refusing the functions, operators and types that another role has "planted" on the search
 *		path of our SQL, where they would run with the rights of a superuser (planted.h).
 */
#include "pg/defense/planted.h"

#include "access/htup_details.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/objectaddress.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/catcache.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

#include "pg/base/compat.h"
#include "pg/catalog/extension.h"
#include "pg/catalog/owners.h"

#define JOBS_SCHEMA "_qlog_jobs"

/*
 * `changes` counts the invalidations of functions, operators and types. `clean_at` is its value at
 * the last check that found nothing in _qlog_jobs. While the two are equal, that result holds.
 */
static uint64 changes = 1;
static uint64 clean_at = 0;

/* Syscache callback: have the schema _qlog_jobs checked again at its next use. */
static void
planted_note_change(Datum arg, int cache, uint32 hash)
{
	(void) arg;
	(void) cache;
	(void) hash;
	changes++;
}

/*
 * Could SQL call this function, operator or type by mistake? We assume so for any operator. A
 * function or type must have the name of a built-in function, or of one of our extensions. If
 * `schema` is valid, the SQL calls only those of our functions that are in that schema.
 */
static bool
planted_may_match(const FormData_pg_depend *object, Oid schema)
{
	HeapTuple	row;
	NameData	name;
	CatCList   *functions;
	bool		found = false;

	if (object->classid == OperatorRelationId)
		return true;

	/* Get the object's name. If the object has just been dropped, it is harmless. */
	row = SearchSysCacheCopy1(object->classid == TypeRelationId ? TYPEOID : PROCOID, ObjectIdGetDatum(object->objid));
	if (row == NULL)
		return false;
	if (object->classid == TypeRelationId)
		name = ((Form_pg_type) GETSTRUCT(row))->typname;
	else
		name = ((Form_pg_proc) GETSTRUCT(row))->proname;

	functions = SearchSysCacheList1(PROCNAMEARGSNSP, NameGetDatum(&name));
	for (int i = 0; i < functions->n_members && !found; i++)
	{
		Form_pg_proc function = (Form_pg_proc) GETSTRUCT(&functions->members[i]->tuple);

		found = function->pronamespace == PG_CATALOG_NAMESPACE ||
			((!OidIsValid(schema) || function->pronamespace == schema) && qlog_extensions_have(ProcedureRelationId, function->oid));
	}
	ReleaseSysCacheList(functions);
	return found;
}

/*
 * Return the pg_depend row of a function, operator or type in the schema that an untrusted role
 * owns and that SQL could call by mistake, or NULL. A role is untrusted unless it may become
 * `runner`, as which the SQL runs. If `role` is valid, only the objects of roles whose privileges
 * it has count.
 */
static Form_pg_depend
planted_find(Oid schema, Oid runner, Oid role)
{
	Oid			jobs_schema = schema == get_namespace_oid(JOBS_SCHEMA, true) ? schema : InvalidOid;
	List	   *objects = qlog_dependents_of(NamespaceRelationId, schema);
	ListCell   *cell;

	foreach(cell, objects)
	{
		Form_pg_depend object = lfirst(cell);
		Oid			owner;

		/*
		 * A type counts because PostgreSQL may read a call with one argument as a cast to a
		 * domain.
		 */
		if (object->classid != ProcedureRelationId && object->classid != OperatorRelationId && object->classid != TypeRelationId)
			continue;
		owner = qlog_owner_of(object->classid, object->objid);

		/* An object without an owner has just been dropped. */
		if (!OidIsValid(owner))
			continue;

		/* The objects of trusted roles and of qlog's extensions are harmless. */
		if (QLOG_MAY_SET_ROLE(owner, runner) || qlog_extensions_have(object->classid, object->objid))
			continue;
		if (OidIsValid(role) && !has_privs_of_role(role, owner))
			continue;
		if (planted_may_match(object, jobs_schema))
			return object;
	}
	return NULL;
}

/*
 * Describe an object for an error. The name is qualified, because PostgreSQL may be in the middle
 * of computing the search path.
 */
static const char *
planted_name(const FormData_pg_depend *object)
{
	ObjectAddress address = {.classId = object->classid, .objectId = object->objid};

	return psprintf("%s %s", getObjectTypeDescription(&address, false), getObjectIdentity(&address, false));
}

/*
 * Raise an error if _qlog_jobs has an untrusted role's object that our SQL could call. A clean
 * result is cached until a function, operator or type changes.
 */
void
qlog_planted_check_jobs(void)
{
	Oid			schema = get_namespace_oid(JOBS_SCHEMA, true);
	uint64		seen = changes;
	Form_pg_depend object;

	/* Without the extension, any role could have made a schema of that name. */
	if (clean_at == changes || !OidIsValid(schema) || !qlog_extensions_have(NamespaceRelationId, schema))
		return;
	object = planted_find(schema, qlog_owner_of(NamespaceRelationId, schema), InvalidOid);
	if (object != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("schema \"" JOBS_SCHEMA "\" has an object of role \"%s\"",
						GetUserNameFromId(qlog_owner_of(object->classid, object->objid), false)),
				 errdetail("qlog_jobs could run %s with the rights of a superuser.", planted_name(object)),
				 errhint("Drop that object, or move it to another schema.")));
	clean_at = seen;
}

/*
 * If the schema that is being put on the search path is _qlog_jobs, check it for untrusted
 * objects, unless a clean result is cached.
 */
void
qlog_planted_check_path(Oid schema)
{
	if (clean_at != changes && schema == get_namespace_oid(JOBS_SCHEMA, true))
		qlog_planted_check_jobs();
}

/*
 * After DDL by an ordinary role, raise an error if that role now has an object in _qlog_jobs that
 * our SQL could call by mistake.
 */
void
qlog_planted_check_statement(NodeTag statement)
{
	Oid			schema;
	Form_pg_depend object;

	/*
	 * Only these statements can create a function, operator or type, or give one a new name or
	 * schema.
	 */
	switch (statement)
	{
		case T_AlterObjectSchemaStmt:
		case T_CreateDomainStmt:
		case T_CreateEnumStmt:
		case T_CreateExtensionStmt:
		case T_CreateFunctionStmt:
		case T_CreateRangeStmt:
		case T_CompositeTypeStmt:
		case T_DefineStmt:
		case T_RenameStmt:
			break;
		default:
			return;
	}
	schema = get_namespace_oid(JOBS_SCHEMA, true);
	if (superuser() || !OidIsValid(schema) || !qlog_extensions_have(NamespaceRelationId, schema))
		return;

	/* Make the statement's catalog changes visible, and search the role's objects. */
	CommandCounterIncrement();
	object = planted_find(schema, qlog_owner_of(NamespaceRelationId, schema), GetUserId());
	if (object != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("only the owner of schema \"" JOBS_SCHEMA "\" can overload a function or operator in it"),
				 errdetail("qlog_jobs could run %s with the rights of a superuser.", planted_name(object)),
				 errhint("Put that object into another schema.")));
}

void
qlog_planted_warn_handler(Oid schema)
{
	Form_pg_depend object = planted_find(schema, GetUserId(), InvalidOid);

	if (object != NULL)
		ereport(WARNING,
				(errmsg("a handler of role \"%s\" could run %s of role \"%s\"", GetUserNameFromId(GetUserId(), false),
						planted_name(object), GetUserNameFromId(qlog_owner_of(object->classid, object->objid), false)),
				 errdetail("That object is on the handler's search path, and can take the place of one that is built in or qlog's."),
				 errhint("Drop that object or change its owner, or use ALTER FUNCTION ... SET search_path for the handler's function.")));
}

/* Install the callbacks that invalidate the cached check of _qlog_jobs. */
void
qlog_planted_init(void)
{
	CacheRegisterSyscacheCallback(PROCOID, planted_note_change, (Datum) 0);
	CacheRegisterSyscacheCallback(OPEROID, planted_note_change, (Datum) 0);
	CacheRegisterSyscacheCallback(TYPEOID, planted_note_change, (Datum) 0);
}
