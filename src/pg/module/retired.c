/*
 * retired.c
 *		The C functions that only the scripts of earlier releases name.
 *
 * pg_upgrade declares them again, and so does the chain of updates. Both fail if a symbol is missing.
 */
#include "postgres.h"

#include "fmgr.h"

PG_FUNCTION_INFO_V1(pgmq_count_left);
PG_FUNCTION_INFO_V1(pgmq_messages);
PG_FUNCTION_INFO_V1(qlog_router_name_routines);

Datum
pgmq_count_left(PG_FUNCTION_ARGS)
{
	(void) fcinfo;
	ereport(ERROR,
			(errcode(ERRCODE_UNDEFINED_FUNCTION),
			 errmsg("the extension \"pgmq\" is outdated"),
			 errhint("As a superuser, run ALTER EXTENSION pgmq UPDATE.")));
	pg_unreachable();
}

/* pg_dump calls this for each queue. */
Datum
pgmq_messages(PG_FUNCTION_ARGS)
{
	return pgmq_count_left(fcinfo);
}

/* This event trigger fires on ALTER EXTENSION too, so an error would prevent the update that drops it. */
Datum
qlog_router_name_routines(PG_FUNCTION_ARGS)
{
	(void) fcinfo;
	PG_RETURN_VOID();
}
