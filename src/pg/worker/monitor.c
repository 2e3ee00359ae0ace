/*
 * monitor.c
 *		The sweeper's chores for monitoring (monitor.h).
 *
 * They belong to the sweeper because nobody ever waits for that duty. Without traces, they wake
 * the process only for the samples of the history.
 */
#include "pg/worker/monitor.h"

#include "miscadmin.h"
#include "storage/ipc.h"
#include "utils/memutils.h"

#include "pg/base/settings.h"
#include "pg/base/times.h"
#include "pg/shared/latency.h"
#include "pg/trace/archive.h"
#include "pg/worker/duty.h"
#include "pg/worker/sample.h"
#include "pg/worker/worker.h"

#define WRITE_DELAY_US	USECS_PER_SEC	/* the longest wait of an event for its block to fill */
#define PRUNE_SECONDS	60

static uint32 nfiles = 1;		/* 0 only if it is known that there are no trace files */

/* Write a block of events if it is full or has waited long enough. */
static int64
monitor_write_traces(QlogWorker *row)
{
	static int64 due = 0;
	uint64		buffered = qlog_trace_buffer_figures().buffered;
	QcError		err;

	if (buffered == 0)
		return -1;
	if (due == 0)
		due = qlog_monotonic() + WRITE_DELAY_US;
	if (buffered < QC_TRACE_RAW_MAX && qlog_duty_left(due) > 0)
		return qlog_duty_left(due);
	qlog_worker_report(row, qlog_archive_write(&err), &err, "could not store traces");
	nfiles = Max(nfiles, 1);
	due = 0;
	return 0;
}

/* Delete old trace files once a minute, and at once if the allowed size has changed. */
static int64
monitor_prune_traces(QlogWorker *row)
{
	static int64 last = 0;
	static int	max_size = 0;
	int64		interval = Min(qlog_trace_retention, PRUNE_SECONDS) * USECS_PER_SEC;
	QcError		err;

	if (nfiles == 0)
		return -1;
	if (max_size != qlog_trace_max_size || qlog_duty_left(last + interval) == 0)
	{
		qlog_worker_report(row, qlog_archive_prune(&nfiles, &err), &err, "could not delete old traces");
		last = qlog_monotonic();
		max_size = qlog_trace_max_size;
	}
	return qlog_duty_left(last + interval);
}

/* At a shutdown, store the events that the ring holds. Busy sessions cannot prolong this. */
static void
monitor_on_exit(int code, Datum arg)
{
	int			blocks = 2 * QLOG_TRACE_BUFFER_SIZE / QC_TRACE_RAW_MAX;
	QcError		err;

	(void) code;
	(void) arg;
	if (!qlog_worker_shutdown() || qlog_shared->workers[QLOG_WORKER_SWEEPER].pid != MyProcPid)
		return;
	while (blocks-- > 0 && qlog_trace_buffer_figures().buffered > 0)
		(void) qlog_archive_write(&err);
}

int64
qlog_monitor_step(QlogWorker *row)
{
	static MemoryContext context = NULL;
	MemoryContext caller;
	int64		again;

	if (context == NULL)
	{
		context = AllocSetContextCreate(TopMemoryContext, "qlog monitor", ALLOCSET_DEFAULT_SIZES);
		before_shmem_exit(monitor_on_exit, 0);
	}
	caller = MemoryContextSwitchTo(context);
	again = monitor_write_traces(row);
	again = qlog_sooner(again, monitor_prune_traces(row));
	MemoryContextSwitchTo(caller);
	MemoryContextReset(context);
	return qlog_sooner(again, qlog_sample_step());
}

/* Is the queue still in the state? Takes the state lock in shared mode. */
static bool
monitor_queue_exists(uint64 id)
{
	bool		exists;

	qlog_lock_state_shared();
	exists = qc_queue_by_id(qlog_state, id) != NULL;
	qlog_unlock_state();
	return exists;
}

void
qlog_monitor_sweep(void)
{
	qlog_latency_sweep(monitor_queue_exists);
}
