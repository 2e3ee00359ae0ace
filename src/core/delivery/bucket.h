/*
 * bucket.h
 *		The arithmetic of the token buckets of groups (rate.h) and of cursors (partition_rate.h).
 *
 * A bucket is kept as one time, from which it holds a token. It gains another with each `gap` after that.
 */
#ifndef QC_DELIVERY_BUCKET_H
#define QC_DELIVERY_BUCKET_H

#include "core/base/assertion.h"
#include "core/format/options.h"

#define QC_BURST_DIVISOR	20
#define QC_MARGIN_DIVISOR	100
#define QC_MARGIN_MAX_US	QC_SECOND

/* The size of a bucket, and the time in which it gains a token. */
typedef struct QcPace
{
	int64_t		burst;
	int64_t		gap_ns;
} QcPace;

/*
 * A full bucket and `refills` further tokens are one more than the limit, so these must take longer than
 * the period. The margin keeps it so for a receiver whose clock or whose delays differ a little from ours.
 */
static inline QcPace
qc_bucket_pace(int64_t limit, int64_t period)
{
	int64_t		margin = period / QC_MARGIN_DIVISOR < QC_MARGIN_MAX_US ? period / QC_MARGIN_DIVISOR : QC_MARGIN_MAX_US;
	int64_t		burst = 1 + limit / QC_BURST_DIVISOR;
	int64_t		refills = limit + 1 - burst;

	qc_assert(limit > 0);
	return (QcPace) {burst, (period + margin) * 1000 / refills + 1};
}

/* Count the tokens of a bucket. The time 0 stands for a full one. */
static inline uint32_t
qc_bucket_tokens(QcPace pace, int64_t next_ns, int64_t monotonic)
{
	int64_t		elapsed_ns = monotonic * 1000 - next_ns;

	if (next_ns == 0 || elapsed_ns / pace.gap_ns >= pace.burst)
		return (uint32_t) pace.burst;
	return elapsed_ns < 0 ? 0 : (uint32_t) (1 + elapsed_ns / pace.gap_ns);
}

/* Return the time of a bucket after n tokens are taken from it. */
static inline int64_t
qc_bucket_take(QcPace pace, int64_t next_ns, uint32_t n, int64_t monotonic)
{
	int64_t		just_full_ns = monotonic * 1000 - (pace.burst - 1) * pace.gap_ns;

	/* The time for which the bucket has been full earns nothing. */
	if (next_ns == 0 || next_ns < just_full_ns)
		next_ns = just_full_ns;
	return next_ns + n * pace.gap_ns;
}

#endif							/* QC_DELIVERY_BUCKET_H */
