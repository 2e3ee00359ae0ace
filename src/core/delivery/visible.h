/*
 * visible.h
 *		Pushed messages become visible, in each partition over a prefix of settled entries.
 *
 * All functions need the state lock.
 */
#ifndef QC_DELIVERY_VISIBLE_H
#define QC_DELIVERY_VISIBLE_H

#include "core/state/state.h"

/* New messages became visible, or aborted: move stable on, count, link into ready lists. */
extern void qc_partition_advance(QcState *st, QcPartition *partition);

#endif							/* QC_DELIVERY_VISIBLE_H */
