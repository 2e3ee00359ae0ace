/*
 * volume.h
 *		The bytes of a queue's messages, as max_bytes and retention_bytes count them.
 *
 * Bytes are those of the message records in the log. Each group counts its visible, unfinished
 * messages. A queue's volume is that of its slowest group, plus its side queues, plus its
 * unsettled and credited messages.
 *
 * Pushes are counted exactly. A finished message is subtracted by its share of its record if the
 * index knows that, and otherwise by the average. After bulk changes (a purge, a seek, a new
 * group) the bytes follow the number of messages. The figure is thus an estimate, and exact again
 * once no message is left. The caller holds the state lock.
 */
#ifndef QC_DELIVERY_VOLUME_H
#define QC_DELIVERY_VOLUME_H

#include "core/state/state.h"

/* Count a message record of the entry `seq`, which has just been applied to the partition. */
extern void qc_volume_add(QcState *st, QcPartition *partition, uint64_t seq, uint64_t bytes);

/*
 * Remove settled positions from the unsettled bytes, and count them as visible if they committed.
 */
extern void qc_volume_settled(QcState *st, QcPartition *partition, const QcPending *pending);

/* Subtract a finished message from its group's volume, before its flight is freed. */
extern void qc_volume_done(QcState *st, const QcCursor *cursor, const QcFlight *flight);

/* Return the bytes that the slowest group has not finished. The shared lock is enough. */
extern uint64_t qc_volume_unread(const QcState *st, const QcQueue *queue);

/* Return the bytes that max_bytes limits. The shared lock is enough. */
extern uint64_t qc_volume_queue(const QcState *st, const QcQueue *queue);

/* Return the bytes that retention_bytes limits, finished or not. The shared lock is enough. */
extern uint64_t qc_volume_kept(const QcQueue *queue);

/* Bring the byte counts of a queue in line with its numbers of messages. */
extern void qc_volume_level(QcState *st, QcQueue *queue);

#endif							/* QC_DELIVERY_VOLUME_H */
