/*
 * launch.c
 *		The launcher: how many processes there are, and which of them does what.
 *
 * The server starts one process of ours by itself, the checkpointer.  It is the launcher: it has the others started as
 * dynamic background workers and gives each duty the best home that lives.  So qlog works in one process, and in up to
 * eight.  Places may be taken by others, parallel queries among them, and given back: what is missing is tried again, and
 * the duties move.
 *
 * Guards have no other home: they stand in a transaction.  Without them a joint commit is its own guard.
 *
 * Whoever lacks its process while that is being started, or is started again by the postmaster, waits for it: a duty that
 * ends its process with an error does not go on to end the others.
 */
#include "pg/worker/duty.h"

#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "utils/memutils.h"

#include "pg/base/compat.h"
#include "pg/base/times.h"
#include "pg/worker/worker.h"

#define RESTART_SECONDS 1
#define OTHERS		4			/* places that are left to others, as long as we have as many */
#define HOPE_US		INT64CONST(5000000) /* how long a process that ended, or was asked for, is
										 * waited for */
#define AGAIN_MS	1000		/* between looks while one is missing */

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

/* Processes in the order of their worth, and their names. */
static const QlogWorkerKind order[] = {
	QLOG_WORKER_TIMER, QLOG_WORKER_SWEEPER, QLOG_WORKER_GUARD_1, QLOG_WORKER_GUARD_2,
	QLOG_WORKER_RECLAIM, QLOG_WORKER_RETENTION, QLOG_WORKER_SCRUB
};
static const char *const names[QLOG_WORKER_COUNT] = {
	"qlog checkpointer", "qlog guard 1", "qlog guard 2", "qlog timer", "qlog sweeper", "qlog retention", "qlog reclaim",
	"qlog scrub"
};

typedef enum Chance
{
	CHANCE_NONE,				/* no place: its duties go elsewhere */
	CHANCE_SOON,				/* it is expected */
	CHANCE_LIVES
} Chance;

static int64 hope[QLOG_WORKER_COUNT];	/* until then it is expected */
static int64 again[QLOG_WORKER_COUNT];	/* it is asked for not before */
static int	told = QLOG_WORKER_COUNT;	/* processes there were at the last message */

int
qlog_process_limit(void)
{
	int			limit = Max(max_worker_processes / 2, max_worker_processes - OTHERS);

	return Max(Min(limit, QLOG_WORKER_COUNT), 1);
}

static bool
is_guard(QlogWorkerKind process)
{
	return process == QLOG_WORKER_GUARD_1 || process == QLOG_WORKER_GUARD_2;
}

static void
describe(BackgroundWorker *worker, QlogWorkerKind process)
{
	const char *function = process == QLOG_WORKER_CHECKPOINTER ? "qlog_checkpointer_main" :
		is_guard(process) ? "qlog_guard_main" : "qlog_duties_main";

	memset(worker, 0, sizeof(*worker));
	worker->bgw_flags = BGWORKER_SHMEM_ACCESS | BGWORKER_BACKEND_DATABASE_CONNECTION;
	worker->bgw_start_time = BgWorkerStart_RecoveryFinished;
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

	describe(&worker, QLOG_WORKER_CHECKPOINTER);
	RegisterBackgroundWorker(&worker);
}

/* Have it started; false = there is no place. */
static bool
ask_for(QlogWorkerKind process)
{
	BackgroundWorker worker;

	describe(&worker, process);
	return RegisterDynamicBackgroundWorker(&worker, NULL);
}

/* Does the process live, will it, or could it be asked? */
static Chance
try(QlogWorkerKind process, bool may_ask)
{
	int64		now = qlog_monotonic();

	if (qlog_shared->processes[process].pid != 0)
	{
		hope[process] = now + HOPE_US;
		return CHANCE_LIVES;
	}
	if (now < hope[process])
		return CHANCE_SOON;
	if (!may_ask || now < again[process] || qlog_worker_shutdown())
		return CHANCE_NONE;
	if (ask_for(process))
	{
		hope[process] = now + HOPE_US;
		return CHANCE_SOON;
	}
	again[process] = now + AGAIN_MS * 1000;
	return CHANCE_NONE;
}

/* The best home of a duty; nowhere while the best one that has a chance is not there yet. */
static QlogWorkerKind
home_of(int duty, const Chance *chances)
{
	for (int i = 0; i < (int) lengthof(homes[duty]) && homes[duty][i] != QLOG_NOWHERE; i++)
	{
		QlogWorkerKind process = homes[duty][i];

		if (chances[process] != CHANCE_NONE)
			return chances[process] == CHANCE_LIVES ? process : QLOG_NOWHERE;
	}
	return QLOG_NOWHERE;
}

/* A duty that no process can do, for the view. */
static void
note_lacking(int duty)
{
	QlogWorker *row = &qlog_shared->workers[duty];

	strlcpy(row->state, "no place", sizeof(row->state));
	snprintf(row->last_error, sizeof(row->last_error),
			 "no place for a background worker is free (max_worker_processes is %d)", max_worker_processes);
	row->lacking = true;
}

/* Write the homes down, and tell the processes when one has changed. */
static void
settle(const Chance *chances)
{
	bool		changed = false;

	qlog_lock_state();
	for (int i = 0; i < QLOG_WORKER_COUNT; i++)
	{
		QlogWorkerKind home = home_of(i, chances);

		if (is_guard((QlogWorkerKind) i) && chances[i] == CHANCE_NONE && !qlog_shared->workers[i].lacking)
			note_lacking(i);
		if (pg_atomic_read_u32(&qlog_shared->homes[i]) == (uint32) home)
			continue;
		pg_atomic_write_u32(&qlog_shared->homes[i], home);
		changed = true;
	}
	qlog_unlock_state();
	if (changed)
		qlog_processes_wake();
}

/* Say it when there are fewer or more processes than at the last time. */
static void
tell(int places)
{
	bool		guards = places > 3;

	if (places == told)
		return;
	if (places < QLOG_WORKER_COUNT)
		ereport(guards ? LOG : WARNING,
				(errmsg("qlog: %d of %d background processes run", places, QLOG_WORKER_COUNT),
				 guards ? errdetail("They do the work of the others as well.") :
				 errdetail("They do the work of the others as well, but for that of the guards: each transaction that changes queues and tables writes a record of its own instead."),
				 errhint("Set \"max_worker_processes\" to at least %d; it is %d, and other processes may have taken places.",
						 QLOG_WORKER_COUNT + OTHERS, max_worker_processes)));
	else
		ereport(LOG,
				(errmsg("qlog: all %d background processes run", QLOG_WORKER_COUNT)));
	told = places;
}

int64
qlog_launch(void)
{
	Chance		chances[QLOG_WORKER_COUNT] = {CHANCE_NONE};
	int			limit = qlog_process_limit() - 1;
	int			places = 1;
	bool		all = true;
	bool		soon = false;

	chances[QLOG_WORKER_CHECKPOINTER] = CHANCE_LIVES;
	for (int i = 0; i < (int) lengthof(order); i++)
	{
		Chance		chance = try(order[i], i < limit && all);

		chances[order[i]] = chance;
		places += chance != CHANCE_NONE;
		soon = soon || chance == CHANCE_SOON;
		all = all && (chance != CHANCE_NONE || i >= limit);
	}
	settle(chances);
	tell(places);
	return soon || !all ? AGAIN_MS : -1;
}

void
qlog_launch_check(void)
{
	QlogWorker *row = &qlog_shared->workers[QLOG_WORKER_CHECKPOINTER];

	qlog_shared->no_launcher = !IsBinaryUpgrade && !qlog_worker_registered(names[QLOG_WORKER_CHECKPOINTER]);
	if (!qlog_shared->no_launcher)
		return;
	note_lacking(QLOG_WORKER_CHECKPOINTER);
	ereport(WARNING,
			(errmsg("qlog: %s", row->last_error),
			 errdetail("Queues cannot be used until the server is restarted with room for at least one worker of qlog."),
			 errhint("Raise \"max_worker_processes\", and list qlog first in \"shared_preload_libraries\".")));
}
