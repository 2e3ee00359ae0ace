/*
 * start_retry.h
 *		Deciding when to retry a refused start; called by checkpoint.c.
 *
 * Some causes pass without a restart of the server: a late mount, wrong permissions, a full disk,
 * another server's lock, or a missing file. The checkpointer checks cheaply for the cause, and
 * starts over in a new process once it is gone. Each failure doubles the pause, up to a minute.
 */
#ifndef QLOG_WORKER_START_RETRY_H
#define QLOG_WORKER_START_RETRY_H

#include "postgres.h"

#include "pg/worker/worker.h"

#include "core/base/error.h"

/*
 * Sleep after a refused start until a retry is worthwhile or requested (by qlog.allow_gap or
 * qlog_repair(NULL)), or until the server shuts down.
 */
extern void qlog_retry_wait(QlogWorker *worker, const QcError *refused);

/* Reset the pause after a successful start. */
extern void qlog_retry_done(void);

#endif							/* QLOG_WORKER_START_RETRY_H */
