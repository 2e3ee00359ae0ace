/*
 * progress.c
 *		The view qlog_stat_progress_reclaim.
 */
#include "postgres.h"

#include "funcapi.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"
#include "utils/tuplestore.h"

#include "pg/catalog/admin.h"
#include "pg/shared/gate.h"
#include "pg/shared/shmem.h"

PG_FUNCTION_INFO_V1(qlog_stat_progress_reclaim);

/* Emit a worker's progress unless it is idle. It is copied without a lock, so it may be torn. */
static void
progress_put_row(ReturnSetInfo *result, const QlogWorker *worker, const QlogProgress *shared)
{
	QlogProgress progress = *shared;
	Datum		values[5];
	bool		nulls[5] = {false};

	progress.phase[sizeof(progress.phase) - 1] = '\0';
	if (progress.phase[0] == '\0' || worker->pid == 0)
		return;
	values[0] = Int32GetDatum((int32) worker->pid);
	values[1] = CStringGetTextDatum(progress.phase);
	values[2] = Int64GetDatum((int64) progress.done);
	values[3] = Int64GetDatum((int64) progress.total);
	values[4] = TimestampTzGetDatum(progress.started_at);
	tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
}

Datum
qlog_stat_progress_reclaim(PG_FUNCTION_ARGS)
{
	qlog_admin_check(fcinfo, ROLE_PG_MONITOR);
	if (qlog_shared == NULL)
		qlog_gate_check();
	InitMaterializedSRF(fcinfo, 0);
	progress_put_row((ReturnSetInfo *) fcinfo->resultinfo, &qlog_shared->workers[QLOG_WORKER_RECLAIM],
					 &qlog_shared->reclaim);
	return (Datum) 0;
}
