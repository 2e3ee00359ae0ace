/*
 * latency.h
 *		Histograms of the time that messages wait for their first delivery, and of log syncs.
 *
 * They count from the server's start. All access is atomic, so no function takes a lock or raises.
 * A queue claims one of QLOG_LATENCY_SLOTS histograms at its first delivery. If the slots near its
 * id are all taken, the queue is not measured.
 */
#ifndef QLOG_SHARED_LATENCY_H
#define QLOG_SHARED_LATENCY_H

#include "postgres.h"

#define QLOG_LATENCY_SLOTS		4096
#define QLOG_LATENCY_BUCKETS	25

/* The inclusive upper bound of each bucket in microseconds. The last is PG_INT64_MAX. */
extern const int64 qlog_latency_bounds[QLOG_LATENCY_BUCKETS];

/* A private histogram. The counts are not cumulative. */
typedef struct QlogHistogram
{
	uint64		counts[QLOG_LATENCY_BUCKETS];
	uint64		sum_us;
	int64		max_us;			/* in a copy: the largest value since the previous sample */
	int			last;			/* the last bucket used; the next value mostly belongs there too */
} QlogHistogram;

/* Count one duration. It is negative if the clock was set back, and then counts as 0. */
static inline void
qlog_histogram_add(QlogHistogram *histogram, int64 us)
{
	while (us > qlog_latency_bounds[histogram->last])
		histogram->last++;
	while (histogram->last > 0 && us <= qlog_latency_bounds[histogram->last - 1])
		histogram->last--;
	histogram->counts[histogram->last]++;
	histogram->sum_us += Max(us, 0);
	histogram->max_us = Max(histogram->max_us, us);
}

/*
 * Estimate a quantile in microseconds by linear interpolation within its bucket. The highest bucket
 * ends at now->max_us. Only the values since `before` count, unless that is NULL. Returns -1 if
 * there are none.
 */
extern int64 qlog_histogram_quantile(const QlogHistogram *now, const QlogHistogram *before, double quantile);

extern Size qlog_latency_size(void);
extern void qlog_latency_init(void *block, bool fresh);

/* Count the waits of the messages of one pop, or the duration of one group commit's syncs. */
extern void qlog_latency_delivered(uint64 queue, const QlogHistogram *waits);
extern void qlog_latency_synced(int64 us);

/*
 * Copy the histogram of a queue, or that of the syncs. Returns false if the queue has none. If the
 * copy is for a sample of the history, the maximum begins anew.
 */
extern bool qlog_latency_of_queue(uint64 queue, bool sample, QlogHistogram *copy);
extern void qlog_latency_of_syncs(bool sample, QlogHistogram *copy);

/* Free the slots of dropped queues. Only the sweeper calls this. */
extern void qlog_latency_sweep(bool (*exists) (uint64 queue));

#endif							/* QLOG_SHARED_LATENCY_H */
