/*
 * duty.h
 *		What qlog does in the background, as duties, and the processes that do them.
 *
 * A duty is a step: do what is due and say when to be called again.  It has a row in qlog_stat_workers, and one process at
 * a time.  A process does one duty or several in turn, over one wait: how many there are depends on how many places for
 * background workers are free (launch.c).  Processes are counted like duties: a process of this number is the first
 * choice for the duty of this number.
 */
#ifndef QLOG_WORKER_DUTY_H
#define QLOG_WORKER_DUTY_H

#include "pg/shared/shmem.h"

/*
 * The step of a duty: what is due now.	 Returns in how many milliseconds it wants to be called again, 0 = at once, -1 =
 * when the latch is set.  It may be called earlier.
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

/* Milliseconds until the monotonic time `due`, rounded up; 0 = it is over. */
extern int64 qlog_duty_left(int64 due);

/*
 * First call of a process: signals, connection.  false = there is one of this number already, and this one is not needed.
 */
extern bool qlog_process_begin(QlogWorkerKind process);

/* The row of a duty becomes this process's, unless another one has it still. */
extern bool qlog_duty_take(QlogWorkerKind duty);

/* Do the duties whose home is this process, until the server wants it to end. */
extern void qlog_duties_run(const QlogDutyStep *table);

/*
 * For a duty that takes long: let those go first that are more urgent and have the same process, and sleep for this long
 * otherwise.  Called outside of transactions, holding no lock and nothing that another duty may take away.
 */
extern void qlog_duty_yield(int64 timeout_ms);

/* launch.c: have processes started, and duties find their home.	 Milliseconds until it is to be called again. */
extern int64 qlog_launch(void);

/* launch.c: how many processes qlog uses at most, with max_worker_processes as it is. */
extern int	qlog_process_limit(void);

/* _PG_init, while preloading: the first process, which launches the others. */
extern void qlog_launcher_register(void);

/* launch.c: at the start of the server: is there a place for the first process?	 Otherwise qlog cannot serve. */
extern void qlog_launch_check(void);

#endif							/* QLOG_WORKER_DUTY_H */
