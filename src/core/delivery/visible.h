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
 * These positions have just been settled: advance their partition over its settled prefix, and
 * refresh its cursors. This may free `settled`.
 */
extern void qc_partition_advance(QcState *st, QcPending *settled);

#endif							/* QC_DELIVERY_VISIBLE_H */
