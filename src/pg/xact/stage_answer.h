/*
 * stage_answer.h
 *		Staged answers: the leased messages and the dead letters that this transaction finishes.
 */
#ifndef QLOG_XACT_STAGE_ANSWER_H
#define QLOG_XACT_STAGE_ANSWER_H

#include "pg/xact/stage.h"

/* Stage the acknowledgement of positions. The caller has checked that the lease holds them. */
extern void qlog_stage_ack(uint64 lease, uint64 group, const QcAckItem *ranges, uint32 nranges);

/*
 * Note that the transaction has repeated the acknowledgement of a lease. It may then commit only
 * if it has no other work.
 */
extern void qlog_stage_repeated(uint64 lease);

/* Let the transaction commit only while the lease holds this message (doc/internals/protocol.md, C23). */
extern void qlog_stage_fence(uint64 lease, uint64 partition, uint64 position);

/*
 * Stage the end of a leased position, and a dead letter of its message in the side queue. The
 * caller need not set dead->side or dead->side_position.
 */
extern void qlog_stage_dead(const QcDead *dead, const QlogTarget *side, const QcMessage *message);

/* Stage the end of a leased position without a dead letter. dead->side must be 0. */
extern void qlog_stage_drop(const QcDead *dead);

/*
 * Stage the removal of dead letters from a side queue. For a redrive the caller has staged their
 * copies. Raises 53200 if a new gap among the letters exceeds the queue's share.
 */
extern void qlog_stage_redrive(uint64 side, const QcRedriveItem *ranges, uint32 nranges);
extern void qlog_stage_purge_dead(uint64 side, const QcPurgeDeadItem *ranges, uint32 nranges);

/*
 * Has this transaction acknowledged or rejected the position of the lease already? This function
 * and the next three may allocate. They must not be called under the state lock, nor after
 * PRE_COMMIT has sorted the answers.
 */
extern bool qlog_stage_is_done(uint64 lease, uint64 partition, uint64 position);

/* Return its reject of the position, if that makes a dead letter, or else NULL. */
extern const QlogDone *qlog_stage_find_reject(uint64 lease, uint64 partition, uint64 position);

/* Return a later position of the lease and partition that this transaction answers, or 0. */
extern uint64 qlog_stage_done_behind(uint64 lease, uint64 partition, uint64 position);

/* Map the state for holds that visit so many objects of the staged answers and leaving letters. */
extern void qlog_stage_prefault_removals(uint64 objects);

/* Keep only the first n of qlog_stage.done indexed, before the others change. Never raises. */
extern void qlog_stage_unindex(uint32 n);

/* Has this transaction taken the dead letter out of the side queue, with one of its first so many takes? */
extern bool qlog_stage_was_taken(uint64 side, uint64 position, uint64 takes);

static inline bool
qlog_stage_is_taken(uint64 side, uint64 position)
{
	return qlog_stage_was_taken(side, position, PG_UINT64_MAX);
}

/*
 * Narrow [position, *end) to the letters before the first taken one, and return its start. If that
 * letter is the first, the result is empty and lies behind the range that was taken with it.
 */
extern uint64 qlog_stage_skip_taken(uint64 side, uint64 position, uint64 *end);

/* Tell a plan of the transaction's work how its limits and its memory are to be judged. */
extern void qlog_stage_describe(QcPlan *plan);

/* Does the transaction redrive or delete more than the reserve is meant for? See QcPlan.spares_reserve. */
extern bool qlog_stage_spares_reserve(void);

#endif							/* QLOG_XACT_STAGE_ANSWER_H */
