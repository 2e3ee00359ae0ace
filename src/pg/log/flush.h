/*
 * flush.h
 *		Bringing filled entries from the ring to the files, and syncing the files.
 *
 * None of these functions may be called under the state lock.
 */
#ifndef QLOG_LOG_FLUSH_H
#define QLOG_LOG_FLUSH_H

#include "pg/shared/shmem.h"

/* The seq of the newest sequenced entry.  Takes the state lock, shared, for a moment. */
extern uint64 qlog_newest_seq(void);

/* Write all entries up to seq to the files, without syncing them.  Raises 58030 on failure. */
extern void qlog_write(uint64 seq);

/* The same, but a failure returns false and fills *err. */
extern bool qlog_write_noerror(uint64 seq, QcError *err);

/*
 * Make all entries up to seq durable in every log they touch. Never raises: a failed sync is a
 * PANIC.
 */
extern void qlog_flush(uint64 seq);

/*
 * The same, and the leader of the group commit settles the entry as committed. Returns false if
 * the entry was durable already, so that no leader saw it: then the caller must settle it.
 */
extern bool qlog_flush_settling(uint64 seq, QcRef unsettled);

/* Like qlog_flush, for a start, a guard or a checkpoint. Such syncs are too rare to be worth zeros in the logs (room.c). */
extern void qlog_flush_for_upkeep(uint64 seq);

/* An entry has been filled: wake the process that waits to write it out, if there is one. */
extern void qlog_filled(void);

/*
 * Write out the entries up to seq and let the kernel begin to store them, so that a later sync is
 * short. A failed write is left to that flush. Hold no lock.
 */
extern void qlog_write_behind(uint64 seq);

#endif							/* QLOG_LOG_FLUSH_H */
