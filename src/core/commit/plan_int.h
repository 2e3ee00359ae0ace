/*
 * plan_int.h
 *		Declarations that plan.c, credit.c and sequence.c share. The public interface is plan.h.
 */
#ifndef QC_COMMIT_PLAN_INT_H
#define QC_COMMIT_PLAN_INT_H

#include "core/commit/plan.h"

/* A reader over the encoded effects of a plan that has a payload. */
static inline QcReader
qc_plan_effect_reader(const QcPlan *plan)
{
	size_t		head = QC_ENTRY_HEAD_SIZE(plan->nlogs);
	QcReader	r;

	qc_reader_init(&r, plan->payload + head, plan->payload_len - head);
	return r;
}

/* Numbers of state objects, by class. */
typedef struct QcWants
{
	uint32_t	n[QC_CLASS_COUNT];
	int			nclasses;		/* the classes from this one on are not wanted */
} QcWants;

/*
 * Begin to use a plan's credit: release its pins and its share of max_bytes, and recount its
 * cursors. *others gets the numbers of objects that are credited to other plans, for
 * qc_credit_end. Needs the exclusive state lock.
 */
extern void qc_credit_use(QcState *st, QcPlan *plan, QcWants *others);

/*
 * Return the credit that sequencing did not use, for example because fewer messages were
 * delivered. The state lock must have been held exclusively since qc_credit_use.
 */
extern void qc_credit_end(QcState *st, QcPlan *plan, const QcWants *others);

/* Would the credit find the objects of plan->needs? Fails as qc_plan_credit does. Needs the exclusive state lock. */
extern QcStatus qc_credit_try_objects(QcState *st, const QcPlan *plan, QcLack *lack, QcError *err);

#endif							/* QC_COMMIT_PLAN_INT_H */
