/*
 * duty.h
 *		The kinds of background work, called duties, and the processes that run them.
 *
 * A duty is a step function that does the work that is due and says when to call it again. It has
 * a row in qlog_stat_workers and runs in one process at a time. A process runs one or several
 * duties, depending on how many background workers are available (launch.c). Processes are
 * numbered like duties: process n is the preferred home of duty n.
 */
#ifndef QLOG_WORKER_DUTY_H
#define QLOG_WORKER_DUTY_H

#include "pg/shared/shmem.h"

/*
 * Do the work that is due. Returns the milliseconds until the next call: 0 for at once, or -1 to
 * wait for the latch. A step may be called early, and is called with no lock held.
 */
typedef int64 (*QlogDutyStep) (QlogWorker *row);

extern int64 qlog_checkpointer_step(QlogWorker *row);
extern int64 qlog_timer_step(QlogWorker *row);
extern int64 qlog_sweeper_step(QlogWorker *row);
extern int64 qlog_retention_step(QlogWorker *row);
extern int64 qlog_reclaim_step(QlogWorker *row);
extern int64 qlog_scrub_step(QlogWorker *row);

/* The sooner of two such times. */
static inline int64
qlog_sooner(int64 a, int64 b)
{
	return a < 0 ? b : b < 0 ? a : Min(a, b);
}

/* Return the milliseconds until the monotonic time `due`, rounded up, or 0 if it has passed. */
extern int64 qlog_duty_left(int64 due);

/*
 * Set up the signals and the connection of a new process, and register it under the state lock.
 * Returns false if a process of this number exists already; the caller then exits.
 */
extern bool qlog_process_begin(QlogWorkerKind process);

/*
 * Make this process the owner of a duty's row. Returns false if another process still owns it. For
 * a duty that can move between processes, the caller holds the state lock.
 */
extern bool qlog_duty_take(QlogWorkerKind duty);

/* Do the duties whose home is this process, until the server wants it to end. */
extern void qlog_duties_run(const QlogDutyStep *table);

/*
 * Within a long step, run the more urgent duties of this process, then sleep for at most
 * timeout_ms. The caller is outside a transaction, and holds no lock and nothing that another duty
 * could remove.
 */
extern void qlog_duty_yield(int64 timeout_ms);

/* launch.c: start missing processes and assign duties. Returns a time as a QlogDutyStep does. */
extern int64 qlog_launch(void);

/* handlers.c: start the processes for handlers and schedules. Returns a time as a QlogDutyStep does. */
extern int64 qlog_launch_handlers(void);

/* launch.c: how many processes qlog uses at most, with max_worker_processes as it is. */
extern int	qlog_process_limit(void);

/* Register the first process, which launches the others. Called by _PG_init(). */
extern void qlog_launcher_register(void);

/* At server start, warn if the first process got no worker slot; qlog then cannot serve. */
extern void qlog_launch_check(void);

#endif							/* QLOG_WORKER_DUTY_H */
