/*
 * prepare.c
 *		Finding and checking a handler's function, and keeping all that its calls need (prepare.h).
 *
 * The result is a QlogPrepared, which a process reuses until a catalog change makes it out of
 * date. A handler that fails a check is "held": it takes no messages until the cause is gone.
 * "Outcomes" are the function's results, which the extension qlog_jobs stores if the handler asks
 * for that.
 */
#include "pg/handler/prepare.h"

#include "access/htup_details.h"
#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/objectaccess.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "commands/extension.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/catcache.h"
#include "utils/fmgroids.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/regproc.h"
#include "utils/syscache.h"
#include "utils/typcache.h"
#include "utils/varlena.h"

#include "pg/base/args.h"
#include "pg/base/compat.h"
#include "pg/base/row.h"
#include "pg/catalog/extension.h"
#include "pg/catalog/jobs_version.h"
#include "pg/catalog/tasks.h"
#include "pg/handler/search_path.h"
#include "pg/handler/trust.h"

/* A stored name has the type without its schema, so that it stays right when the extension moves. */
static const char *const type_names[QLOG_TAKES_OTHER] = {"json", "jsonb", "text", "bytea", "", "qlog_message", "qlog_message[]"};

static QlogTaskQuery read_handler = {
	.sql = "SELECT function, owner, owner_name, batch, timeout, outcomes, stamp FROM @qlog_stored_handlers"
	" WHERE queue = $2 AND consumer_group = $3",
	.types = {TEXTOID, TEXTOID}
};

enum
{
	COLUMN_FUNCTION,
	COLUMN_OWNER,
	COLUMN_OWNER_NAME,
	COLUMN_BATCH,
	COLUMN_TIMEOUT,
	COLUMN_OUTCOMES,
	COLUMN_ORIGIN
};

/* Counts the changes of functions, schemas, roles and handlers. It is 0 until they are watched. */
static uint64 catalog_version;
static Oid	handlers_table;

/* Syscache callback: make all prepared handlers out of date. */
static void
prepare_on_catalog_change(Datum arg, int cache, uint32 hash)
{
	(void) arg;
	(void) cache;
	(void) hash;
	catalog_version++;
}

/*
 * Relcache callback: make all prepared handlers out of date if the table of handlers is
 * invalidated.
 */
static void
prepare_on_table_change(Datum arg, Oid table)
{
	(void) arg;

	/* InvalidOid stands for all tables. */
	if (!OidIsValid(table) || table == handlers_table)
		catalog_version++;
}

/*
 * Register the invalidation callbacks that advance catalog_version. That is 0 only until this
 * call.
 */
static void
prepare_watch_catalogs(void)
{
	static const int caches[] = {PROCOID, NAMESPACEOID, AUTHOID, AUTHMEMROLEMEM, DATABASEOID};

	for (size_t i = 0; i < lengthof(caches); i++)
		CacheRegisterSyscacheCallback(caches[i], prepare_on_catalog_change, (Datum) 0);
	CacheRegisterRelcacheCallback(prepare_on_table_change, (Datum) 0);
	catalog_version = 1;
}

/*
 * Is the handler prepared, and has no function, schema, role, database or handler changed since?
 * This processes pending invalidations first.
 */
bool
qlog_prepare_is_current(const QlogPrepared *prepared)
{
	AcceptInvalidationMessages();
	return prepared->version == catalog_version && prepared->version != 0;
}

/*
 * Return qlog's schema, or InvalidOid if the database has no table of handlers. That table's OID
 * is cached in handlers_table, and is looked up again if it is no longer valid.
 */
static Oid
prepare_qlog_schema(void)
{
	if (!OidIsValid(get_rel_namespace(handlers_table)))
		handlers_table = qlog_extension_relation("qlog_stored_handlers");
	return get_rel_namespace(handlers_table);
}

/*
 * Return the SQL type for a kind of handler argument, or InvalidOid for QLOG_TAKES_NOTHING. The
 * array is in the order of QlogTakes.
 */
static Oid
prepare_argument_type(QlogTakes takes)
{
	static const Oid payloads[] = {JSONOID, JSONBOID, TEXTOID, BYTEAOID, InvalidOid};
	Oid			message;

	if (takes < QLOG_TAKES_MESSAGE)
		return payloads[takes];
	message = GetSysCacheOid2(TYPENAMENSP, Anum_pg_type_oid, CStringGetDatum("qlog_message"), ObjectIdGetDatum(prepare_qlog_schema()));
	return takes == QLOG_TAKES_MESSAGE ? message : get_array_type(message);
}

/* Classify a function by its argument types. QLOG_TAKES_OTHER means that it cannot be a handler. */
static QlogTakes
prepare_takes(int nargs, const Oid *types)
{
	QlogTakes	takes = QLOG_TAKES_JSON;

	if (nargs == 0)
		return QLOG_TAKES_NOTHING;
	if (nargs != 1)
		return QLOG_TAKES_OTHER;
	while (takes < QLOG_TAKES_OTHER && types[0] != prepare_argument_type(takes))
		takes++;
	return takes;
}

/*
 * Resolve the argument "function" of handler_set(), a name with or without an argument type, to
 * the function's OID. Raises an error if no function has the name, or if several overloads could
 * take the message. The caller must still check the function with qlog_prepare_function().
 */
Oid
qlog_prepare_find(text *name)
{
	char	   *given = text_to_cstring(name);
	FuncCandidateList all;
	Oid			found = InvalidOid;
	Oid			without_argument = InvalidOid;

	/* A name with argument types needs no search. */
	if (given[0] != '\0' && given[strlen(given) - 1] == ')')
		return DatumGetObjectId(DirectFunctionCall1(regprocedurein, CStringGetDatum(given)));

	/* Look at all functions of this name, with any number of arguments. */
	all = FuncnameGetCandidates(textToQualifiedNameList(name), -1, NIL, false, false, false, false QLOG_SINCE_19(&(int) {0}));
	if (all == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_FUNCTION),
				 errmsg("function \"%s\" does not exist", qlog_excerpt(given)),
				 errhint("Create the function first, or give its schema.")));
	for (FuncCandidateList each = all; each != NULL; each = each->next)
	{
		QlogTakes	takes = prepare_takes(each->nargs, each->args);

		if (takes == QLOG_TAKES_NOTHING)
			without_argument = each->oid;
		if (takes == QLOG_TAKES_NOTHING || takes == QLOG_TAKES_OTHER)
			continue;
		if (OidIsValid(found))
			ereport(ERROR,
					(errcode(ERRCODE_AMBIGUOUS_FUNCTION),
					 errmsg("more than one function named \"%s\" could be the handler", given),
					 errhint("Give the type of the argument too, as in %s.", format_procedure(found))));
		found = each->oid;
	}

	/*
	 * Prefer a function that takes the message to one without arguments. If neither exists, return
	 * any candidate, so that the caller's check can say what is wrong with it.
	 */
	if (OidIsValid(found))
		return found;
	return OidIsValid(without_argument) ? without_argument : all->oid;
}

/* Return the function with exactly these arguments, or InvalidOid. */
static Oid
prepare_lookup(Oid schema, const char *name, const Oid *types, int n)
{
	return GetSysCacheOid3(PROCNAMEARGSNSP, Anum_pg_proc_oid, CStringGetDatum(name),
						   PointerGetDatum(buildoidvector(types, n)), ObjectIdGetDatum(schema));
}

/*
 * Return the OID of the function that a handler's row names, or raise an error. The stored name
 * has the form schema.function(type).
 */
static Oid
prepare_find_stored(const char *name)
{
	Oid			function = InvalidOid;

	/* Find the kind of argument whose type stands in the parentheses. */
	for (QlogTakes takes = QLOG_TAKES_JSON; takes < QLOG_TAKES_OTHER; takes++)
	{
		const char *argument = strrchr(name, '(');
		Oid			type = prepare_argument_type(takes);
		int			nargs = takes == QLOG_TAKES_NOTHING ? 0 : 1;
		List	   *parts;

		if (argument == NULL || strcmp(argument, psprintf("(%s)", type_names[takes])) != 0)
			continue;

		/* What stands before the type must be a schema and a name. */
		if (!SplitIdentifierString(pnstrdup(name, argument - name), '.', &parts) || list_length(parts) != 2)
			continue;
		function = prepare_lookup(get_namespace_oid(linitial(parts), true), lsecond(parts), &type, nargs);
	}
	if (!OidIsValid(function))
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_FUNCTION),
				 errmsg("function %s does not exist", name)));
	return function;
}

/* Say why a routine of this kind and with this result cannot be a handler, or return NULL. */
static const char *
prepare_fault(Form_pg_proc form, const QlogPrepared *prepared)
{
	Oid			result = form->prorettype;

	if (form->prokind != PROKIND_FUNCTION)
		return "A handler must be a plain function, because it runs in the transaction of the acknowledgement.";
	if (prepared->takes == QLOG_TAKES_OTHER)
		return "A handler takes no argument, or one of type json, jsonb, text, bytea, qlog_message or qlog_message[].";
	if (form->proretset)
		return "A handler must not return a set.";
	if (get_typtype(result) == TYPTYPE_PSEUDO && result != VOIDOID && result != RECORDOID)
		return "A handler must return void or an ordinary value.";
	if (isAnyTempNamespace(form->pronamespace))
		return "Other sessions cannot call a temporary function.";
	return NULL;
}

/* Raise an error unless the current role may use the function's schema and execute the function. */
static void
prepare_check_privileges(Form_pg_proc form, const char *name)
{
	if (!DatumGetBool(DirectFunctionCall2(has_schema_privilege_id, ObjectIdGetDatum(form->pronamespace), CStringGetTextDatum("USAGE"))))
		aclcheck_error(ACLCHECK_NO_PRIV, OBJECT_SCHEMA, get_namespace_name(form->pronamespace));
	if (!DatumGetBool(DirectFunctionCall2(has_function_privilege_id, ObjectIdGetDatum(form->oid), CStringGetTextDatum("EXECUTE"))))
		aclcheck_error(ACLCHECK_NO_PRIV, OBJECT_FUNCTION, name);
	InvokeFunctionExecuteHook(form->oid);
}

/*
 * Return the OID of job_ack_batch() of the extension qlog_jobs, or InvalidOid. Any role could have
 * created a function of that name, so it must be a member of the extension.
 */
static Oid
prepare_find_job_ack(void)
{
	static const Oid types[] = {TEXTOID, INT8OID, UUIDARRAYOID, TEXTARRAYOID, INT4ARRAYOID, TEXTARRAYOID, FLOAT8ARRAYOID,
		TEXTOID, INTERVALOID, BOOLOID};
	CatCList   *all = SearchSysCacheList1(PROCNAMEARGSNSP, CStringGetDatum("job_ack_batch"));
	Oid			extension = all->n_members > 0 ? get_extension_oid("qlog_jobs", true) : InvalidOid;
	Oid			found = InvalidOid;

	for (int i = 0; OidIsValid(extension) && i < all->n_members; i++)
	{
		Form_pg_proc form = (Form_pg_proc) GETSTRUCT(&all->members[i]->tuple);

		if (form->pronargs != lengthof(types) || memcmp(form->proargtypes.values, types, sizeof(types)) != 0)
			continue;
		if (getExtensionOfObject(ProcedureRelationId, form->oid) == extension)
			found = form->oid;
	}
	ReleaseSysCacheList(all);
	return found;
}

/*
 * Set up *info for calling a function with one argument of type `argument`, or with none if that
 * is InvalidOid. A dummy call expression is attached, because some functions, such as to_json(),
 * read their argument and result types from it.
 */
static void
prepare_calls(FmgrInfo *info, Oid function, Oid argument)
{
	Oid			collation = get_typcollation(argument);
	List	   *values = OidIsValid(argument) ? list_make1(makeVar(1, 1, argument, -1, collation, 0)) : NIL;

	fmgr_info(function, info);
	fmgr_info_set_expr((Node *) makeFuncExpr(function, get_func_rettype(function), values, InvalidOid, collation, COERCE_EXPLICIT_CALL), info);
}

/*
 * If qlog_jobs is installed, set up the two functions that store a job's result:
 * prepared->job_ack_batch and, if there is a result for each job, prepared->to_json. `result` is
 * the return type of the handler's function. Returns the schema of qlog_jobs, or InvalidOid.
 */
static Oid
prepare_outcomes(Oid result, QlogPrepared *prepared)
{
	Oid			job_ack_batch = prepare_find_job_ack();
	Oid			of_one_job = prepared->takes == QLOG_TAKES_MESSAGES ? get_element_type(result) : result;

	prepared->has_jobs = qlog_jobs_is_usable();
	if (!OidIsValid(job_ack_batch))
		return InvalidOid;
	fmgr_info(job_ack_batch, &prepared->job_ack_batch);
	if (OidIsValid(of_one_job) && of_one_job != VOIDOID)
		prepare_calls(&prepared->to_json, F_TO_JSON, of_one_job);
	return get_func_namespace(job_ack_batch);
}

/*
 * Check that the current role may use a function as a handler, and fill in what its calls need:
 * the fields of *prepared from `name` on. Raises an error if a check fails.
 */
void
qlog_prepare_function(Oid function, QlogPrepared *prepared)
{
	HeapTuple	row = SearchSysCacheCopy1(PROCOID, ObjectIdGetDatum(function));
	Form_pg_proc form;
	const char *fault;
	Oid			schemas[4];

	if (row == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_FUNCTION),
				 errmsg("function with OID %u does not exist", function)));

	/* Check the kind of the function, its argument and its result. */
	form = (Form_pg_proc) GETSTRUCT(row);
	prepared->takes = prepare_takes(form->pronargs, form->proargtypes.values);
	fault = prepare_fault(form, prepared);
	if (fault != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_WRONG_OBJECT_TYPE),
				 errmsg("%s cannot be a handler", format_procedure(function)),
				 errhint("%s", fault)));
	prepared->name = psprintf("%s(%s)", quote_qualified_identifier(get_namespace_name(form->pronamespace), NameStr(form->proname)),
							  type_names[prepared->takes]);

	/* The role must be allowed to call it, and no untrusted role may be able to replace it. */
	prepare_check_privileges(form, prepared->name);
	qlog_trust_check(row, prepared->name);

	/* Set up the calls. */
	prepare_calls(&prepared->function, function, prepare_argument_type(prepared->takes));
	prepared->message_type = lookup_rowtype_tupdesc_copy(prepare_argument_type(QLOG_TAKES_MESSAGE), -1);

	/*
	 * The search path begins with the function's schema, public, and the schemas of qlog and
	 * qlog_jobs.
	 */
	schemas[0] = form->pronamespace;
	schemas[1] = get_namespace_oid("public", true);
	schemas[2] = prepare_qlog_schema();
	schemas[3] = prepare_outcomes(form->prorettype, prepared);
	prepared->search_path = qlog_search_path_build(schemas, lengthof(schemas), !qlog_trust_has_own_path(row), &prepared->left_out);

	/* A function with a SET search_path clause does not miss the schemas that ours leaves out. */
	if (qlog_trust_has_own_path(row))
		prepared->left_out = NIL;
}

/*
 * Raise an error unless the results of a prepared function can be stored: qlog_jobs must be
 * installed, and the function must return void or a result for each job.
 */
void
qlog_prepare_check_outcomes(const QlogPrepared *prepared)
{
	qlog_jobs_refuse_outdated();
	if (!OidIsValid(prepared->job_ack_batch.fn_oid))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("a handler with outcomes needs the extension \"qlog_jobs\""),
				 errhint("As a superuser, run CREATE EXTENSION qlog_jobs SCHEMA %s.", quote_identifier(get_namespace_name(prepare_qlog_schema())))));
	if (!OidIsValid(prepared->to_json.fn_oid) && get_func_rettype(prepared->function.fn_oid) != VOIDOID)
		ereport(ERROR,
				(errcode(ERRCODE_WRONG_OBJECT_TYPE),
				 errmsg("%s cannot be a handler with outcomes", prepared->name),
				 errhint("A function that takes qlog_message[] must return void, or an array with a result for each message.")));
}

/*
 * Like qlog_prepare_check_outcomes(), but for the function name in a handler's row. No privilege
 * on the function is checked, because the current role need not be the handler's owner.
 */
void
qlog_prepare_check_stored_outcomes(const char *name)
{
	QlogPrepared prepared = {.name = pstrdup(name),.function.fn_oid = prepare_find_stored(name)};
	Oid		   *types;
	int			nargs;
	Oid			result = get_func_signature(prepared.function.fn_oid, &types, &nargs);

	prepared.takes = prepare_takes(nargs, types);
	(void) prepare_outcomes(result, &prepared);
	qlog_prepare_check_outcomes(&prepared);
}

/* Raise the error that says why the handler cannot run. */
static void
prepare_raise_held(const char *reason)
{
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("the handler is held, because %s", reason)));
}

/*
 * Read the row of a queue's and group's handler, check it, and fill in *prepared. Returns false if
 * there is no such handler, or if it belongs to another role, which is then in prepared->owner.
 * Raises an error if the handler cannot run.
 */
bool
qlog_prepare_handler(QlogName queue, QlogName group, QlogPrepared *prepared)
{
	Datum		key[] = {qlog_text_datum(queue.text, queue.len), qlog_text_datum(group.text, group.len)};
	uint64		version;
	QlogTaskRows rows;
	const Datum *row;
	const char *why_held;

	memset(prepared, 0, sizeof(*prepared));
	if (catalog_version == 0)
		prepare_watch_catalogs();
	if (!OidIsValid(prepare_qlog_schema()))
		return false;

	/* Note the version first, so that a change during the checks leaves the result out of date. */
	version = catalog_version;
	rows = qlog_tasks_query(&read_handler, key, NULL);
	if (rows.count == 0)
		return false;
	row = rows.values[0];

	/* A row must not run if it was copied from another database, or has lost its owner. */
	prepared->owner = DatumGetObjectId(row[COLUMN_OWNER]);
	why_held = qlog_tasks_why_held(DatumGetInt64(row[COLUMN_ORIGIN]), prepared->owner, NameStr(*DatumGetName(row[COLUMN_OWNER_NAME])));
	if (why_held != NULL)
		prepare_raise_held(why_held);
	if (prepared->owner != GetUserId())
		return false;

	/* A background process must not go on after its role has lost the right to connect. */
	if (MyBackendType != B_BACKEND)
		why_held = qlog_trust_why_no_login();
	if (why_held != NULL)
		prepare_raise_held(why_held);

	/* A restored row may have any values, so clamp the batch size and check the timeout. */
	prepared->batch = (uint32) Min(Max(DatumGetInt32(row[COLUMN_BATCH]), 1), QLOG_BATCH_MAX);
	prepared->timeout_ms = (int) (qlog_interval_us(DatumGetIntervalP(row[COLUMN_TIMEOUT]), "timeout", 1000, QLOG_TIMEOUT_MAX) / 1000);
	prepared->outcomes = (NullableDatum) {row[COLUMN_OUTCOMES], rows.nulls[0][COLUMN_OUTCOMES]};
	qlog_prepare_function(prepare_find_stored(TextDatumGetCString(row[COLUMN_FUNCTION])), prepared);
	if (!prepared->outcomes.isnull)
		qlog_prepare_check_outcomes(prepared);
	prepared->version = version;
	return true;
}
