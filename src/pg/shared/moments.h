/*
 * moments.h
 *		Ordering queue-only pushes with the snapshots of PostgreSQL.
 *
 * Such a push has no transaction id by which a snapshot could judge it. But a snapshot that misses a
 * commit must also miss every push that followed that commit. So the first push after any commit notes
 * its *moment*, which says how far PostgreSQL's transactions have come, with the newest seq.
 *
 * The notes are a ring with a spinlock of its own. No snapshot outlives the server, so it is not stored.
 */
#ifndef QLOG_SHARED_MOMENTS_H
#define QLOG_SHARED_MOMENTS_H

#include "postgres.h"

#include "utils/snapshot.h"

extern Size qlog_moments_size(void);
extern void qlog_moments_init(void *block, bool fresh);

/* Note the present moment, at PRE_COMMIT of a queue-only push. No lock may be held. */
extern void qlog_moments_note(void);

/*
 * Return the seq above which all entries are known to follow a commit that the snapshot misses, or
 * PG_UINT64_MAX. *forgotten is set if that may hold for earlier entries too.
 */
extern uint64 qlog_moments_last_seq(Snapshot snapshot, bool *forgotten);

#endif							/* QLOG_SHARED_MOMENTS_H */
