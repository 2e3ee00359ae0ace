/*
 * messages.c
 *		pgmq._messages, which gives pg_dump the rows of a queue's table.
 *
 * pg_dump forbids its session to read views and foreign tables, because they can run their owner's code.
 * This function runs none.
 */
#include "postgres.h"

#include "funcapi.h"
#include "utils/memutils.h"

#include "pg/base/compat.h"
#include "pg/pgmq/record.h"
#include "pg/shared/gate.h"

PG_FUNCTION_INFO_V1(pgmq_messages);

Datum
pgmq_messages(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "qlog dumped message", ALLOCSET_DEFAULT_SIZES);
	PgmqQueue	queue;
	QlogBacklog *scan;
	const QlogBacklogRow *row;

	qlog_enter_read();
	qlog_pgmq_open(fcinfo, ACL_SELECT, &queue);
	InitMaterializedSRF(fcinfo, 0);
	scan = qlog_pgmq_scan_all(&queue, qlog_backlog_horizon(), true);
	while (scan != NULL && (row = qlog_backlog_next(scan)) != NULL)
	{
		MemoryContext caller = MemoryContextSwitchTo(context);
		PgmqRecord	record;

		qlog_pgmq_record(&row->message, qlog_pgmq_standing(row), true, &record);
		tuplestore_putvalues(result->setResult, result->setDesc, record.values, record.nulls);
		MemoryContextSwitchTo(caller);
		MemoryContextReset(context);
	}
	MemoryContextDelete(context);
	return (Datum) 0;
}
