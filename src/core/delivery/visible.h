/*
 * visible.h
 *		Pushed messages become visible, in each partition over a prefix of settled entries.
 *
 * All functions need the state lock.
 */
#ifndef QC_DELIVERY_VISIBLE_H
#define QC_DELIVERY_VISIBLE_H

#include "core/state/state.h"

/*
 * Move `stable` over the settled entries at the head of the pending list, and refresh the cursors.
 * Committed messages become visible; positions that were rolled back become ranges.
 */
extern void qc_partition_advance(QcState *st, QcPartition *partition);

#endif							/* QC_DELIVERY_VISIBLE_H */
