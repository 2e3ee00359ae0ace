/*
 * longer_form.c
 *		The privilege check of declarations that add arguments to a released routine.
 */
#include "pg/catalog/longer_form.h"

#include "access/htup_details.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "foreign/foreign.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/catcache.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

#include "pg/catalog/extension.h"

#define SHORT_PUSH_ARGS 8		/* up to ttl */

static bool
longer_form_may_execute(Oid routine)
{
	return DatumGetBool(DirectFunctionCall2(has_function_privilege_id, ObjectIdGetDatum(routine), CStringGetTextDatum("EXECUTE")));
}

static void
longer_form_check_execute(Form_pg_proc routine)
{
	if (!longer_form_may_execute(routine->oid))
		aclcheck_error(ACLCHECK_NO_PRIV, routine->prokind == PROKIND_PROCEDURE ? OBJECT_PROCEDURE : OBJECT_FUNCTION,
					   NameStr(routine->proname));
}

/* Returns false if there is no such routine. */
static bool
longer_form_check_signature(Oid schema, const char *name, const Oid *types, int nargs)
{
	HeapTuple	released = SearchSysCache3(PROCNAMEARGSNSP, CStringGetDatum(name), PointerGetDatum(buildoidvector(types, nargs)),
										   ObjectIdGetDatum(schema));

	if (!HeapTupleIsValid(released))
		return false;

	/* Without a list of privileges, everybody may execute a routine. */
	if (!heap_attisnull(released, Anum_pg_proc_proacl, NULL))
		longer_form_check_execute((Form_pg_proc) GETSTRUCT(released));
	ReleaseSysCache(released);
	return true;
}

/* Everybody may execute the longer forms of a push, so they must not work without a form that holds their privilege. */
static void
longer_form_require_signature(Oid schema, const char *name, const Oid *types, int nargs)
{
	if (!longer_form_check_signature(schema, name, types, nargs))
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_FUNCTION),
				 errmsg("the form of %s() with %d arguments is missing", name, nargs),
				 errdetail("Its privilege EXECUTE decides who may call the longer form."),
				 errhint("If that function of qlog was renamed or moved, undo this.")));
}

void
qlog_longer_form_check_push(FunctionCallInfo fcinfo, const char *name, Oid key_type)
{
	Oid			schema = get_func_namespace(fcinfo->flinfo->fn_oid);
	Oid		   *types;
	int			ntypes;

	(void) get_func_signature(fcinfo->flinfo->fn_oid, &types, &ntypes);
	Assert(ntypes > SHORT_PUSH_ARGS);

	/*
	 * A form for qlog_queue stands for a call of the function with the suffix _1_1, which has text
	 * for the queue, the partition and the dedup id.
	 */
	if (types[0] != TEXTOID)
	{
		char		internal[NAMEDATALEN];

		strlcpy(internal, name, sizeof(internal));
		strlcat(internal, "_1_1", sizeof(internal));
		types[0] = TEXTOID;
		types[2] = key_type;
		types[3] = key_type;
		longer_form_require_signature(schema, internal, types, SHORT_PUSH_ARGS + 1);
	}
	longer_form_require_signature(schema, name, types, SHORT_PUSH_ARGS);
}

void
qlog_longer_form_check_texts(FunctionCallInfo fcinfo, const char *name, int nargs)
{
	static const Oid types[] = {TEXTOID, TEXTOID, TEXTOID};

	Assert(nargs <= (int) lengthof(types));
	(void) longer_form_check_signature(get_func_namespace(fcinfo->flinfo->fn_oid), name, types, nargs);
}

void
qlog_longer_form_check_seek(FunctionCallInfo fcinfo)
{
	static const Oid types[] = {TEXTOID, TEXTOID, TEXTOID, INT8OID, TIMESTAMPTZOID, BOOLOID};

	(void) longer_form_check_signature(get_func_namespace(fcinfo->flinfo->fn_oid), "queue_seek", types, lengthof(types));
}

void
qlog_longer_form_check_source(FunctionCallInfo fcinfo, const char *name)
{
	(void) longer_form_check_signature(get_func_namespace(fcinfo->flinfo->fn_oid), name, NULL, 0);
}

bool
qlog_longer_form_may_create_queue(FunctionCallInfo fcinfo)
{
	static const Oid types[] = {TEXTOID, JSONBOID, BOOLOID};
	Oid			function = GetSysCacheOid3(PROCNAMEARGSNSP, Anum_pg_proc_oid, CStringGetDatum("queue_create"),
										   PointerGetDatum(buildoidvector(types, lengthof(types))),
										   ObjectIdGetDatum(get_func_namespace(fcinfo->flinfo->fn_oid)));

	return OidIsValid(function) && longer_form_may_execute(function);
}

bool
qlog_longer_form_opens_view(Oid table, const char *name, Oid reader, Oid caller, bool raise)
{
	/* A user may have made the table in any schema, but its wrapper is in that of qlog. */
	Oid			schema = get_func_namespace(GetForeignDataWrapper(GetForeignServer(GetForeignTable(table)->serverid)->fdwid)->fdwhandler);
	Oid			view = get_relname_relid(name, schema);
	Oid			function = GetSysCacheOid3(PROCNAMEARGSNSP, Anum_pg_proc_oid, CStringGetDatum(name),
										   PointerGetDatum(buildoidvector(NULL, 0)), ObjectIdGetDatum(schema));
	bool		selects = OidIsValid(view) && pg_class_aclcheck(view, reader, ACL_SELECT) == ACLCHECK_OK;
	bool		executes = OidIsValid(function) &&
		DatumGetBool(DirectFunctionCall3(has_function_privilege_id_id, ObjectIdGetDatum(caller), ObjectIdGetDatum(function),
									 CStringGetTextDatum("EXECUTE")));

	if (raise && !(selects && executes))
		aclcheck_error(ACLCHECK_NO_PRIV, selects ? OBJECT_FUNCTION : OBJECT_VIEW, name);
	return selects && executes;
}

bool
qlog_longer_form_opens_errors(void)
{
	Oid			messages = qlog_extension_relation("qlog_messages");

	return pg_class_aclcheck(messages, GetUserId(), ACL_SELECT) == ACLCHECK_OK &&
		qlog_longer_form_opens_view(messages, "qlog_dead_letters", GetUserId(), GetUserId(), false);
}

/* Check each of our routines with this name whose first argument has this type. */
static void
longer_form_check_namesakes(FunctionCallInfo fcinfo, const char *name, Oid first_type)
{
	Oid			schema = get_func_namespace(fcinfo->flinfo->fn_oid);
	CatCList   *namesakes = SearchSysCacheList1(PROCNAMEARGSNSP, CStringGetDatum(name));

	for (int i = 0; i < namesakes->n_members; i++)
	{
		Form_pg_proc routine = (Form_pg_proc) GETSTRUCT(&namesakes->members[i]->tuple);

		/*
		 * The language tells ours from a user's function of the same name, without a scan of
		 * pg_depend.
		 */
		if (routine->pronamespace != schema || routine->prolang != ClanguageId || routine->pronargs == 0 ||
			routine->proargtypes.values[0] != first_type)
			continue;
		longer_form_check_execute(routine);
	}
	ReleaseSysCacheList(namesakes);
}

void
qlog_longer_form_check(FunctionCallInfo fcinfo, const char *name, bool several)
{
	longer_form_check_namesakes(fcinfo, name, several ? TEXTARRAYOID : TEXTOID);
}

void
qlog_longer_form_check_answer(FunctionCallInfo fcinfo, const char *name)
{
	longer_form_check_namesakes(fcinfo, name, INT8OID);
}
