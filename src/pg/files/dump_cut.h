/*
 * dump_cut.h
 *		Finding the seq that belongs to a dump's snapshot (doc/internals/protocol.md, D1).
 *
 * The *cut* is the newest seq at an instant after the snapshot, and before any commit that the snapshot misses has been
 * settled or reported. So the entries up to the cut include all work that the snapshot sees, and none of them rests on a
 * commit that it misses.
 *
 * PostgreSQL has no hook for taking a snapshot. So a dump *awaits* its cut from before its snapshot until its first
 * query, and meanwhile each commit notes its transaction id and the newest seq, without a lock. A standby needs no
 * notes: its snapshots follow the order of the WAL, so the dump reads the few records that redo has met during the wait.
 */
#ifndef QLOG_FILES_DUMP_CUT_H
#define QLOG_FILES_DUMP_CUT_H

#include "postgres.h"

#include "access/xlogdefs.h"
#include "port/atomics.h"
#include "utils/snapshot.h"

/* What a transaction knows about the time around its snapshot. */
typedef struct QlogCutWait
{
	uint64		before;			/* the newest seq at its beginning */
	uint64		after;			/* and at its end */
	uint64		first_note;
	uint64		end_note;
	XLogRecPtr	lsn;			/* on a standby: a record that precedes the snapshot */
} QlogCutWait;

/* The number of dumps that await their cut. */
extern pg_atomic_uint32 *qlog_cut_waiters;

/* The piece of shared memory. */
extern Size qlog_cut_size(void);
extern void qlog_cut_init(void *block, bool fresh);

static inline bool
qlog_cut_is_awaited(void)
{
	return pg_atomic_read_u32(qlog_cut_waiters) != 0;
}

/* While a cut is awaited, each transaction calls this at COMMIT, before it settles anything. Never raises. */
extern void qlog_cut_note_commit(void);

/* Return the newest seq. On a standby, that is the newest one which redo has met. */
extern uint64 qlog_cut_newest_seq(void);

/* Begin and end this session's wait. Neither raises. */
extern void qlog_cut_begin_wait(QlogCutWait *wait);
extern void qlog_cut_end_wait(QlogCutWait *wait);

/* Return the cut of a snapshot that was taken during the wait, or 0 if too many commits have followed the snapshot. */
extern uint64 qlog_cut_of(const QlogCutWait *wait, Snapshot snapshot);

#endif							/* QLOG_FILES_DUMP_CUT_H */
