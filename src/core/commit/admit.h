/*
 * admit.h
 *		Admission of a plan: its queues must not be paused, and must have room below max_bytes.
 *
 * credit.c takes and returns the credit, with the state lock held exclusively.
 */
#ifndef QC_COMMIT_ADMIT_H
#define QC_COMMIT_ADMIT_H

#include "core/commit/plan.h"

/* Return the place of the first of n estimates whose queue is at least this one. Needs no lock. */
extern uint32_t qc_estimate_place(QcPlanEstimate *const *estimates, uint32_t n, uint64_t queue);

/* Return QC_OVERFLOW if the queue with `bytes` more and `uncounted` less exceeds max_bytes. The shared lock is enough. */
extern QcStatus qc_volume_check(const QcState *st, const QcQueue *queue, uint64_t max_bytes, uint64_t bytes,
								uint64_t uncounted, QcError *err);

/*
 * Take credit for the plan's bytes in all of its queues, or in none (QC_PAUSED, QC_OVERFLOW).
 *
 * The entry's own changes to a queue are taken into account. The transaction that creates a queue is not
 * limited. Dead letters and other messages that only move within a queue are always admitted.
 */
extern QcStatus qc_volume_credit(QcState *st, const QcPlan *plan, QcError *err);

/* Return the credit that qc_volume_credit took. */
extern void qc_volume_uncredit(QcState *st, const QcPlan *plan);

#endif							/* QC_COMMIT_ADMIT_H */
