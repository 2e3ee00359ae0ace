/*
 * admin.c
 *		Who may call the functions that concern the whole server.
 */
#include "pg/catalog/admin.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_extension.h"
#include "catalog/pg_init_privs.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/regproc.h"
#include "utils/rel.h"
#include "utils/syscache.h"

#include "pg/catalog/schemas.h"

/* Does the ACL have an item for exactly this grantee? The ACL may be NULL. */
static bool
admin_acl_names(const Acl *acl, Oid grantee)
{
	for (int i = 0; acl != NULL && i < ACL_NUM(acl); i++)
	{
		if (ACL_DAT(acl)[i].ai_grantee == grantee)
			return true;
	}
	return false;
}

/* Return a palloc'd copy of the ACL in a row of pg_proc. */
static Acl *
admin_function_acl(HeapTuple function)
{
	bool		null;
	Datum		acl = SysCacheGetAttr(PROCOID, function, Anum_pg_proc_proacl, &null);

	return null ? acldefault(OBJECT_FUNCTION, ((Form_pg_proc) GETSTRUCT(function))->proowner) : DatumGetAclPCopy(acl);
}

/*
 * Return the ACL that a function had when our script revoked it from PUBLIC, or NULL. That ACL
 * includes what default privileges had added.
 */
static Acl *
admin_initial_acl(Oid function)
{
	Relation	relation = table_open(InitPrivsRelationId, AccessShareLock);
	ScanKeyData keys[2];
	SysScanDesc scan;
	HeapTuple	tuple;
	Acl		   *acl = NULL;
	bool		null;

	ScanKeyInit(&keys[0], Anum_pg_init_privs_objoid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(function));
	ScanKeyInit(&keys[1], Anum_pg_init_privs_classoid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(ProcedureRelationId));
	scan = systable_beginscan(relation, InitPrivsObjIndexId, true, NULL, 2, keys);
	tuple = systable_getnext(scan);
	if (HeapTupleIsValid(tuple))
		acl = DatumGetAclPCopy(heap_getattr(tuple, Anum_pg_init_privs_initprivs, RelationGetDescr(relation), &null));
	systable_endscan(scan);
	table_close(relation, AccessShareLock);
	return acl;
}

/*
 * Was the grantee given all functions of the schema at once? No catalog records that. But nobody
 * picks the most harmless function, a trigger function and the most dangerous one for one role.
 */
static bool
admin_granted_everything(Oid schema, Oid grantee)
{
	static const struct
	{
		const char *name;
		int			nargs;
		Oid			types[2];
	}			witnesses[] = {{"qlog_version", 0, {0}}, {"queue_push_row", 0, {0}}, {"qlog_repair", 2, {TEXTOID, BOOLOID}}};
	bool		all = true;

	for (size_t i = 0; all && i < lengthof(witnesses); i++)
	{
		HeapTuple	witness = SearchSysCache3(PROCNAMEARGSNSP, CStringGetDatum(witnesses[i].name),
											  PointerGetDatum(buildoidvector(witnesses[i].types, witnesses[i].nargs)),
											  ObjectIdGetDatum(schema));

		if (!HeapTupleIsValid(witness))
			return false;
		all = admin_acl_names(admin_function_acl(witness), grantee);
		ReleaseSysCache(witness);
	}
	return all;
}

/* Does the current role own the function, or benefit from a GRANT that singled the function out? */
static bool
admin_was_chosen(HeapTuple function)
{
	Form_pg_proc row = (Form_pg_proc) GETSTRUCT(function);
	Acl		   *acl = admin_function_acl(function);
	Acl		   *initial = admin_initial_acl(row->oid);

	for (int i = 0; i < ACL_NUM(acl); i++)
	{
		Oid			grantee = ACL_DAT(acl)[i].ai_grantee;

		if ((grantee == ACL_ID_PUBLIC || has_privs_of_role(GetUserId(), grantee)) &&
			!admin_acl_names(initial, grantee) && !admin_granted_everything(row->pronamespace, grantee))
			return true;
	}
	return has_privs_of_role(GetUserId(), row->proowner);
}

void
qlog_admin_check(FunctionCallInfo fcinfo, Oid role)
{
	HeapTuple	function;

	if (role == QLOG_SUPERUSERS ? superuser() : has_privs_of_role(GetUserId(), role))
		return;
	function = SearchSysCache1(PROCOID, ObjectIdGetDatum(fcinfo->flinfo->fn_oid));
	if (!HeapTupleIsValid(function))
		elog(ERROR, "cache lookup failed for function %u", fcinfo->flinfo->fn_oid);
	if (!admin_was_chosen(function))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("permission denied for function %s", NameStr(((Form_pg_proc) GETSTRUCT(function))->proname)),
				 errdetail("Default privileges and a GRANT on all functions of a schema do not count for this function."),
				 role == QLOG_SUPERUSERS ? errhint("Call it as a superuser.") :
				 errhint("A superuser can run: GRANT %s TO %s;", GetUserNameFromId(role, false),
						 quote_identifier(GetUserNameFromId(GetUserId(), false)))));
	ReleaseSysCache(function);
}

List *
qlog_admin_before_revoke(const Node *statement)
{
	const GrantStmt *revoke = (const GrantStmt *) statement;
	List	   *schemas;
	List	   *roles = NIL;

	if (!IsA(statement, GrantStmt) || revoke->is_grant || (revoke->objtype != OBJECT_FUNCTION && revoke->objtype != OBJECT_ROUTINE))
		return NIL;
	schemas = qlog_schemas_of(QLOG_EXTENSION_QLOG);
	for (int i = 0; schemas != NIL && i < list_length(revoke->grantees); i++)
	{
		const RoleSpec *grantee = list_nth(revoke->grantees, i);
		Oid			role = grantee->roletype == ROLESPEC_PUBLIC ? ACL_ID_PUBLIC : get_rolespec_oid(grantee, false);

		if (admin_granted_everything(linitial_oid(schemas), role))
			roles = list_append_unique_oid(roles, role);
	}
	return roles;
}

/* Has our script closed this function to PUBLIC, and a later GRANT given it to the role? */
static bool
admin_was_granted(Oid function, Oid role)
{
	Acl		   *initial = admin_initial_acl(function);
	HeapTuple	row = SearchSysCacheCopy1(PROCOID, ObjectIdGetDatum(function));

	if (row == NULL || initial == NULL || admin_acl_names(initial, ACL_ID_PUBLIC))
		return false;
	return admin_acl_names(admin_function_acl(row), role) && !admin_acl_names(initial, role);
}

/* Warn if the role has grants on functions for administrators. */
static void
admin_warn_of_grants(Oid role)
{
	const char *name = role == ACL_ID_PUBLIC ? "PUBLIC" : quote_identifier(GetUserNameFromId(role, false));
	List	   *members = qlog_dependents_of(ExtensionRelationId, qlog_extension_oid());
	StringInfo	functions = makeStringInfo();
	ListCell   *cell;

	foreach(cell, members)
	{
		Form_pg_depend member = lfirst(cell);

		if (member->classid == ProcedureRelationId && admin_was_granted(member->objid, role))
			appendStringInfo(functions, "%s%s", functions->len > 0 ? ", " : "", format_procedure(member->objid));
	}
	if (functions->len > 0)
		ereport(WARNING,
				(errmsg("%s can now call functions of qlog for administrators", name),
				 errdetail("A grant on all functions does not count for these, but what is left of it looks like grants on single functions."),
				 errhint("Run: REVOKE EXECUTE ON FUNCTION %s FROM %s;", functions->data, name)));
}

void
qlog_admin_after_revoke(const List *roles)
{
	List	   *schemas;

	if (roles == NIL)
		return;
	CommandCounterIncrement();
	schemas = qlog_schemas_of(QLOG_EXTENSION_QLOG);
	for (int i = 0; schemas != NIL && i < list_length(roles); i++)
	{
		if (!admin_granted_everything(linitial_oid(schemas), list_nth_oid(roles, i)))
			admin_warn_of_grants(list_nth_oid(roles, i));
	}
}
