/*
 * catalog.h
 *		Queues, partitions and groups: making and removing their objects.
 *
 * Ids come from directory-wide counters that never go back (core/state/state.h), so an id is also the incarnation.
 * State lock.	`promised`: the objects were promised by qc_plan_credit.
 */
#ifndef QC_APPLY_CATALOG_H
#define QC_APPLY_CATALOG_H

#include "core/format/effect.h"
#include "core/state/state.h"

/* Make a queue (state CREATING or LIVE) with its default group and default partition. */
extern QcStatus qc_queue_create(QcState *st, const QcQueueCreate *create, int64_t created_at,
								bool live, bool credited, QcError *err);
extern QcStatus qc_partition_create(QcState *st, const QcPartitionCreate *create, bool credited,
									QcError *err);

/* Only the object and its tables, for loading rows: no cursors, no default partition. */
extern QcQueue *qc_queue_load(QcState *st, uint64_t id, uint32_t database, const QcStr *name);
extern QcPartition *qc_partition_load(QcState *st, uint64_t id, QcQueue *queue, const QcStr *name,
									  uint8_t side);

/* The partition is about to be removed, and its queue is not: no partition that is made from now on begins before its end. */
extern void qc_partition_outlive(QcState *st, const QcPartition *partition);

/* The queue is dropped: its name is free at once, its rows are freed by qc_queue_sweep. */
extern void qc_queue_kill(QcState *st, QcQueue *queue);

/* Swap the queue's name with *name, a name object; both stay in use.	The new one is known from now on. */
extern void qc_queue_rename(QcState *st, QcQueue *queue, QcRef *name, uint16_t *name_len);

#endif							/* QC_APPLY_CATALOG_H */
