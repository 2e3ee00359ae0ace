/*
 * define.h
 *		The effects that create, alter and drop queues, partitions and groups, and that seek groups.
 *
 * Only qc_apply_effect calls in, holding the state lock exclusively.
 */
#ifndef QC_APPLY_DEFINE_H
#define QC_APPLY_DEFINE_H

#include "core/apply/apply.h"

/* Apply one of these effects. The results are those of qc_apply_effect. */
extern QcStatus qc_apply_definition(QcState *st, const QcApply *apply, const QcEffect *effect, QcError *err);

#endif							/* QC_APPLY_DEFINE_H */
