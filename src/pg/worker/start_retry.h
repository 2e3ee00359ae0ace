/*
 * start_retry.h
 *		When a start that was refused is tried again.
 *
 * What the platform can mend (a mount that comes late, modes, a full disk, another server's lock, a file or directory that is brought
 * back) needs no restart of the server: the checkpointer worker looks cheaply for what was in the way, and begins anew, in a new
 * process, when it is gone.  Each try that fails doubles the time to the next one, up to a minute.
 */
#ifndef QLOG_WORKER_START_RETRY_H
#define QLOG_WORKER_START_RETRY_H

#include "postgres.h"

#include "pg/worker/worker.h"

#include "core/base/error.h"

/*
 * A start was refused for this: sleep until it is worth another try, until somebody has asked for one (qlog.allow_gap,
 * qlog_repair(NULL)), or until the server shuts down.
 */
extern void qlog_retry_wait(QlogWorker *worker, const QcError *refused);

/* It has succeeded: the next refusal is the first one. */
extern void qlog_retry_done(void);

#endif							/* QLOG_WORKER_START_RETRY_H */
