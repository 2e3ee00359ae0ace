/*
 * worker.h
 *		Helpers shared by all background processes: rows of qlog_stat_workers, sleeping and signals.
 *
 * A worker is connected to no database, so it blocks no DROP or ALTER DATABASE, but it appears in
 * the ProcArray and in pg_stat_activity. Unless it is a duplicate, it exits with code 1, so that
 * the postmaster restarts it.
 */
#ifndef QLOG_WORKER_WORKER_H
#define QLOG_WORKER_WORKER_H

#include "pg/shared/shmem.h"

/*
 * Raise the default of max_worker_processes by the number of our processes, so that parallel
 * queries keep their share. A configured value is left alone. Called by _PG_init().
 */
extern void qlog_worker_room(void);

/* Show the current activity in the view and the process title. */
extern void qlog_worker_state(QlogWorker *worker, const char *state);

/* Show an error in the row, or clear it if err is NULL. A repeated error is logged only once. */
extern void qlog_worker_error(QlogWorker *worker, const QcError *err, const char *what);

/* Clear the row's error if it was shown with this `what`. An error of another chore stays. */
extern void qlog_worker_withdraw(QlogWorker *worker, const char *what);

/* Show the outcome of a chore in the row. A success clears only an error of the same chore. */
extern void qlog_worker_report(QlogWorker *worker, QcStatus status, const QcError *err, const char *what);

/* Does the row already show this error? */
extern bool qlog_worker_told(const QlogWorker *worker, const QcError *err, const char *what);

/* Sleep until the latch is set or the time is over; handles reload and postmaster death. */
extern void qlog_worker_sleep(long timeout_ms);

/* Handle reload and barriers; for a worker with so much to do that it does not sleep. */
extern void qlog_worker_interrupts(void);

/* Has SIGTERM been received? */
extern bool qlog_worker_shutdown(void);

/* Set the latch of a process of qlog, if it runs. */
extern void qlog_process_wake(int process);

/* Wake all processes, so that they check the homes of the duties. */
extern void qlog_processes_wake(void);

#endif							/* QLOG_WORKER_WORKER_H */
