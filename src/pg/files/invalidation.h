/*
 * invalidation.h
 *		Telling all processes to close and forget log files that were removed or replaced.
 *
 * Reclaim notes each such file in a ring in shared memory. Before reading, and at the end of each
 * transaction, a process compares one counter and forgets the files noted since its last check. An
 * idle process with such a file open would keep its disk space allocated. So reclaim sends it
 * PostgreSQL's catch-up interrupt, which makes an idle backend run an empty transaction.
 *
 * The state lock guards the ring. The counter is read without a lock.
 */
#ifndef QLOG_FILES_INVALIDATION_H
#define QLOG_FILES_INVALIDATION_H

#include "postgres.h"

/* Size and attach the ring in shared memory. If `fresh` is set, initialize it. */
extern Size qlog_inval_size(void);
extern void qlog_inval_init(void *block, bool fresh);

/* Note that a file of a log, or all of them if 0, was removed or replaced. Takes the state lock. */
extern void qlog_inval_note(uint64 log, uint64 file);

/* Return the number of invalidations so far. Needs no lock. */
extern uint64 qlog_inval_count(void);

/* Announce that this process has opened a file, so that qlog_inval_wake considers it. */
extern void qlog_inval_opened(void);

/* Wake the processes that are behind and may have files open. */
extern void qlog_inval_wake(void);

/* Let go of a file of a log.  File 0 means all its files, and QLOG_ALL_LOGS every log. */
typedef void (*QlogForgetFile) (uint64 log, uint64 file);
#define QLOG_ALL_LOGS PG_UINT64_MAX

/*
 * Call forget for each file noted since the last call; false if there was none. Takes the state
 * lock.
 */
extern bool qlog_inval_receive(QlogForgetFile forget);

/* Tell reclaim that this process has caught up, and whether it still has files open. */
extern void qlog_inval_caught_up(bool has_files);

#endif							/* QLOG_FILES_INVALIDATION_H */
