/*
 * worker.h
 *		What qlog's background workers have in common: their rows in qlog_stat_workers, sleep, signals.
 *
 * A worker is connected to no database, so that it blocks no DROP or ALTER DATABASE, but stands in the ProcArray and in
 * pg_stat_activity.	It always exits with code 1, so that the postmaster starts it again.
 */
#ifndef QLOG_WORKER_WORKER_H
#define QLOG_WORKER_WORKER_H

#include "pg/shared/shmem.h"

/*
 * Raise the default of max_worker_processes by as many as there are of ours, so that parallel queries and others keep
 * theirs.  What the configuration says stays.  In _PG_init, when PostgreSQL lets libraries change such settings.
 */
extern void qlog_worker_room(void);

/* What the worker does now, for the view and the process title. */
extern void qlog_worker_state(QlogWorker *worker, const char *state);

/* Put an error into the row; err NULL clears it.	The same text is logged once. */
extern void qlog_worker_error(QlogWorker *worker, const QcError *err, const char *what);

/* Does the row say this already? */
extern bool qlog_worker_told(const QlogWorker *worker, const QcError *err, const char *what);

/* Sleep until the latch is set or the time is over; handles reload and postmaster death. */
extern void qlog_worker_sleep(long timeout_ms);

/* Handle reload and barriers; for a worker with so much to do that it does not sleep. */
extern void qlog_worker_interrupts(void);

/* SIGTERM has come. */
extern bool qlog_worker_shutdown(void);

/* Set the latch of a process of qlog, if it runs. */
extern void qlog_process_wake(int process);

/* Have all processes look at the homes. */
extern void qlog_processes_wake(void);

#endif							/* QLOG_WORKER_WORKER_H */
