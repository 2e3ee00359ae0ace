/*
 * adopt.h
 *		The start that takes over the directory of another cluster (pg/files/adoption.h).
 *
 * The files name timelines and WAL positions of the old cluster, which mean nothing here. The old
 * cluster was stopped cleanly, so all of them were part of its history. An adoption is an ordinary
 * recovery that believes this, followed by these steps:
 *
 * 1. The old timelines and WAL positions are erased from the state, and OIDs are translated.
 * 2. A checkpoint is stored.
 * 3. The low-water mark rises to that checkpoint, so that no later start replays an old entry.
 * 4. IDENTITY gets this cluster's identifier. Until then, a crash repeats the adoption.
 *
 * The checkpointer calls these functions at every start, in this order, while the gate is closed.
 * They do nothing unless there is a request.
 */
#ifndef QLOG_WORKER_ADOPT_H
#define QLOG_WORKER_ADOPT_H

#include "pg/shared/shmem.h"

#include "core/recover/recover.h"

/* Look for a request in the locked directory. *system is the identifier that IDENTITY must have. */
extern QcStatus qlog_adopt_begin(uint64 *system, QcError *err);

/* Make this recovery accept the old cluster's history and begin a new epoch. */
extern void qlog_adopt_trust_history(QcRecover *recover);

/* After recovery, do the steps above. `checkpoint` returns true if it has stored the state. */
extern QcStatus qlog_adopt_finish(QlogWorker *worker, bool (*checkpoint) (QlogWorker *), QcError *err);

#endif							/* QLOG_WORKER_ADOPT_H */
