/*
 * monitor.c
 *		The sweeper's chores for monitoring (monitor.h).
 *
 * They belong to the sweeper because nobody ever waits for that duty.
 */
#include "pg/worker/monitor.h"

#include "utils/memutils.h"

#include "pg/base/times.h"
#include "pg/capture/buffer.h"
#include "pg/past/keeper.h"
#include "pg/shared/latency.h"
#include "pg/worker/duty.h"
#include "pg/worker/sample.h"
#include "pg/worker/worker.h"

#define END_WAIT_US (2 * USECS_PER_SEC) /* for the other processes to exit */
#define END_POLL_MS 2

int64
qlog_monitor_step(QlogWorker *row)
{
	static MemoryContext context = NULL;
	MemoryContext caller;
	int64		again;
	QcError		err;

	if (context == NULL)
		context = AllocSetContextCreate(TopMemoryContext, "qlog monitor", ALLOCSET_DEFAULT_SIZES);
	caller = MemoryContextSwitchTo(context);
	again = qlog_keeper_step(&err);
	if (err.code != QC_END)
		qlog_worker_report(row, err.code, &err, "could not store the history of jobs");
	MemoryContextSwitchTo(caller);
	MemoryContextReset(context);
	return qlog_sooner(again, qlog_sample_step());
}

/* Take the sweeper's duty, unless another process has it. Takes the state lock. */
static bool
monitor_take_duty(void)
{
	bool		is_taken;

	qlog_lock_state();
	is_taken = qlog_duty_take(QLOG_WORKER_SWEEPER);
	qlog_unlock_state();
	return is_taken;
}

/* If the sweeper goes on, this process has been ended alone, and the history needs nothing. */
void
qlog_monitor_end(void)
{
	int64		deadline = qlog_monotonic() + END_WAIT_US;

	if (pg_atomic_read_u32(&qlog_shared->gate) != QLOG_GATE_READY)
		return;
	while ((!monitor_take_duty() || qlog_buffer_has_others()) && qlog_monotonic() < deadline)
		qlog_worker_sleep(END_POLL_MS);
	if (monitor_take_duty())
		qlog_keeper_stop(!qlog_buffer_has_others());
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
