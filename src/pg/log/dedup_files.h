/*
 * dedup_files.h
 *		The runs of dedup ids in a running server (core/dedup/runs.h).
 *
 * The checkpointer writes them in the background. A process that finds the ring full does that
 * work itself, so pushes get slower and are not refused. dedup_lock admits one writer at a time.
 */
#ifndef QLOG_LOG_DEDUP_FILES_H
#define QLOG_LOG_DEDUP_FILES_H

#include "postgres.h"

#include "core/dedup/runs.h"

/* Close the runs that lookups have opened, at the latest when the transaction ends. Never raises. */
extern void qlog_dedup_close(void);

/*
 * Look up a key as qc_dedup_find does, and mend a damaged run that is in the way, except on a standby.
 * The caller holds the state lock exclusively. On failure it is released, and an error is raised.
 */
extern void qlog_dedup_find(QcDedupKey key, uint64 since, int64 window, QcDedupTwin *twin);

/* The same for the newest unfinished message but those that are passed. Call it in the hold in which that has returned. */
extern void qlog_dedup_find_unfinished(QcDedupKey key, uint64 since, int64 window, const QcDedupPassed *passed, QcDedupTwin *twin);

/* May a redriven letter share its id with another message? True if a group has had a dead letter. The caller holds the state lock. */
extern bool qlog_dedup_may_be_shared(uint64 queue);

/* Take one step towards room for n more cells in the ring. No lock is held. */
extern QcStatus qlog_dedup_make_room(uint32 n, QcError *err);

/* Take one step of background work, or return QC_END if there is none. No lock is held. */
extern QcStatus qlog_dedup_work(QcError *err);

#endif							/* QLOG_LOG_DEDUP_FILES_H */
