/*
 * gate.c
 *		The gate: may a function of qlog run here and now?
 */
#include "pg/shared/gate.h"

#include "miscadmin.h"

#include "pg/base/args.h"
#include "pg/base/compat.h"
#include "pg/base/report.h"
#include "pg/base/settings.h"
#include "pg/base/times.h"

/* Raise an error if the server had no room for the process that would open the gate. */
static void
gate_require_launcher(void)
{
	if (qlog_shared->no_launcher)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("qlog is out of service"),
				 errdetail("There was no place for its background worker when the server started: \"max_worker_processes\" is %d.",
						   max_worker_processes),
				 qlog_hint_workers(QLOG_WORKER_COUNT)));
}

void
qlog_gate_set(QlogGate gate, const QcError *err)
{
	if (err != NULL)
		qlog_shared->gate_error = *err;
	pg_write_barrier();
	pg_atomic_write_u32(&qlog_shared->gate, gate);
	ConditionVariableBroadcast(&qlog_shared->gate_cv);
}

/* Raise 57P03 because recovery did not finish within qlog.recovery_wait. */
static void
gate_timed_out(void)
{
	bool		running = qlog_shared->workers[QLOG_WORKER_CHECKPOINTER].pid != 0;

	ereport(ERROR,
			(errcode(ERRCODE_CANNOT_CONNECT_NOW),
			 errmsg("qlog is starting up"),
			 running ? errdetail("Recovery of the queues is still running.") :
			 errdetail("The worker that recovers the queues is not running."),
			 running ? errhint("Try again later, or raise qlog.recovery_wait.") :
			 errhint("Look for its message in the server log.")));
}

/* Wait up to qlog.recovery_wait for the gate to leave STARTING, and return it. Interruptible. */
static QlogGate
gate_wait(void)
{
	int64		end = qlog_monotonic() + (int64) qlog_recovery_wait * 1000;
	QlogGate	gate;

	ConditionVariablePrepareToSleep(&qlog_shared->gate_cv);
	while ((gate = pg_atomic_read_u32(&qlog_shared->gate)) == QLOG_GATE_STARTING)
	{
		int64		left = (end - qlog_monotonic()) / 1000;

		if (left <= 0)
			break;
		(void) ConditionVariableTimedSleep(&qlog_shared->gate_cv, (long) left,
										   QLOG_WAIT_EVENT("QlogRecovery"));
	}
	ConditionVariableCancelSleep();
	return gate;
}

void
qlog_gate_check(void)
{
	QlogGate	gate;

	if (qlog_shared == NULL)
		qlog_report_not_preloaded();
	gate = pg_atomic_read_u32(&qlog_shared->gate);
	if (likely(gate == QLOG_GATE_READY))
		return;
	if (gate == QLOG_GATE_STARTING)
	{
		gate_require_launcher();
		gate = gate_wait();
	}
	if (gate == QLOG_GATE_STARTING)
		gate_timed_out();
	pg_read_barrier();
	if (gate == QLOG_GATE_FAILED)
		qlog_report_refused(ERROR, &qlog_shared->gate_error, qlog_shared->refused_start.possible);
}

bool
qlog_gate_serves(void)
{
	if (!IsUnderPostmaster || qlog_shared->no_launcher)
		return false;
	if (gate_wait() == QLOG_GATE_STARTING)
		gate_timed_out();
	return pg_atomic_read_u32(&qlog_shared->gate) == QLOG_GATE_READY;
}

void
qlog_enter_read(const char *function)
{
	if (qlog_shared == NULL)
		qlog_gate_check();
	PreventCommandDuringRecovery(function);
	qlog_encoding_check();
	qlog_gate_check();
}

void
qlog_enter(const char *function)
{
	if (qlog_shared != NULL)
	{
		PreventCommandIfReadOnly(function);

		/* A parallel worker's staged work and leases would have no owner after its exit. */
		PreventCommandIfParallelMode(function);
	}
	qlog_enter_read(function);
}
