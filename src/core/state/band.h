/*
 * band.h
 *		Finding the bands of a queue (core/format/priority.h).
 *
 * Bands never sleep, and are in no table of names. A walk over a queue's partitions meets them last. The caller holds the
 * state lock.
 */
#ifndef QC_STATE_BAND_H
#define QC_STATE_BAND_H

#include "core/state/walk.h"

/* Return the queue's band with the lowest id above `after`, or NULL. Begin with 0, or with the id of the default partition. */
static inline QcPartition *
qc_band_after(QcState *st, const QcQueue *queue, uint64_t after)
{
	return queue->nbands == 0 ? NULL : qc_resident_after(st, queue, qc_is_band(after) ? after : QC_BANDS_FROM - 1);
}

/*
 * Step through all that users know as one partition. After the default partition come its bands. Returns NULL at the end, and
 * so at once for a named partition.
 */
static inline QcPartition *
qc_band_next(QcState *st, const QcPartition *partition)
{
	const QcQueue *queue = QC_AT(st, QcQueue, partition->queue);

	return qc_base_id(partition->id) == queue->default_partition_id ? qc_band_after(st, queue, partition->id) : NULL;
}

#endif							/* QC_STATE_BAND_H */
