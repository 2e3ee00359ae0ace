/*
 * launch.c
 *		Starting qlog's processes and assigning the duties to them.
 *
 * The server starts only the checkpointer, which acts as the launcher from its loop in duty.c. It
 * requests the other processes as dynamic background workers and gives each duty its best
 * available home. So qlog works with one to eight processes. Worker slots come and go, for example
 * with parallel queries, so missing processes are requested again and duties move.
 *
 * A guard cannot share a process, because it stays inside a transaction. Without guards, each
 * joint commit acts as its own guard.
 *
 * While a process is starting or restarting, its duties wait for it. Thus a duty that keeps
 * failing does not bring down the other processes in turn.
 */
#include "pg/worker/duty.h"

#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "utils/memutils.h"

#include "pg/base/compat.h"
#include "pg/base/report.h"
#include "pg/base/settings.h"
#include "pg/base/times.h"
#include "pg/worker/worker.h"

#define RESTART_SECONDS 1
#define EXPECT_US		INT64CONST(5000000) /* how long a process that ended, or was asked for, is
											 * waited for */
#define AGAIN_MS	1000		/* between checks while a process is missing */

/* Where each duty is done, best first. */
static const QlogWorkerKind homes[QLOG_WORKER_COUNT][4] = {
	[QLOG_WORKER_CHECKPOINTER] = {QLOG_WORKER_CHECKPOINTER, QLOG_NOWHERE},
	[QLOG_WORKER_GUARD_1] = {QLOG_WORKER_GUARD_1, QLOG_NOWHERE},
	[QLOG_WORKER_GUARD_2] = {QLOG_WORKER_GUARD_2, QLOG_NOWHERE},
	[QLOG_WORKER_TIMER] = {QLOG_WORKER_TIMER, QLOG_WORKER_CHECKPOINTER, QLOG_NOWHERE},
	[QLOG_WORKER_SWEEPER] = {QLOG_WORKER_SWEEPER, QLOG_WORKER_TIMER, QLOG_WORKER_CHECKPOINTER, QLOG_NOWHERE},
	[QLOG_WORKER_RETENTION] = {QLOG_WORKER_RETENTION, QLOG_WORKER_SWEEPER, QLOG_WORKER_TIMER, QLOG_WORKER_CHECKPOINTER},
	[QLOG_WORKER_RECLAIM] = {QLOG_WORKER_RECLAIM, QLOG_WORKER_SWEEPER, QLOG_WORKER_TIMER, QLOG_WORKER_CHECKPOINTER},
	[QLOG_WORKER_SCRUB] = {QLOG_WORKER_SCRUB, QLOG_WORKER_SWEEPER, QLOG_WORKER_TIMER, QLOG_WORKER_CHECKPOINTER}
};

/* The processes in order of importance, and their names. */
static const QlogWorkerKind order[] = {
	QLOG_WORKER_TIMER, QLOG_WORKER_SWEEPER, QLOG_WORKER_GUARD_1, QLOG_WORKER_GUARD_2,
	QLOG_WORKER_RECLAIM, QLOG_WORKER_RETENTION, QLOG_WORKER_SCRUB
};
static const char *const names[QLOG_WORKER_COUNT] = {
	"qlog checkpointer", "qlog guard 1", "qlog guard 2", "qlog timer", "qlog sweeper", "qlog retention", "qlog reclaim",
	"qlog scrub"
};

/* The launcher's view of a process. */
typedef enum ProcessStatus
{
	PROCESS_ABSENT,				/* no worker slot; its duties go elsewhere */
	PROCESS_EXPECTED,			/* starting or restarting */
	PROCESS_RUNNING
} ProcessStatus;

static int64 expected_until[QLOG_WORKER_COUNT]; /* a process is expected until this time */
static int64 retry_at[QLOG_WORKER_COUNT];	/* earliest time of the next request */
static int	reported = QLOG_WORKER_COUNT;	/* number of processes last reported */

int
qlog_process_limit(void)
{
	int			limit = Max(max_worker_processes / 2, max_worker_processes - QLOG_OTHER_WORKERS);

	return Max(Min(limit, QLOG_WORKER_COUNT), 1);
}

static bool
launch_is_guard(QlogWorkerKind process)
{
	return process == QLOG_WORKER_GUARD_1 || process == QLOG_WORKER_GUARD_2;
}

/* Fill in the registration of one of our processes as a background worker. */
static void
launch_describe_worker(BackgroundWorker *worker, QlogWorkerKind process)
{
	const char *function = process == QLOG_WORKER_CHECKPOINTER ? "qlog_checkpointer_main" :
		launch_is_guard(process) ? "qlog_guard_main" : "qlog_duties_main";

	memset(worker, 0, sizeof(*worker));
	worker->bgw_flags = BGWORKER_SHMEM_ACCESS | BGWORKER_BACKEND_DATABASE_CONNECTION;
	worker->bgw_start_time = BgWorkerStart_ConsistentState;
	worker->bgw_restart_time = RESTART_SECONDS;
	worker->bgw_main_arg = Int32GetDatum(process);
	snprintf(worker->bgw_library_name, BGW_MAXLEN, "qlog");
	snprintf(worker->bgw_function_name, BGW_MAXLEN, "%s", function);
	snprintf(worker->bgw_name, BGW_MAXLEN, "%s", names[process]);
	snprintf(worker->bgw_type, BGW_MAXLEN, "%s", names[process]);
}

void
qlog_launcher_register(void)
{
	BackgroundWorker worker;

	launch_describe_worker(&worker, QLOG_WORKER_CHECKPOINTER);
	RegisterBackgroundWorker(&worker);
}

/*
 * Return the status of a process. If it is neither running nor expected and may_ask is set,
 * request it from the postmaster, at most once per AGAIN_MS.
 */
static ProcessStatus
launch_ensure_process(QlogWorkerKind process, bool may_ask)
{
	int64		now = qlog_monotonic();
	BackgroundWorker worker;

	if (qlog_shared->processes[process].pid != 0)
	{
		expected_until[process] = now + EXPECT_US;
		return PROCESS_RUNNING;
	}
	if (now < expected_until[process])
		return PROCESS_EXPECTED;
	if (!may_ask || now < retry_at[process] || qlog_worker_shutdown())
		return PROCESS_ABSENT;
	launch_describe_worker(&worker, process);
	if (RegisterDynamicBackgroundWorker(&worker, NULL))
	{
		expected_until[process] = now + EXPECT_US;
		return PROCESS_EXPECTED;
	}
	retry_at[process] = now + AGAIN_MS * 1000;
	return PROCESS_ABSENT;
}

/* Return the best home of a duty, or QLOG_NOWHERE if there is none or it is still starting. */
static QlogWorkerKind
launch_choose_home(int duty, const ProcessStatus *statuses)
{
	for (int i = 0; i < (int) lengthof(homes[duty]) && homes[duty][i] != QLOG_NOWHERE; i++)
	{
		QlogWorkerKind process = homes[duty][i];

		if (statuses[process] != PROCESS_ABSENT)
			return statuses[process] == PROCESS_RUNNING ? process : QLOG_NOWHERE;
	}
	return QLOG_NOWHERE;
}

/* Show in qlog_stat_workers that no process is available for a duty. */
static void
launch_note_lacking(int duty)
{
	QlogWorker *row = &qlog_shared->workers[duty];

	strlcpy(row->state, "no place", sizeof(row->state));
	snprintf(row->last_error, sizeof(row->last_error),
			 "no place for a background worker is free (max_worker_processes is %d)", max_worker_processes);
	row->lacking = true;
}

/*
 * Publish the home of each duty, and wake all processes if one has changed. Takes the state lock.
 */
static void
launch_assign_homes(const ProcessStatus *statuses)
{
	bool		changed = false;

	qlog_lock_state();
	for (int i = 0; i < QLOG_WORKER_COUNT; i++)
	{
		QlogWorkerKind home = launch_choose_home(i, statuses);

		if (launch_is_guard((QlogWorkerKind) i) && statuses[i] == PROCESS_ABSENT && !qlog_shared->workers[i].lacking)
			launch_note_lacking(i);
		if (pg_atomic_read_u32(&qlog_shared->homes[i]) == (uint32) home)
			continue;
		pg_atomic_write_u32(&qlog_shared->homes[i], home);
		changed = true;
	}
	qlog_unlock_state();
	if (changed)
		qlog_processes_wake();
}

/* Log the number of processes if it has changed; warn if there are too few for a guard. */
static void
launch_report_count(int places)
{
	bool		guards = places > 3;

	if (places == reported)
		return;
	if (places < QLOG_WORKER_COUNT)
		ereport(guards ? LOG : WARNING,
				(errmsg("qlog: %d of %d background processes run", places, QLOG_WORKER_COUNT),
				 guards ? errdetail("These processes also do the work of the missing processes.") :
				 errdetail("These processes also do the work of the missing processes, except that of the guards. Each transaction that changes queues and tables writes a record of its own instead."),
				 errhint("Set \"max_worker_processes\" to at least %d; it is %d, and other processes may have taken places.",
						 QLOG_WORKER_COUNT + QLOG_OTHER_WORKERS, max_worker_processes)));
	else
		ereport(LOG,
				(errmsg("qlog: all %d background processes run", QLOG_WORKER_COUNT)));
	reported = places;
}

int64
qlog_launch(void)
{
	ProcessStatus statuses[QLOG_WORKER_COUNT] = {PROCESS_ABSENT};
	int			limit = qlog_process_limit() - 1;
	int			places = 1;
	bool		all = true;
	bool		soon = false;

	/* A standby logs nothing, so it has only the duties that concern its own files. */
	if (pg_atomic_read_u32(&qlog_shared->gate) == QLOG_GATE_FOLLOWING)
	{
		pg_atomic_write_u32(&qlog_shared->homes[QLOG_WORKER_CHECKPOINTER], QLOG_WORKER_CHECKPOINTER);
		pg_atomic_write_u32(&qlog_shared->homes[QLOG_WORKER_RECLAIM], QLOG_WORKER_CHECKPOINTER);
		pg_atomic_write_u32(&qlog_shared->homes[QLOG_WORKER_SCRUB], QLOG_WORKER_CHECKPOINTER);
		return -1;
	}
	statuses[QLOG_WORKER_CHECKPOINTER] = PROCESS_RUNNING;
	for (int i = 0; i < (int) lengthof(order); i++)
	{
		ProcessStatus status = launch_ensure_process(order[i], i < limit && all);

		statuses[order[i]] = status;
		places += status != PROCESS_ABSENT;
		soon = soon || status == PROCESS_EXPECTED;
		all = all && (status != PROCESS_ABSENT || i >= limit);
	}
	launch_assign_homes(statuses);
	launch_report_count(places);
	return soon || !all ? AGAIN_MS : -1;
}

void
qlog_launch_check(void)
{
	QlogWorker *row = &qlog_shared->workers[QLOG_WORKER_CHECKPOINTER];

	qlog_shared->no_launcher = !IsBinaryUpgrade && !qlog_worker_registered(names[QLOG_WORKER_CHECKPOINTER]);

	/* Without a postmaster, as under initdb, there are never any workers. */
	if (!qlog_shared->no_launcher || !IsPostmasterEnvironment)
		return;
	launch_note_lacking(QLOG_WORKER_CHECKPOINTER);
	ereport(WARNING,
			(errmsg("qlog: %s", row->last_error),
			 errdetail("Queues cannot be used until the server is restarted with room for at least one worker of qlog."),
			 qlog_hint_workers(QLOG_WORKER_COUNT)));
}
