/*
 * discard.h
 *		Messages that end without being delivered: cancelled ones, and those whose time to live is
 *		over.
 *
 * A cancelled message is gone for all groups at once. An expired message is done for one group,
 * when a pop of that group comes to it. The time to live is in the message's frame only, so the
 * state pays nothing for it.
 *
 * All functions need the state lock, exclusively.
 */
#ifndef QC_DELIVERY_DISCARD_H
#define QC_DELIVERY_DISCARD_H

#include "core/format/effect.h"
#include "core/state/state.h"

/*
 * May the message be cancelled now? It must wait in a delay side queue, or be visible in an
 * ordinary partition, where no consumer may hold it and some group must still want it. In a queue
 * without groups every visible message counts as wanted.
 *
 * `pushed_at` decides for a group that starts at a time and has not searched the partition yet. It is
 * the message's time by the present clock (core/state/clock.h), or INT64_MAX if that is unknown.
 */
extern bool qc_discard_may_cancel(QcState *st, uint64_t partition_id, uint64_t position, int64_t pushed_at);

/*
 * Return QC_FULL if cancelling it would take the queue beyond its share of memory. Only a ready message
 * can: the others free more than their gap takes.
 */
extern QcStatus qc_discard_check_share(QcState *st, const QcPartition *partition, uint64_t position, QcError *err);

/*
 * Apply a cancel effect, which needs one range object. Returns QC_DAMAGED if the partition has no
 * such position.
 */
extern QcStatus qc_discard_cancel(QcState *st, const QcCancel *cancel, bool credited, QcError *err);

/*
 * Apply an expire effect, and count its messages in QcQueue.dropped. Messages that others have
 * taken or finished meanwhile are passed over. Without a lease the effect must list the messages
 * as a pop would have taken them, with no seek since.
 */
extern void qc_discard_expired(QcState *st, const QcEffect *effect);

#endif							/* QC_DELIVERY_DISCARD_H */
