/*
 * forecast.h
 *		Judging at a push whether the credit of its transaction will find the state memory.
 *
 * The rules are those of the credit, applied to the sums of all entries of the transaction. The sums
 * are estimates, so the credit gives such a transaction some leeway (QcPlan.forecast).
 */
#ifndef QC_COMMIT_FORECAST_H
#define QC_COMMIT_FORECAST_H

#include "core/commit/plan.h"

/* What the pushes of a transaction need at its commit. */
typedef struct QcForecast
{
	int64_t		appends;
	int64_t		partitions;		/* existing ones with a name that get an append */
	int64_t		resident;		/* their bytes */
	int64_t		created;		/* bytes of the partitions of its own queues */
	int64_t		delayed;		/* messages */

	/* The newest push, and how much of the last three sums is for its queue. */
	uint64_t	queue;
	bool		delays;
	int64_t		queue_resident;
	int64_t		queue_created;
	int64_t		queue_delayed;
} QcForecast;

/* The bytes of pages that a partition takes with its cursors. */
extern int64_t qc_forecast_partition_bytes(size_t name_len, uint32_t ngroups);

/* Is so much memory free that the forecast need not be judged? Needs no lock, as a wrong answer is only a race. */
extern bool qc_forecast_is_easy(const QcState *st, const QcForecast *forecast);

/*
 * Return QC_FULL as the credit would, and say in *lack whether eviction may help. Return QC_LIMIT, without
 * an error text, if the partitions can never be resident together. Needs the exclusive state lock.
 */
extern QcStatus qc_forecast_judge(QcState *st, const QcForecast *forecast, QcLack *lack, QcError *err);

#endif							/* QC_COMMIT_FORECAST_H */
