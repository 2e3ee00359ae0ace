/*
 * scope.h
 *		Which queues belong into the dump of this database, as far as that can be told without a replay.
 */
#ifndef QLOG_DUMP_SCOPE_H
#define QLOG_DUMP_SCOPE_H

#include "pg/files/dumps.h"
#include "pg/xact/stage.h"

/* Does the extension pgmq dump and restore this queue's messages by itself? */
extern bool qlog_scope_leaves_to_pgmq(const QlogQueue *queue, QlogName name);

/* May the current role dump these messages? For a queue of pgmq, its table decides. */
extern bool qlog_scope_may_read(const QlogQueue *queue, QlogName name);

/* Wait for qlog's start, and return whether it serves. */
extern bool qlog_scope_await_service(void);

/* Does the shared state have such a queue, whose definition may not be stored yet? This never waits. */
extern bool qlog_scope_has_live_queues(bool of_pgmq);

/* May the transaction's snapshot have a queue with messages to dump? This works even without shared memory. */
extern bool qlog_scope_has_queues(bool of_pgmq);

#endif							/* QLOG_DUMP_SCOPE_H */
