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
