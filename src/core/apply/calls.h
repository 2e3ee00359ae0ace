/*
 * calls.h
 *		The logged calls of purges and seeks (core/state/call.h): their beginning, the effect `exempt`, and later pushes.
 *
 * The caller holds the state lock exclusively.
 */
#ifndef QC_APPLY_CALLS_H
#define QC_APPLY_CALLS_H

#include "core/apply/common.h"
#include "core/state/call.h"

/* Attach an item to the entry, and log its call if it has one. */
extern QcStatus qc_calls_add_item(QcState *st, const QcApply *apply, const QcUnsettledItem *item, QcError *err);

/* Return the logged call of an item, or NULL. */
extern QcCall *qc_calls_of_item(QcState *st, const QcUnsettledItem *item);

/* Before an append, exempt its messages from the logged calls of other transactions. Call this if QcState.calls is not 0. */
extern void qc_calls_exempt_append(QcState *st, const QcApply *apply, QcPartition *partition);

/* Apply an effect `exempt`. A call or a partition that is gone is ignored. */
extern void qc_calls_apply_exempt(QcState *st, const QcEffect *effect);

#endif							/* QC_APPLY_CALLS_H */
