/*
 * inherit.h
 *		The effects by which a successor takes over the state of another queue.
 *
 * Messages are copied by ordinary appends. These effects add the rest: the positions without
 * messages, the progress of the groups, and the counters. They take place at once, because nobody
 * sees the successor yet, and a rollback drops it whole.
 */
#ifndef QC_APPLY_INHERIT_H
#define QC_APPLY_INHERIT_H

#include "core/apply/apply.h"

/* Apply an inherit effect, unless its queue is gone. Needs the exclusive state lock. */
extern QcStatus qc_apply_inheritance(QcState *st, const QcApply *apply, const QcEffect *effect, QcError *err);

#endif							/* QC_APPLY_INHERIT_H */
