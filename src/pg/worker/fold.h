/*
 * fold.h
 *		When a checkpoint becomes a delta, and when the deltas are folded (store/deltas.h; doc/internals/protocol.md, K6).
 *
 * A fold is written between the checkpoints, a slice at a time, so it does not put them off. It begins when the
 * deltas have become large, or when more partitions should sleep. A process that lacks memory cannot wait for that,
 * so the checkpoint that it asks for folds everything.
 *
 * Only the checkpointer calls these functions, holding no lock unless they say so. `store` may be NULL in those that take a worker.
 */
#ifndef QLOG_WORKER_FOLD_H
#define QLOG_WORKER_FOLD_H

#include "store/store.h"

#include "pg/shared/shmem.h"

/* Before the rows are dumped: decide whether this checkpoint must leave no delta. Needs the exclusive state lock. */
extern void qlog_fold_before_checkpoint(void);

/* Store the batch of a checkpoint. It becomes a delta if that pays, unless `folds` is set. */
extern QcStatus qlog_fold_or_append(QsStore *store, const void *batch, size_t len, bool folds, QcError *err);

/* After a checkpoint: evict ahead, and have the deltas folded if that was not enough. */
extern void qlog_fold_evict(void);

/* Have the deltas folded soon. */
extern void qlog_fold_wish(void);

/* Return the milliseconds until the next slice is due, or -1 if none is in prospect. */
extern int64 qlog_fold_due_in(const QsStore *store);

/* Write a slice if one is due, and return true if that has succeeded. A failure is retried after a pause. */
extern bool qlog_fold_step(QlogWorker *worker, QsStore *store);

/* Fold all deltas now. Returns QC_BUSY if a base backup is copying the store. */
extern QcStatus qlog_fold_all(QsStore *store, QcError *err);

/* The same at a clean stop, which a failure does not hold up. */
extern void qlog_fold_at_stop(QlogWorker *worker, QsStore *store);

#endif							/* QLOG_WORKER_FOLD_H */
