/*
 * shadow.h
 *		A state that replays the entries of a live one as a standby's follower does, without files.
 *
 * It learns outcomes only from logged decisions. At random it ticks, sweeps, stores a checkpoint
 * and starts again from the stored rows.
 */
#ifndef SHADOW_H
#define SHADOW_H

#include "core/commit/plan.h"

/* Begin with a copy of the live state, whose rows must all be dirty. */
extern void shadow_begin(QcState *live, uint64_t seed);
extern void shadow_end(void);

/* Replay an entry that the live state has just sequenced. Does nothing without a shadow. */
extern void shadow_replay(const QcPlan *sequenced);

/*
 * Check that the shadow would equal the live state if it knew the outcomes that are not logged yet,
 * and that it keeps every message that it would then need. No queue-only entry may be unsettled.
 */
extern bool shadow_agrees(QcState *live);

/* The sum of the digests of all queues of any state. */
extern uint64_t digest_all(QcState *st);

#endif							/* SHADOW_H */
