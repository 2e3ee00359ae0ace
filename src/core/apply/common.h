/*
 * common.h
 *		Steps that the effects of this room share.
 *
 * Only core/apply calls these functions, holding the state lock exclusively.
 */
#ifndef QC_APPLY_COMMON_H
#define QC_APPLY_COMMON_H

#include "core/apply/apply.h"
#include "core/delivery/return.h"

/* Report that the state memory is full, and return QC_FULL. */
extern QcStatus qc_apply_full(QcError *err);

/*
 * Judge an effect on an unknown partition. Recovery skips it (QC_OK) if the id was once given out,
 * since the partition was dropped later or never came to exist. Anything else is QC_DAMAGED.
 */
extern QcStatus qc_apply_unknown_partition(QcState *st, const QcApply *apply, uint64_t id, QcError *err);

/* Return the queue of an effect, or NULL if it has been dropped. */
extern QcQueue *qc_apply_find_queue(QcState *st, uint64_t id);

/* Attach a copy of `model` to the unsettled entry. Returns QC_FULL if recovery runs out of memory. */
extern QcStatus qc_apply_add_item(QcState *st, const QcApply *apply, const QcUnsettledItem *model, QcError *err);

/* Note the time of an append, and whether the times of the queue still ascend. */
static inline void
qc_apply_note_push(const QcApply *apply, QcQueue *queue, QcPartition *partition)
{
	/* A replay does not unpack the messages, so it cannot tell whether they were imported. */
	if (apply->recovering)
		queue->ascends_from = 0;
	else if (queue->ascends_from == 0 || apply->created_at < queue->last_push)
		queue->ascends_from = apply->seq;
	queue->last_push = partition->last_push = apply->created_at;
}

static inline QcReturnTime
qc_apply_time(const QcApply *apply)
{
	return (QcReturnTime) {.now = apply->created_at, .monotonic = apply->monotonic, .is_replayed = apply->recovering};
}

#endif							/* QC_APPLY_COMMON_H */
