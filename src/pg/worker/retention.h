/*
 * retention.h
 *		The retention worker: messages that every group has finished, or that are too old or too
 *		many, are removed.
 */
#ifndef QLOG_WORKER_RETENTION_H
#define QLOG_WORKER_RETENTION_H

#include "pg/base/settings.h"
#include "pg/base/times.h"
#include "pg/worker/worker.h"

/*
 * retention_bytes.c: measure a queue, and note in the state which messages exceed its limit.
 * Returns true if there are any. Read errors go to the worker's row. No lock is held.
 */
extern bool qlog_retention_bytes(QlogWorker *worker, uint64 queue);

/* Return qlog.reclaim_timeout in microseconds. Retention and reclaim both work towards it. */
static inline int64
qlog_reclaim_timeout_us(void)
{
	return qlog_reclaim_timeout * USECS_PER_SEC;
}

#endif							/* QLOG_WORKER_RETENTION_H */
