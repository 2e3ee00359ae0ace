/*
 * debug.c
 *		SQL functions of a build with the meter, such as a debug build. They are no part of the
 *		extension: a test declares them (test/perl/QlogNode.pm).
 */
#include "postgres.h"

#ifdef QLOG_METER

#include "funcapi.h"
#include "storage/lwlock.h"
#include "utils/builtins.h"
#include "utils/tuplestore.h"

#include "pg/base/compat.h"
#include "pg/log/rmgr.h"
#include "pg/shared/debug_time.h"
#include "pg/shared/gate.h"
#include "pg/shared/lock_meter.h"
#include "pg/shared/section_meter.h"

PG_FUNCTION_INFO_V1(qlog_debug_holds);
PG_FUNCTION_INFO_V1(qlog_debug_block_wal);

/*
 * One row for each function that has held the state lock, in any process, since the previous call
 * or the start of the server. CPU time and page faults are measured from the first call on.
 */
Datum
qlog_debug_holds(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	QlogMeterRow *rows = palloc(QLOG_METER_CALLERS * sizeof(QlogMeterRow));

	qlog_enter_read();
	InitMaterializedSRF(fcinfo, 0);
	qlog_meter_take(rows);
	for (const QlogMeterRow *row = rows; row < rows + QLOG_METER_CALLERS; row++)
	{
		Datum		values[7];
		bool		nulls[7] = {false};

		if (row->function == NULL)
			continue;
		values[0] = CStringGetTextDatum(psprintf("%s:%s", row->file, row->function));
		values[1] = Int64GetDatum((int64) row->holds);
		values[2] = Int64GetDatum((int64) row->slow_holds);
		values[3] = Int64GetDatum((int64) row->max_steps);
		values[4] = Int64GetDatum((int64) row->max_cpu_us);
		values[5] = Int64GetDatum((int64) row->max_faults);
		values[6] = Int64GetDatum((int64) row->exclusive_ns);
		tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
	}
	return (Datum) 0;
}

PG_FUNCTION_INFO_V1(qlog_debug_sections);

/*
 * One row for each serial section, with the holds and waits of all processes since the previous
 * call. The argument is cpu_only of qlog_sections_take().
 */
Datum
qlog_debug_sections(PG_FUNCTION_ARGS)
{
	static const char *const names[QLOG_SECTION_COUNT] = {"state lock", "write lock", "turn in the WAL"};
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	QlogSectionSum sums[QLOG_SECTION_COUNT];

	qlog_gate_check();
	InitMaterializedSRF(fcinfo, 0);
	qlog_sections_take(sums, PG_GETARG_BOOL(0));
	for (int i = 0; i < QLOG_SECTION_COUNT; i++)
	{
		Datum		values[5];
		bool		nulls[5] = {false};

		values[0] = CStringGetTextDatum(names[i]);
		values[1] = Int64GetDatum((int64) sums[i].holds);
		values[2] = Int64GetDatum((int64) sums[i].held_ns);
		values[3] = Int64GetDatum((int64) sums[i].waited_ns);
		values[4] = Int64GetDatum((int64) sums[i].longest_wait_ns);
		tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
	}
	return (Datum) 0;
}

PG_FUNCTION_INFO_V1(qlog_debug_steps);

/* The steps that this session has taken under the state lock. */
Datum
qlog_debug_steps(PG_FUNCTION_ARGS)
{
	(void) fcinfo;
	PG_RETURN_INT64((int64) qlog_meter_own_steps());
}

PG_FUNCTION_INFO_V1(qlog_debug_wal);

/* Insert a WAL record of our resource manager, of any kind and with any body. */
Datum
qlog_debug_wal(PG_FUNCTION_ARGS)
{
	bytea	   *body = PG_GETARG_BYTEA_PP(1);

	qlog_enter("qlog_debug_wal()");
	(void) qlog_wal_entry((QcWalKind) PG_GETARG_INT32(0), (uint8 *) VARDATA_ANY(body), VARSIZE_ANY_EXHDR(body));
	PG_RETURN_VOID();
}

/* Take WALWriteLock and keep it, so that no process can flush the WAL. The test kills this one. */
Datum
qlog_debug_block_wal(PG_FUNCTION_ARGS)
{
	(void) fcinfo;
	qlog_gate_check();
	LWLockAcquire(WALWriteLock, LW_EXCLUSIVE);
	PG_RETURN_VOID();
}

#ifdef QLOG_DEBUG

PG_FUNCTION_INFO_V1(qlog_debug_advance_clock);

/* Advance qlog's clocks by the argument, in microseconds. */
Datum
qlog_debug_advance_clock(PG_FUNCTION_ARGS)
{
	qlog_gate_check();
	qlog_debug_time_advance(PG_GETARG_INT64(0));
	PG_RETURN_VOID();
}

PG_FUNCTION_INFO_V1(qlog_debug_run_duty);

/* Let the duty of this name do all that is due. Returns false if there is none that runs in steps. */
Datum
qlog_debug_run_duty(PG_FUNCTION_ARGS)
{
	const char *name = text_to_cstring(PG_GETARG_TEXT_PP(0));

	qlog_gate_check();
	for (int duty = 0; duty < QLOG_WORKER_COUNT; duty++)
	{
		/* The guards have a loop of their own. */
		if (strcmp(name, qlog_duty_names[duty]) != 0 || strstr(name, "guard") != nullptr)
			continue;
		qlog_debug_duty_await(duty);
		PG_RETURN_BOOL(true);
	}
	PG_RETURN_BOOL(false);
}

#endif							/* QLOG_DEBUG */
#endif							/* QLOG_METER */
