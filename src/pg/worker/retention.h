/*
 * retention.h
 *		The retention worker: messages that every group has finished, or that are too old or too many, are removed.
 */
#ifndef QLOG_WORKER_RETENTION_H
#define QLOG_WORKER_RETENTION_H

#include "pg/worker/worker.h"

/*
 * retention_bytes.c: count what the queue keeps, and say which messages are too many; true = there are some. What cannot be
 * read is the worker's error.
 */
extern bool qlog_retention_bytes(QlogWorker *worker, uint64 queue);

#endif							/* QLOG_WORKER_RETENTION_H */
