/*
 * standing.h
 *		A consumer group's position in a partition: start rules, first cursors and seeks.
 *
 * group.h explains why cursors are made lazily. All functions need the state lock.
 */
#ifndef QC_DELIVERY_STANDING_H
#define QC_DELIVERY_STANDING_H

#include "core/format/effect.h"
#include "core/state/state.h"

/*
 * End the scan after the last partition. Those still without a cursor have nothing for the group,
 * so its rule becomes QC_START_NEW.
 */
extern void qc_group_stop_scanning(QcState *st, QcGroup *group);

/* Does the group lack a cursor in the partition, or have one without a position? */
extern bool qc_group_lacks(QcState *st, const QcPartition *partition, const QcGroup *group);

/*
 * Set *position to where the start rule puts a group that lacks a cursor. Returns false if that
 * requires a search of the messages' timestamps.
 */
extern bool qc_group_start(const QcGroup *group, const QcPartition *partition, uint64_t *position);

/*
 * Count the cursors that a push to the partition would make now. Groups that are not live yet
 * (QcQueue.credited_groups) are not included.
 */
extern uint32_t qc_groups_lacking(QcState *st, const QcPartition *partition);

/* Make a cursor without a position, unless there is a cursor. Returns false if memory is full. */
extern bool qc_group_prepare(QcState *st, QcGroup *group, QcPartition *partition, bool credited);

/*
 * Give a group its first position in a partition, clamped to [start, next]. Makes the cursor if
 * needed, and returns false if the state memory is full.
 */
extern bool qc_group_place(QcState *st, QcGroup *group, QcPartition *partition, uint64_t position,
						   bool credited);

/*
 * Return the group's cursor in a partition, placing it by the start rule if needed. Returns NULL
 * if that is impossible: the group is not live, the rule requires a search, or memory is full and
 * there is no credit. *used is 1 if a cursor had to be allocated, otherwise 0.
 */
extern QcCursor *qc_group_cursor(QcState *st, QcGroup *group, QcPartition *partition, bool credited,
								 uint32_t *used);

/* Before a push, place the cursors that live groups lack, unless their rule requires a search. */
extern void qc_groups_follow(QcState *st, QcPartition *partition, bool credited);

/*
 * Move a group to a position in one partition, freeing all its flights there. Answers to
 * deliveries before the entry `seq` no longer affect the cursor.
 */
extern void qc_group_seek(QcState *st, QcGroup *group, QcPartition *partition, uint64_t position,
						  uint64_t seq);

/* Finish all messages below `end` for the group, even leased ones. The others stay as they are, so the group never goes back. */
extern void qc_group_skip(QcState *st, QcGroup *group, QcPartition *partition, uint64_t end);

/*
 * Scan the group's next QC_POP_UNSCANNED_MAX partitions, making cursors from credits, and return
 * the number made. `asked` receives the ids of the *nasked partitions whose messages must be
 * searched. The scan does not pass these until they are placed (QC_SEEK_FOUND).
 */
extern uint32_t qc_group_scan(QcState *st, QcGroup *group, uint64_t asked[QC_POP_UNSCANNED_MAX],
							  uint32_t *nasked);

/* Is the group's lag only an upper bound, because its rule may skip some unscanned messages? */
static inline bool
qc_group_estimates(const QcGroup *group)
{
	return qc_group_scanning(group) && group->start != QC_START_OLDEST;
}

/*
 * Search a slice of the queues after *queue_id, which is advanced, for a group whose lag is only an
 * upper bound. Returns QC_OK if a queue in service has one, QC_RETRY if the search must go on, or
 * QC_END with *queue_id reset to 0. After a whole walk that met no such group, calls return QC_END
 * at once until one is made. Only one process may walk, and it holds the lock exclusively.
 */
extern QcStatus qc_group_next_estimate(QcState *st, uint64_t *queue_id, uint64_t *group_id);

#endif							/* QC_DELIVERY_STANDING_H */
