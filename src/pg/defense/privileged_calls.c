/*
 * privileged_calls.c
 *		The hook of the function manager (privileged_calls.h).
 */
#include "pg/defense/privileged_calls.h"

#include "postgres.h"

#include "catalog/dependency.h"
#include "catalog/pg_proc.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "utils/hsearch.h"

#include "pg/catalog/extension_lock.h"
#include "pg/catalog/jobs_version.h"

/* The extension of a function that this process has called. The functions of applications have entries too. */
typedef struct CalledFunction
{
	Oid			function;		/* the key */
	Oid			extension;
	QlogExtension which;
} CalledFunction;

static HTAB *called_functions = NULL;
static fmgr_hook_type previous_hook = NULL;

/* Read the function's extension from the catalogs, and remember it. */
static const CalledFunction *
privileged_look_up(Oid function)
{
	Oid			extension = getExtensionOfObject(ProcedureRelationId, function);
	QlogExtension which = qlog_extension_identify(extension);
	CalledFunction *called;

	/* A dropped function belongs to no extension, but could still run from the caches. */
	if (!qlog_object_exists(ProcedureRelationId, function))
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_FUNCTION),
				 errmsg("function with OID %u does not exist", function),
				 errdetail("It was dropped during this statement.")));
	called = hash_search(called_functions, &function, HASH_ENTER, NULL);
	called->extension = extension;
	called->which = which;
	return called;
}

/* If the function belongs to one of our extensions, lock that. */
static void
privileged_lock_extension_of(Oid function)
{
	const CalledFunction *called;

	if (called_functions == NULL)
	{
		HASHCTL		sizes = {.keysize = sizeof(Oid), .entrysize = sizeof(CalledFunction)};

		called_functions = hash_create("qlog called functions", 64, &sizes, HASH_ELEM | HASH_BLOBS);
	}
	called = hash_search(called_functions, &function, HASH_FIND, NULL);
	if (called == NULL)
		called = privileged_look_up(function);

	/* If that extension is gone, the function was dropped with it, or has left it before. */
	while (called->which != QLOG_EXTENSION_OTHER && qlog_extension_lock(called->which) != called->extension)
		called = privileged_look_up(function);
}

/* The fmgr_hook. At the start of a SECURITY DEFINER function, the current role is already its owner. */
static void
privileged_hook(FmgrHookEventType event, FmgrInfo *function, Datum *state)
{
	/* Triggers and calls from C do not pass the check of the object access hook. */
	if (event == FHET_START)
		qlog_jobs_refuse_outdated_function(function->fn_oid);
	if (event == FHET_START && !IsBinaryUpgrade && superuser())
		privileged_lock_extension_of(function->fn_oid);
	if (previous_hook != NULL)
		previous_hook(event, function, state);
}

void
qlog_privileged_calls_init(void)
{
	previous_hook = fmgr_hook;
	fmgr_hook = privileged_hook;
	qlog_extension_lock_init();
	qlog_jobs_version_init();
}
