/*
 * admit.h
 *		Admission of a plan: its queues must not be paused, and must have room below max_bytes.
 *
 * Called by credit.c, with the state lock held exclusively.
 */
#ifndef QC_COMMIT_ADMIT_H
#define QC_COMMIT_ADMIT_H

#include "core/commit/plan.h"

/*
 * Take credit for the plan's bytes in all of its queues, or in none (QC_PAUSED, QC_OVERFLOW).
 *
 * The entry's own changes to a queue are taken into account. Partitions that it creates are not
 * limited yet. Dead letters and other messages that only move within a queue are always admitted.
 */
extern QcStatus qc_volume_credit(QcState *st, const QcPlan *plan, QcError *err);

/* Return the credit that qc_volume_credit took. */
extern void qc_volume_uncredit(QcState *st, const QcPlan *plan);

#endif							/* QC_COMMIT_ADMIT_H */
