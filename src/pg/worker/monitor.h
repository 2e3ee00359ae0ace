/*
 * monitor.h
 *		The sweeper's chores for monitoring: the history of jobs, the samples and the histograms.
 */
#ifndef QLOG_WORKER_MONITOR_H
#define QLOG_WORKER_MONITOR_H

#include "pg/shared/shmem.h"

/* Do the chores that are due. This is a part of the sweeper's step, and returns a time like it. */
extern int64 qlog_monitor_step(QlogWorker *row);

/* At the end of the first process, wait briefly for all others, and file their last rows. */
extern void qlog_monitor_end(void);

/* Free the histograms of dropped queues. Takes the state lock in shared mode, once for each. */
extern void qlog_monitor_sweep(void);

#endif							/* QLOG_WORKER_MONITOR_H */
