/*
 * async_pushes.h
 *		Making a queue's asynchronous pushes durable before a synchronous push to that queue.
 *
 * A queue that does not travel has two media: a queue-only push commits in our log, and a joint one in the WAL. A
 * synchronous commit syncs only its own medium, so a crash could keep its messages and lose earlier ones of the same
 * queue. Each asynchronous push therefore leaves a note for its queue, and a synchronous push syncs the other medium if
 * such a note asks for it (doc/internals/protocol.md, C25).
 */
#ifndef QLOG_XACT_ASYNC_PUSHES_H
#define QLOG_XACT_ASYNC_PUSHES_H

#include "postgres.h"

#include "core/commit/plan.h"

extern Size qlog_async_pushes_size(void);
extern void qlog_async_pushes_init(void *block, bool fresh);

/*
 * At PRE_COMMIT of a transaction that logs an entry. `queue_only` is its plan, or NULL if it is joint. A synchronous
 * transaction makes the earlier pushes to its queues durable, and an asynchronous one lists its queues. May raise.
 */
extern void qlog_async_pushes_pre_commit(const QcPlan *queue_only);

/* At COMMIT, after the entries are settled: leave the notes for the listed queues. Never raises. */
extern void qlog_async_pushes_commit(const QcPlan *queue_only);

/* Forget the list, at the end of every transaction that has used qlog. */
extern void qlog_async_pushes_reset(void);

#endif							/* QLOG_XACT_ASYNC_PUSHES_H */
