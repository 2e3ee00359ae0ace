/*
 * omitted.c
 *		Telling an omitted argument from a NULL (omitted.h).
 */
#include "pg/base/omitted.h"

#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/uuid.h"

/* The mark of an omitted argument, as an id and as a partition. */
static pg_uuid_t mark;
static char *mark_text;

void
qlog_omitted_init(void)
{
	Datum		shown;

	/* qlog_random would fill its pool in the postmaster. */
	if (!pg_strong_random(mark.data, UUID_LEN))
		ereport(ERROR,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg("could not generate random values")));
	shown = DirectFunctionCall1(uuid_out, UUIDPGetDatum(&mark));
	DefineCustomStringVariable("qlog.omitted", "Internal: the default of the arguments that mean all if they are omitted.", NULL,
							   &mark_text, MemoryContextStrdup(TopMemoryContext, DatumGetCString(shown)), PGC_INTERNAL,
							   GUC_NO_SHOW_ALL | GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE, NULL, NULL, NULL);
}

bool
qlog_omits_partition(FunctionCallInfo fcinfo, int n)
{
	if (PG_ARGISNULL(n))
		ereport(ERROR,
				(errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
				 errmsg("argument \"partition\" must not be null"),
				 errdetail("A lookup that finds no row gives NULL, which must not be taken for all partitions."),
				 errhint("Omit the argument to mean all partitions, or pass '' for the default partition.")));
	return strcmp(TextDatumGetCString(PG_GETARG_DATUM(n)), mark_text) == 0;
}

bool
qlog_omits_ids(FunctionCallInfo fcinfo, int n)
{
	ArrayType  *ids;

	if (PG_ARGISNULL(n))
		qlog_refuse_null_ids();
	ids = PG_GETARG_ARRAYTYPE_P(n);
	return ARR_NDIM(ids) == 1 && ARR_DIMS(ids)[0] == 1 && !ARR_HASNULL(ids) && memcmp(ARR_DATA_PTR(ids), mark.data, UUID_LEN) == 0;
}

void
qlog_refuse_null_ids(void)
{
	ereport(ERROR,
			(errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
			 errmsg("argument \"message_ids\" must not be null"),
			 errdetail("array_agg() of no rows gives NULL, which must not be taken for all messages."),
			 errhint("Omit the argument to mean all messages. For a list that may be empty, pass coalesce(..., '{}').")));
}
