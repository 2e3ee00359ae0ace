/*
 * columns.c
 *		Building result rows in memory of their own (columns.h).
 */
#include "pg/past/columns.h"

#include "utils/memutils.h"

#include "pg/base/compat.h"
#include "pg/shared/gate.h"

QlogPastCall
qlog_past_call(FunctionCallInfo fcinfo, bool needs_texts)
{
	qlog_enter_read();
	InitMaterializedSRF(fcinfo, 0);
	return (QlogPastCall)
	{
		fcinfo, qlog_past_scope(fcinfo->args[0], needs_texts), AllocSetContextCreate(CurrentMemoryContext, "qlog history row", ALLOCSET_DEFAULT_SIZES), NULL
	};
}

QlogRow
qlog_past_begin_row(QlogPastCall *call)
{
	call->caller = MemoryContextSwitchTo(call->row_context);
	return (QlogRow) {0};
}

void
qlog_past_end_row(QlogPastCall *call, QlogRow *row)
{
	qlog_row_put(call->fcinfo, row);
	MemoryContextSwitchTo(call->caller);
	MemoryContextReset(call->row_context);
}

void
qlog_past_add_time(QlogRow *row, int64 time)
{
	TimestampTz value = time == PG_INT64_MIN ? DT_NOBEGIN : time == PG_INT64_MAX ? DT_NOEND : qlog_timestamptz(time);

	qlog_row_add_if(row, time != 0, TimestampTzGetDatum(value));
}
