/*
 * catalog.h
 *		Making, renaming and killing the objects of queues and partitions.
 *
 * Ids come from directory-wide counters that never go back, so a recreated object has a new id.
 * Effects and the loading of checkpoint rows call in, holding the state lock exclusively. If
 * `credited` is set, the objects come from the credits of qc_plan_credit.
 */
#ifndef QC_APPLY_CATALOG_H
#define QC_APPLY_CATALOG_H

#include "core/format/effect.h"
#include "core/state/state.h"

/* Make a queue (state CREATING or LIVE) with its default group and default partition. */
extern QcStatus qc_queue_create(QcState *st, const QcQueueCreate *create, int64_t created_at,
								bool live, bool credited, QcError *err);

/*
 * Make a side queue, or a partition with a cursor for each live group. Returns QC_NOTFOUND if the
 * queue is unknown, or QC_FULL if memory runs out.
 */
extern QcStatus qc_partition_create(QcState *st, const QcPartitionCreate *create, bool credited,
									QcError *err);

/*
 * Make a bare object for a checkpoint row, without cursors or default partition. Returns NULL if
 * the state memory is full. No lookup finds the partition until it is linked.
 */
extern QcQueue *qc_queue_load(QcState *st, uint64_t id, uint32_t database, const QcStr *name);
extern QcPartition *qc_partition_load(QcState *st, uint64_t id, QcQueue *queue, const QcStr *name,
									  uint8_t side);

/* Enter a partition in both tables and in its queue's list. qc_partition_unlink does the reverse. */
extern void qc_partition_link(QcState *st, QcPartition *partition);

/*
 * Before a partition is removed, ensure that the queue's future partitions begin at or above its
 * end.
 */
extern void qc_partition_outlive(QcState *st, const QcPartition *partition);

/* The queue is dropped: its name is free at once, its rows are freed by qc_queue_sweep. */
extern void qc_queue_kill(QcState *st, QcQueue *queue);

/* Swap the queue's name with the name object *name. The caller then owns the old name. */
extern void qc_queue_rename(QcState *st, QcQueue *queue, QcRef *name, uint16_t *name_len);

#endif							/* QC_APPLY_CATALOG_H */
