/*
 * main.c
 *		The entry points of qlog's processes, and the table of duties.
 *
 * The guards have their own entry point in guard.c.
 */
#include "pg/worker/duty.h"

#include "storage/ipc.h"

#include "core/base/release.h"
#include "pg/worker/checkpoint.h"
#include "pg/worker/monitor.h"

PGDLLEXPORT void qlog_checkpointer_main(Datum arg);
PGDLLEXPORT void qlog_duties_main(Datum arg);

static const QlogDutyStep steps[QLOG_WORKER_COUNT] = {
	[QLOG_WORKER_CHECKPOINTER] = qlog_checkpointer_step,
	[QLOG_WORKER_TIMER] = qlog_timer_step,
	[QLOG_WORKER_SWEEPER] = qlog_sweeper_step,
	[QLOG_WORKER_RETENTION] = qlog_retention_step,
	[QLOG_WORKER_RECLAIM] = qlog_reclaim_step,
	[QLOG_WORKER_SCRUB] = qlog_scrub_step
};

/*
 * The entry point of the processes that the launcher starts once the gate is open. The postmaster
 * restarts a worker only if it exits with 1, so 0 is reserved for a duplicate of a running process.
 */
void
qlog_duties_main(Datum arg)
{
	if (!qlog_process_begin((QlogWorkerKind) DatumGetInt32(arg)))
		proc_exit(0);
	qlog_duties_run(steps);
	proc_exit(1);
}

/* The first process: it recovers the queues, launches the others and takes the last checkpoint. */
void
qlog_checkpointer_main(Datum arg)
{
	ereport(LOG, (errmsg("qlog: starting release %s", QC_THIS_RELEASE)));
	if (qlog_process_begin((QlogWorkerKind) DatumGetInt32(arg)) && qlog_checkpointer_begin())
	{
		qlog_duties_run(steps);
		qlog_checkpointer_end(&qlog_shared->workers[QLOG_WORKER_CHECKPOINTER]);
		qlog_monitor_end();
	}
	proc_exit(1);
}
