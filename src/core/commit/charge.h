/*
 * charge.h
 *		Judging a plan by the shares of its queues (core/state/share.h).
 *
 * Only new partitions and delayed messages are judged. The parts of a large transaction are applied one
 * after the other, so each is judged with those before it. New queues and groups hold
 * nothing yet, and are limited by the room that they must leave.
 */
#ifndef QC_COMMIT_CHARGE_H
#define QC_COMMIT_CHARGE_H

#include "core/commit/plan.h"

/* List the charges of a plan whose effects are decoded. Returns QC_FULL if memory runs out. */
extern QcStatus qc_charges_list(QcPlan *plan, const QcOp *ops, size_t nops, QcAlloc alloc, void *context,
								QcError *err);

/*
 * Return QC_FULL if a queue would exceed its share and the plan adds new data or spares the reserve, or if
 * no queue or group can be created. Then *lack says whether eviction may help. Needs the exclusive state lock.
 */
extern QcStatus qc_charges_judge(QcState *st, const QcPlan *plan, QcLack *lack, QcError *err);

#endif							/* QC_COMMIT_CHARGE_H */
