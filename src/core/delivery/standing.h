/*
 * standing.h
 *		Where a consumer group stands in a partition: start rules, first cursors and seeks.
 *
 * group.h explains why cursors are made late. All functions need the state lock.
 */
#ifndef QC_DELIVERY_STANDING_H
#define QC_DELIVERY_STANDING_H

#include "core/format/effect.h"
#include "core/state/state.h"

/* The group has looked at every partition.  One without a cursor is empty, or begins with the next push. */
extern void qc_group_stop_scanning(QcState *st, QcGroup *group);

/* Has the partition no placed cursor for the group? */
extern bool qc_group_lacks(QcState *st, const QcPartition *partition, const QcGroup *group);

/* Where the start rule puts a group that lacks a cursor; false = only the messages can tell. */
extern bool qc_group_start(const QcGroup *group, const QcPartition *partition, uint64_t *position);

/* Cursors that a push to the partition would make now; groups on their way (QcQueue.coming) are not among them. */
extern uint32_t qc_groups_lacking(QcState *st, const QcPartition *partition);

/* A cursor that is not placed, unless there is one; false = full. */
extern bool qc_group_prepare(QcState *st, QcGroup *group, QcPartition *partition, bool credited);

/* Place the cursor of a group that lacks one; clamped to the positions that the partition has.  false = full. */
extern bool qc_group_place(QcState *st, QcGroup *group, QcPartition *partition, uint64_t position,
						   bool credited);

/*
 * The cursor of a group in a partition, made by the start rule when it lacks one.  NULL: only the messages can tell, or
 * (not promised) state memory is full.  Uses up one promised cursor at most; *used says how many.
 */
extern QcCursor *qc_group_cursor(QcState *st, QcGroup *group, QcPartition *partition, bool credited,
								 uint32_t *used);

/* A push comes to the partition: cursors for the groups that lack one, where the rule can be answered. */
extern void qc_groups_follow(QcState *st, QcPartition *partition, bool credited);

/* Set the position of a group in a partition, whose leases of it end; seq: of the entry that does so. */
extern void qc_group_seek(QcState *st, QcGroup *group, QcPartition *partition, uint64_t position,
						  uint64_t seq);

/*
 * Look at the next QC_POP_UNSCANNED_MAX partitions that the group has not looked at.  Makes cursors out of promised ones;
 * returns how many.  Ids of partitions whose messages must be asked are put, *nasked of them: until they are placed
 * (QC_SEEK_FOUND) the scan does not get past them.
 */
extern uint32_t qc_group_scan(QcState *st, QcGroup *group, uint64_t asked[QC_POP_UNSCANNED_MAX],
							  uint32_t *nasked);

/* Is there anything the group has not looked at? */
static inline bool
qc_group_scanning(const QcGroup *group)
{
	return group->state == QC_GROUP_LIVE && group->start != QC_START_NEW;
}

/* Is its lag an upper bound, because partitions that it has not looked at may hold messages that it passes over? */
static inline bool
qc_group_estimates(const QcGroup *group)
{
	return qc_group_scanning(group) && group->start != QC_START_OLDEST;
}

/*
 * A group whose lag is a bound, of a queue behind the one with the id `after` if there is any; false = there is none.
 */
extern bool qc_group_next_estimate(QcState *st, uint64_t after, uint64_t *queue_id, uint64_t *group_id);

/* Messages that the group has not finished. */
static inline uint64_t
qc_group_lag(const QcGroup *group)
{
	return group->nready + group->nleased + group->nwaiting + group->unscanned;
}

#endif							/* QC_DELIVERY_STANDING_H */
