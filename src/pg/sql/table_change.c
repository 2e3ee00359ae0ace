/*
 * table_change.c
 *		The foreign-data wrapper of qlog_messages (table.h).
 */
#include "pg/sql/table.h"

PG_FUNCTION_INFO_V1(qlog_messages_handler);

Datum
qlog_messages_handler(PG_FUNCTION_ARGS)
{
	FdwRoutine *routine = makeNode(FdwRoutine);

	(void) fcinfo;
	qlog_table_scan_routines(routine, false);
	PG_RETURN_POINTER(routine);
}
