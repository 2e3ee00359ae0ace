/*
 * retired.c
 *		The C functions that only the scripts of earlier releases name.
 *
 * pg_upgrade declares them again, and so does the chain of updates. Both fail if a symbol is missing.
 */
#include "postgres.h"

#include "fmgr.h"

#include "pg/catalog/jobs_version.h"

PG_FUNCTION_INFO_V1(pgmq_count_left);
PG_FUNCTION_INFO_V1(pgmq_messages);
PG_FUNCTION_INFO_V1(qlog_router_name_routines);
PG_FUNCTION_INFO_V1(queue_ack);
PG_FUNCTION_INFO_V1(queue_cancel_delayed);
PG_FUNCTION_INFO_V1(queue_purge);
PG_FUNCTION_INFO_V1(queue_purge_dead);
PG_FUNCTION_INFO_V1(queue_redrive);
PG_FUNCTION_INFO_V1(queue_reject);
PG_FUNCTION_INFO_V1(queue_seek);
PG_FUNCTION_INFO_V1(queue_transaction);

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

/*
 * The declarations that call the following functions pass NULL for an omitted argument. Today's
 * refuse NULL, and call the C functions that have a version behind their name.
 */
Datum
queue_ack(FunctionCallInfo)
{
	qlog_refuse_outdated_declaration();
}

Datum
queue_cancel_delayed(FunctionCallInfo)
{
	qlog_refuse_outdated_declaration();
}

Datum
queue_purge(FunctionCallInfo)
{
	qlog_refuse_outdated_declaration();
}

Datum
queue_purge_dead(FunctionCallInfo)
{
	qlog_refuse_outdated_declaration();
}

Datum
queue_redrive(FunctionCallInfo)
{
	qlog_refuse_outdated_declaration();
}

Datum
queue_reject(FunctionCallInfo)
{
	qlog_refuse_outdated_declaration();
}

Datum
queue_seek(FunctionCallInfo)
{
	qlog_refuse_outdated_declaration();
}

Datum
queue_transaction(FunctionCallInfo)
{
	qlog_refuse_outdated_declaration();
}
