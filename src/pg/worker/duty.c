/*
 * duty.c
 *		How a process takes its duties, runs them in turn and hands them over.
 *
 * The launcher assigns each duty to a process, its home. The home takes the duty as soon as it is
 * free, and the previous process gives it up between two steps. So a duty never runs in two
 * processes.
 *
 * Duties are numbered by urgency, and a long one yields regularly to duties with lower numbers.
 * That is how a single process can take the checkpoint that reclaim waits for, and expire leases
 * during a scrub.
 *
 * Called by the entry points in main.c and guard.c.
 */
#include "pg/worker/duty.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "storage/proc.h"
#include "utils/guc.h"

#include "pg/base/compat.h"
#include "pg/base/orphan.h"
#include "pg/base/times.h"
#include "pg/log/heartbeat.h"
#include "pg/files/disk.h"
#include "pg/shared/debug_time.h"
#include "pg/shared/prefault.h"
#include "pg/worker/worker.h"

static const QlogDutyStep *steps;	/* by duty */
static QlogWorkerKind self;		/* this process */
static int	running = QLOG_WORKER_COUNT;	/* duty whose step is going on */

int64
qlog_duty_left(int64 due)
{
	int64		left = due - qlog_monotonic();

	return left <= 0 ? 0 : left / 1000 + 1;
}

/* When the process exits, mark its duties as unattended and wake the launcher. */
static void
duty_on_exit(int code, Datum arg)
{
	(void) code;
	(void) arg;
	for (int i = 0; i < QLOG_WORKER_COUNT; i++)
	{
		QlogWorker *row = &qlog_shared->workers[i];

		if (row->pid != MyProcPid)
			continue;
		row->pid = 0;
		row->ended = true;
		strlcpy(row->state, "gone", sizeof(row->state));
	}
	qlog_shared->processes[self].pid = 0;
	qlog_process_wake(QLOG_WORKER_CHECKPOINTER);
}

bool
qlog_process_begin(QlogWorkerKind process)
{
	QlogProcess *own = &qlog_shared->processes[process];
	bool		first;

	self = process;
	pqsignal(SIGHUP, SignalHandlerForConfigReload);
	pqsignal(SIGTERM, SignalHandlerForShutdownRequest);
	BackgroundWorkerUnblockSignals();

	/* From PostgreSQL 17 on, a server-wide timeout would end a guard, whose term is a transaction. */
	if (GetConfigOption("transaction_timeout", true, false) != NULL)
		SetConfigOption("transaction_timeout", "0", PGC_SUSET, PGC_S_OVERRIDE);
	BackgroundWorkerInitializeConnection(NULL, NULL, 0);
	qlog_lock_state();
	first = own->pid == 0;
	if (first)
	{
		own->pgprocno = QLOG_PROC_NUMBER();
		pg_write_barrier();		/* pairs with qlog_process_wake, which takes no lock */
		own->pid = MyProcPid;
	}
	qlog_unlock_state();
	if (!first)
		return false;
	before_shmem_exit(duty_on_exit, 0);
	(void) qlog_disk_entitle(true);
	qlog_orphan_watch();
	qlog_process_wake(QLOG_WORKER_CHECKPOINTER);
	return true;
}

bool
qlog_duty_take(QlogWorkerKind duty)
{
	QlogWorker *row = &qlog_shared->workers[duty];

	if (row->pid != 0)
		return row->pid == MyProcPid;
	if (row->ended && (row->passes > 0 || row->last_error[0] != '\0'))
		row->restarts++;
	row->ended = false;
	row->pgprocno = QLOG_PROC_NUMBER();
	strlcpy(row->state, "idle", sizeof(row->state));
	if (row->lacking)
		row->last_error[0] = '\0';
	row->lacking = false;
	pg_write_barrier();
	row->pid = MyProcPid;
	return true;
}

/*
 * Take or give up a duty if its home has changed, and return whether this process has it now. The
 * handover happens under the state lock, so that the home cannot change again in the middle of it.
 */
static bool
duty_follow_home(int duty)
{
	QlogWorker *row = &qlog_shared->workers[duty];
	int			home = (int) pg_atomic_read_u32(&qlog_shared->homes[duty]);

	if ((home == (int) self) == (row->pid == MyProcPid))
		return home == (int) self;
	qlog_lock_state();
	home = (int) pg_atomic_read_u32(&qlog_shared->homes[duty]);
	if (home == (int) self)
		(void) qlog_duty_take((QlogWorkerKind) duty);
	else if (row->pid == MyProcPid)
	{
		strlcpy(row->state, "moving", sizeof(row->state));
		row->pid = 0;
	}
	qlog_unlock_state();
	if (home != (int) self)
		qlog_process_wake(home);
	return row->pid == MyProcPid;
}

/* Run one step of a duty, perhaps inside a less urgent one, and return when it is due again. */
static int64
duty_run_step(int duty)
{
	int			outer = running;
	int64		again;
#ifdef QLOG_DEBUG
	uint64		request = qlog_debug_duty_request(duty);
#endif

	Assert(duty < running);
	qlog_heartbeat_serve();
	running = duty;
	qlog_prefault_all();
	again = steps[duty] (&qlog_shared->workers[duty]);
	running = outer;
#ifdef QLOG_DEBUG
	if (again != 0)
		qlog_debug_duty_answer(duty, request);
#endif
	return again;
}

void
qlog_duty_yield(int64 timeout_ms)
{
	MemoryContext caller = CurrentMemoryContext;
	int64		again = timeout_ms;

	Assert(!IsTransactionState());
	Assert(!LWLockHeldByMe(&qlog_shared->state_lock));
	qlog_heartbeat_serve();
	for (int i = 0; i < running && running < QLOG_WORKER_COUNT; i++)
	{
		if (qlog_shared->workers[i].pid == MyProcPid && !qlog_worker_shutdown())
			again = qlog_sooner(again, duty_run_step(i));
	}
	if (self == QLOG_WORKER_CHECKPOINTER)
		again = qlog_sooner(again, qlog_launch());
	MemoryContextSwitchTo(caller);
	if (again > 0)
		qlog_worker_sleep((long) again);
	else
		qlog_worker_interrupts();
}

void
qlog_duties_run(const QlogDutyStep *table)
{
	steps = table;
	while (!qlog_worker_shutdown())
	{
		int64		again = self == QLOG_WORKER_CHECKPOINTER ? qlog_launch() : -1;

		for (int i = 0; i < QLOG_WORKER_COUNT && !qlog_worker_shutdown(); i++)
		{
			if (steps[i] != NULL && duty_follow_home(i))
				again = qlog_sooner(again, duty_run_step(i));
		}
		if (again != 0 && !qlog_worker_shutdown())
			qlog_worker_sleep((long) Min(again, INT_MAX));
		else
			qlog_worker_interrupts();
	}
}
