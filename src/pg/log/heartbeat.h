/*
 * heartbeat.h
 *		Commit records that give queue work a time in the WAL (doc/internals/protocol.md, W7).
 *
 * A restore to a time stops, and a delayed standby waits, only at a commit record. Queue work alone
 * has none, so redo would run through it up to the next commit of a table. Such work is therefore
 * put behind a heartbeat: the commit record of any transaction, if need be an empty one. The heartbeat is at
 * most QLOG_HEARTBEAT_MS older than the work. For a destructive call it is younger than the call.
 *
 * Only a server that replicates commits heartbeats. Call these functions without an LWLock.
 */
#ifndef QLOG_LOG_HEARTBEAT_H
#define QLOG_LOG_HEARTBEAT_H

#include "postgres.h"

#include "core/commit/plan.h"
#include "core/format/options.h"

#define QLOG_HEARTBEAT_MS 100

/*
 * Call this in a statement, before logging work on a queue that takes effect at once. A backend
 * cannot commit within its statement, so it waits for a background process to do so. The wait can
 * be cancelled.
 */
extern void qlog_heartbeat_await(const QcOptions *queue, bool destructive);

/* Would that call wait, for work that is not destructive? May be asked under the state lock. */
extern bool qlog_heartbeat_is_due(const QcOptions *queue);

/* Before such work of a background process, outside a transaction. It commits the heartbeat itself. */
extern void qlog_heartbeat_duty(void);

/* Commit a heartbeat, due or not, and return whether that has worked. For background processes, outside a transaction. */
extern bool qlog_heartbeat_commit_empty(void);

/* Commit a heartbeat if a backend waits for one. For background processes, outside a transaction. */
extern void qlog_heartbeat_serve(void);

/* This transaction has taken a lease that travels, so its commit is queue work too. */
extern void qlog_heartbeat_commit_too(void);

/*
 * At the end of PRE_COMMIT, make the transaction its own heartbeat if one is due. `plan` is its
 * queue-only entry, or NULL. The entry is logged after the commit record and does not depend on it.
 */
extern void qlog_heartbeat_pre_commit(const QcPlan *plan, bool destructive);

/* At the end of any transaction, note its commit record. Never raises. */
extern void qlog_heartbeat_end_xact(bool committed);

#endif							/* QLOG_LOG_HEARTBEAT_H */
