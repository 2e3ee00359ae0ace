/*
 * admit.h
 *		Admission of a plan: its queues must not be paused, and must have room below max_bytes.
 *
 * All functions need the state lock.
 */
#ifndef QC_COMMIT_ADMIT_H
#define QC_COMMIT_ADMIT_H

#include "core/commit/plan.h"

/*
 * Promise room for the plan's messages in their queues, or nothing: QC_PAUSED, QC_OVERFLOW.	 What the entry itself changes
 * of a queue counts, and what it makes is not limited yet.	Messages that a queue only moves within itself always may.
 */
extern QcStatus qc_volume_credit(QcState *st, const QcPlan *plan, QcError *err);
extern void qc_volume_uncredit(QcState *st, const QcPlan *plan);

#endif							/* QC_COMMIT_ADMIT_H */
