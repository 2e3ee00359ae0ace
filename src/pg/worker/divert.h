/*
 * divert.h
 *		Diverting checkpoints to a second store while a base backup copies the first (doc/internals/protocol.md, K2).
 *
 * A backup must find the store unchanged. The server cannot do without checkpoints for that long,
 * because only they free ended leases and let partitions sleep. So the first checkpoint during a backup
 * copies the store into QLOG_DIVERTED_STORE, which backup tools skip, and the later ones go there too.
 * Afterwards that file replaces the frozen one.
 *
 * Until then the frozen store holds the low-water mark and the stash back, as if it were the only one.
 * A start is therefore right from either. renew.c takes the same steps to get a new file.
 *
 * Only the checkpointer calls these functions, holding no lock.
 */
#ifndef QLOG_WORKER_DIVERT_H
#define QLOG_WORKER_DIVERT_H

#include "store/store.h"

#include "pg/shared/shmem.h"

/*
 * Copy *store, add a whole batch unless `len` is 0, and make the copy the store of all processes. If that fails,
 * as on a disk without room for it, nothing changes.
 */
extern QcStatus qlog_divert_copy(QlogWorker *worker, QsStore **store, const void *batch, size_t len, QcError *err);

/* The same for a base backup. After a failure, the error is shown in the worker's row, QlogShared.store_frozen is set, and the result is false. */
extern bool qlog_divert_begin(QlogWorker *worker, QsStore **store, const void *batch, size_t len);

/* If checkpoints are diverted and no base backup runs, put their store in place. Open handles stay valid. */
extern void qlog_divert_end(QlogWorker *worker);

/* Before a start opens the store, put a second one in place or discard it. */
extern QcStatus qlog_divert_settle(bool copied, QcError *err);

#endif							/* QLOG_WORKER_DIVERT_H */
