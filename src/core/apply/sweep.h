/*
 * sweep.h
 *		Freeing the objects of dropped queues, groups and partitions, a few at a time.
 *
 * A drop only marks its queue or group as dead, so it costs the same whatever the size. A worker
 * then calls these functions with a budget that bounds each hold of the lock.
 *
 * All functions need the state lock.
 */
#ifndef QC_APPLY_SWEEP_H
#define QC_APPLY_SWEEP_H

#include "core/state/state.h"

/*
 * Free a partition with its cursors, items and index entries. It must have no pending positions.
 * Returns false if *budget ran out first; a later call continues the work.
 */
extern bool qc_partition_free(QcState *st, QcPartition *partition, uint32_t *budget);

/* Free the group object: no cursor is left. */
extern void qc_group_free(QcState *st, QcGroup *group);

/* Free up to budget rows of dead groups. Returns true if there is more to do. */
extern bool qc_group_sweep(QcState *st, uint32_t budget);

/* Free up to budget rows of dropped queues. Returns true if there is more to do. */
extern bool qc_queue_sweep(QcState *st, uint32_t budget);

/* Take a partition out of its tables and its list, and move the walks that stand at it. */
extern void qc_partition_unlink(QcState *st, QcPartition *partition);

#endif							/* QC_APPLY_SWEEP_H */
