/*
 * walk.h
 *		Walking over queues or partitions across several holds of the state lock.
 *
 * A walk remembers only the last id that it saw, and asks for the next higher one. So it can resume
 * even if that object was freed meanwhile. It meets every object that exists throughout exactly
 * once, and may or may not meet the others.
 *
 * The lists cannot serve for this. They are in commit order, and ids are handed out before the
 * commit. Each step therefore searches a tree. The caller holds the state lock.
 */
#ifndef QC_STATE_WALK_H
#define QC_STATE_WALK_H

#include "core/state/state.h"

/*
 * The objects that a long loop visits in one hold of the state lock, so that the hold stays well
 * below a millisecond. A loop has a limit of its own only if that also sizes an entry, or if its
 * steps are much dearer or cheaper than the lookup of an object.
 */
#define QC_WALK_SLICE	128

/* Return the queue with the lowest id above `after`, in any state, or NULL. Begin with 0. */
extern QcQueue *qc_queue_after(QcState *st, uint64_t after);

/* The same for the partitions of a queue, including its side queues. The next one must not sleep. */
extern QcPartition *qc_partition_after(QcState *st, const QcQueue *queue, uint64_t after);

/* Does the next partition sleep? */
extern bool qc_walk_meets_sleeper(QcState *st, const QcQueue *queue, uint64_t after);

/* Like qc_partition_after, but pass over the sleepers. */
extern QcPartition *qc_resident_after(QcState *st, const QcQueue *queue, uint64_t after);

/* Return the resident partition with the highest id below `before`, which is not 0, or NULL. */
extern QcPartition *qc_resident_before(QcState *st, const QcQueue *queue, uint64_t before);

/* Find a group again in a later hold. Returns NULL if it or its queue is gone. */
static inline QcGroup *
qc_walk_find_group(QcState *st, uint64_t queue_id, uint64_t group_id)
{
	const QcQueue *queue = qc_queue_by_id(st, queue_id);

	return queue == NULL || queue->state == QC_QUEUE_DEAD ? NULL : qc_group_by_id(st, queue, group_id);
}

/* Enter an object in its list and its tree, or remove it from both. These need the exclusive lock. */
extern void qc_walk_add_queue(QcState *st, QcRef ref);
extern void qc_walk_remove_queue(QcState *st, QcRef ref);
extern void qc_walk_add_partition(QcState *st, QcQueue *queue, QcRef ref);
extern void qc_walk_remove_partition(QcState *st, QcQueue *queue, QcRef ref);

#endif							/* QC_STATE_WALK_H */
