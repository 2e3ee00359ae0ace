/*
 * follow.h
 *		The follower: folding the stash into a standby's own logs, and its promotion.
 *
 * If qc_recover sets QcRecover.follower, the start goes on here for as long as the server is a
 * standby. Replicated records are in seq order, and each names its predecessor. The seqs between
 * them become void. A missing predecessor is an error, so a follower never serves a history with a
 * hole.
 *
 * Folding is a replay. Joint entries are settled where the primary has logged their decisions, and
 * the commit log decides only at the promotion. An earlier answer is provisional, because a purge
 * spares the entries that were undecided on the primary.
 *
 * One process calls these functions (pg/worker/follower.c), and keeps QcRecover.now and
 * QcRecover.monotonic current. Readers may share the state through QcRecoverHooks.lock.
 */
#ifndef QC_RECOVER_FOLLOW_H
#define QC_RECOVER_FOLLOW_H

#include "core/recover/recover.h"

/* How far the follower has read. */
typedef struct QcFollowPlace
{
	uint64_t	lsn;			/* the end of the last record */
	uint64_t	segment;		/* earlier segments are not needed once a checkpoint has this state */
} QcFollowPlace;

/* Prepare a follower's state for readers. Call it once, after qc_recover and before qc_dedup_rebuild. */
extern void qc_follow_begin(QcRecover *r);

/*
 * Fold about `budget` bytes of the records that end by `limit`, and advance *place. No later redo
 * may stop before `limit`. Returns QC_END if all these records are folded, and QC_OK if more may
 * remain. After QC_NOSPACE the call can be repeated. After any other error the state is unusable;
 * QC_RETRY says that a new start can go on.
 */
extern QcStatus qc_follow_step(QcRecover *r, uint64_t limit, uint64_t budget, QcFollowPlace *place, QcError *err);

/* Has redo replayed the end of this full xid? If so, *committed is set. */
typedef bool (*QcXidEnded) (void *context, uint64_t xid, bool *committed);

/*
 * Settle the joint entries whose transactions have ended, without their decisions. Of the
 * ordered ones, only deletes and reschedules are settled. `lsn` is the position of redo. Call this
 * between two steps.
 */
extern void qc_provisional_settle(QcRecover *r, QcXidEnded ended, uint64_t lsn);

/* Does one of these entries still lack its decision? The state must not be stored meanwhile. */
extern bool qc_provisional_stands(const QcRecover *r);

/*
 * After the end of redo and QC_END, finish the start: decide by the commit log, begin an epoch and
 * release lost leases. The caller has updated timeline and redo_end, and has the state to itself.
 * Afterwards it removes the mark of a standby (core/dir/following.h) and then the stash.
 */
extern QcStatus qc_follow_promote(QcRecover *r, QcError *err);

/* Free the follower, if there is one. */
extern void qc_follow_end(QcRecover *r);

#endif							/* QC_RECOVER_FOLLOW_H */
