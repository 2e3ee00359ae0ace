/*
 * invalidation.h
 *		Log files that were removed or replaced: who has them open, or something of them in memory, lets go.
 *
 * Reclaim notes each such file in a ring in shared memory.	 Every process compares one number before it reads, and at the end of
 * each transaction, and forgets what was noted since it looked last.  A process that sits idle with such a file open would keep its
 * bytes on the disk: reclaim wakes it with the interrupt for processing invalidation messages, which makes an idle backend run an
 * empty transaction.
 *
 * The ring is guarded by the state lock, the number is read without.
 */
#ifndef QLOG_SHARED_INVALIDATION_H
#define QLOG_SHARED_INVALIDATION_H

#include "postgres.h"

/* Shared memory: its size, and where it is; fresh = lay it out. */
extern Size qlog_inval_size(void);
extern void qlog_inval_init(void *block, bool fresh);

/* This file of a log (0 = all of them) was removed or replaced. */
extern void qlog_inval_note(uint64 log, uint64 file);

/* How many were noted so far. */
extern uint64 qlog_inval_count(void);

/* This process opens a file. */
extern void qlog_inval_opened(void);

/* Wake the processes that are behind and may have files open. */
extern void qlog_inval_wake(void);

/* Let go of a file of a log.  File 0 means all its files, and QLOG_ALL_LOGS every log. */
typedef void (*QlogForgetFile) (uint64 log, uint64 file);
#define QLOG_ALL_LOGS PG_UINT64_MAX

/* Call forget for each file noted since the last call; false if there was none.  Takes the state lock. */
extern bool qlog_inval_receive(QlogForgetFile forget);

/* Tell reclaim that this process has caught up, and whether it still has files open. */
extern void qlog_inval_caught_up(bool has_files);

#endif							/* QLOG_SHARED_INVALIDATION_H */
