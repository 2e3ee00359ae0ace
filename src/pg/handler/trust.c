/*
 * trust.c
 *		Keeping other roles from running their code as a handler's owner (trust.h).
 *
 * A role is trusted if it may become the owner anyway. Any other role is called a stranger.
 */
#include "pg/handler/trust.h"

#include "access/htup_details.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_proc.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

#include "pg/base/compat.h"

/*
 * Return NULL if the role is trusted, which means that it may become the current role anyway.
 * Otherwise return its name, or "PUBLIC", for an error.
 */
static const char *
trust_stranger(Oid role)
{
	bool		null;

	if (role == ACL_ID_PUBLIC)
		return "PUBLIC";
	if (role == ROLE_PG_DATABASE_OWNER)
	{
		HeapTuple	database = SearchSysCacheCopy1(DATABASEOID, ObjectIdGetDatum(MyDatabaseId));

		role = DatumGetObjectId(SysCacheGetAttr(DATABASEOID, database, Anum_pg_database_datdba, &null));
	}
	return QLOG_MAY_SET_ROLE(role, GetUserId()) ? NULL : quote_identifier(GetUserNameFromId(role, false));
}

/*
 * Return the name of an untrusted role that owns the schema with this pg_namespace row, or NULL.
 * If `creators` is set, an untrusted role that has CREATE on the schema counts too.
 */
static const char *
trust_stranger_in(HeapTuple schema, bool creators)
{
	const char *stranger = trust_stranger(((Form_pg_namespace) GETSTRUCT(schema))->nspowner);
	bool		null;
	Datum		grants = SysCacheGetAttr(NAMESPACEOID, schema, Anum_pg_namespace_nspacl, &null);
	const Acl  *acl;

	if (!creators || null)
		return stranger;
	acl = DatumGetAclP(grants);
	for (int i = 0; stranger == NULL && i < ACL_NUM(acl); i++)
	{
		if ((ACLITEM_GET_PRIVS(ACL_DAT(acl)[i]) & ACL_CREATE) != 0)
			stranger = trust_stranger(ACL_DAT(acl)[i].ai_grantee);
	}
	return stranger;
}

/* Return the name of an untrusted role that may create objects in the schema, or NULL. */
const char *
qlog_trust_stranger_in(Oid schema)
{
	HeapTuple	row = SearchSysCacheCopy1(NAMESPACEOID, ObjectIdGetDatum(schema));

	return row == NULL ? NULL : trust_stranger_in(row, true);
}

/*
 * Return the value of search_path in a text[] of "name=value" settings, such as proconfig, or NULL
 * if the array does not set it.
 */
char *
qlog_trust_path_in(Datum config)
{
	Datum	   *settings;
	int			n;

	deconstruct_array(DatumGetArrayTypeP(config), TEXTOID, -1, false, TYPALIGN_INT, &settings, NULL, &n);
	for (int i = 0; i < n; i++)
	{
		char	   *setting = TextDatumGetCString(settings[i]);

		if (pg_strncasecmp(setting, "search_path=", strlen("search_path=")) == 0)
			return setting + strlen("search_path=");
	}
	return NULL;
}

/* Does the function with this pg_proc row have a SET search_path clause? */
bool
qlog_trust_has_own_path(HeapTuple function)
{
	bool		null;
	Datum		config = SysCacheGetAttr(PROCOID, function, Anum_pg_proc_proconfig, &null);

	return !null && qlog_trust_path_in(config) != NULL;
}

/* Is the function independent of our search path? A body in the form of the SQL standard was bound when it was created. */
static bool
trust_needs_no_path(HeapTuple function)
{
	return qlog_trust_has_own_path(function) || !heap_attisnull(function, Anum_pg_proc_prosqlbody, NULL);
}

/*
 * Raise an error if an untrusted role could make this function run its code, by replacing the
 * function or an object that the function finds in its own schema. `function` is the pg_proc row,
 * and `name` is for the error's text.
 */
void
qlog_trust_check(HeapTuple function, const char *name)
{
	Form_pg_proc form = (Form_pg_proc) GETSTRUCT(function);
	HeapTuple	schema = SearchSysCacheCopy1(NAMESPACEOID, ObjectIdGetDatum(form->pronamespace));
	const char *owner = quote_identifier(GetUserNameFromId(GetUserId(), false));
	const char *stranger = trust_stranger(form->proowner);

	if (schema == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_FUNCTION),
				 errmsg("function %s does not exist", name)));
	if (stranger != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("function %s cannot run as %s, because its owner %s could replace it", name, owner, stranger),
				 errhint("Set the handler as the function's owner, or give the function to the handler's owner.")));

	/* The owner of the schema could drop the function and create another. */
	stranger = trust_stranger_in(schema, false);
	if (stranger != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("function %s cannot run as %s, because %s owns its schema", name, owner, stranger),
				 errhint("Set the handler as the schema's owner, or move the function to a schema of the handler's owner.")));

	/* A role with CREATE on the schema could add objects that the function finds by its path. */
	stranger = trust_stranger_in(schema, true);
	if (stranger != NULL && !trust_needs_no_path(function))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("function %s cannot run as %s, because %s may create objects in its schema", name, owner, stranger),
				 errhint("Move the function, or give it a search path with ALTER FUNCTION ... SET search_path. "
						 "If you revoke CREATE on the schema instead, also drop or take over the objects of other roles in it.")));
}

/*
 * Say why the current role, a handler's owner, could not connect to this database. Returns NULL if
 * it could.
 */
const char *
qlog_trust_why_no_login(void)
{
	HeapTuple	role = SearchSysCacheCopy1(AUTHOID, ObjectIdGetDatum(GetUserId()));

	if (role == NULL || !((Form_pg_authid) GETSTRUCT(role))->rolcanlogin)
		return psprintf("its owner \"%s\" cannot log in", GetUserNameFromId(GetUserId(), false));
	if (!DatumGetBool(DirectFunctionCall2(has_database_privilege_id, ObjectIdGetDatum(MyDatabaseId), CStringGetTextDatum("CONNECT"))))
		return psprintf("its owner \"%s\" may not connect to the database", GetUserNameFromId(GetUserId(), false));
	return NULL;
}
