/*
 * dropped_logs.h
 *		Removing the logs of dropped queues, except for the files that a running pg_dump may read (doc/internals/protocol.md, D3).
 *
 * Only the checkpointer calls these functions. The next start retires any directories that it leaves behind.
 */
#ifndef QLOG_WORKER_DROPPED_LOGS_H
#define QLOG_WORKER_DROPPED_LOGS_H

#include "pg/worker/worker.h"

#define QLOG_REMOVE_MAX 256		/* logs that one checkpoint takes */

/* Before a checkpoint, take up to QLOG_REMOVE_MAX unneeded logs out of the state, and return their number. */
extern uint32 qlog_dropped_logs_take(uint64 *logs);

/*
 * Delete those logs once the checkpoint has been stored, and earlier ones whose dumps have ended. The caller keeps base
 * backups out.
 */
extern void qlog_dropped_logs_remove(QlogWorker *worker, const uint64 *logs, uint32 n);

/* Have files been left for a dump? */
extern bool qlog_dropped_logs_remain(void);

#endif							/* QLOG_WORKER_DROPPED_LOGS_H */
