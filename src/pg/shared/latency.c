/*
 * latency.c
 *		Histograms of waiting times and syncs in shared memory (latency.h).
 */
#include "pg/shared/latency.h"

#include "port/atomics.h"

#define PROBES	16				/* slots in which a queue's histogram may lie */
#define MS		INT64CONST(1000)
#define SECONDS	INT64CONST(1000000)

const int64 qlog_latency_bounds[QLOG_LATENCY_BUCKETS] = {
	100, 250, 500, 1 * MS, 2500, 5 * MS, 10 * MS, 25 * MS, 50 * MS, 100 * MS, 250 * MS, 500 * MS,
	1 * SECONDS, 2500 * MS, 5 * SECONDS, 10 * SECONDS, 30 * SECONDS, 60 * SECONDS, 120 * SECONDS,
	300 * SECONDS, 600 * SECONDS, 900 * SECONDS, 1800 * SECONDS, 3600 * SECONDS, PG_INT64_MAX
};

/* A histogram that all processes add to. */
typedef struct SharedHistogram
{
	pg_atomic_uint64 sum_us;
	pg_atomic_uint64 max_us;
	pg_atomic_uint64 counts[QLOG_LATENCY_BUCKETS];
} SharedHistogram;

/* The owners are kept apart from the counts, so that a search reads only unchanging memory. */
typedef struct Latencies
{
	pg_atomic_uint64 owners[QLOG_LATENCY_SLOTS];	/* queue ids; 0 = free */
	SharedHistogram queues[QLOG_LATENCY_SLOTS];
	SharedHistogram syncs;
} Latencies;

static Latencies *latencies;

int64
qlog_histogram_quantile(const QlogHistogram *now, const QlogHistogram *before, double quantile)
{
	uint64		counts[QLOG_LATENCY_BUCKETS];
	double		rank = 0;
	int64		lower = 0;

	Assert(quantile > 0 && quantile < 1);
	for (int i = 0; i < QLOG_LATENCY_BUCKETS; i++)
	{
		counts[i] = now->counts[i] - (before == NULL ? 0 : before->counts[i]);
		rank += counts[i];
	}
	if (rank == 0)
		return -1;
	rank *= quantile;
	for (int i = 0; i < QLOG_LATENCY_BUCKETS; i++)
	{
		/* A value that raced with the previous sample may be counted now, but lack its maximum. */
		int64		upper = Max(Min(qlog_latency_bounds[i], now->max_us), lower);

		if (rank <= counts[i])
			return lower + (int64) ((upper - lower) * rank / counts[i]);
		rank -= counts[i];
		lower = qlog_latency_bounds[i];
	}
	return lower;
}

Size
qlog_latency_size(void)
{
	return sizeof(Latencies);
}

static void
latency_clear(SharedHistogram *shared, void (*set) (volatile pg_atomic_uint64 *, uint64))
{
	set(&shared->sum_us, 0);
	set(&shared->max_us, 0);
	for (int i = 0; i < QLOG_LATENCY_BUCKETS; i++)
		set(&shared->counts[i], 0);
}

/* Attach to the histograms, and initialize them if they are fresh. */
void
qlog_latency_init(void *block, bool fresh)
{
	latencies = block;
	if (!fresh)
		return;
	latency_clear(&latencies->syncs, pg_atomic_init_u64);
	for (int slot = 0; slot < QLOG_LATENCY_SLOTS; slot++)
	{
		pg_atomic_init_u64(&latencies->owners[slot], 0);
		latency_clear(&latencies->queues[slot], pg_atomic_init_u64);
	}
}

/* Return the queue's histogram, or NULL. With `claim`, a free slot is as good as its own. */
static SharedHistogram *
latency_find(uint64 queue, bool claim)
{
	Assert(queue != 0);
	for (int i = 0; i < PROBES; i++)
	{
		int			slot = (queue + i) % QLOG_LATENCY_SLOTS;
		uint64		owner = pg_atomic_read_u64(&latencies->owners[slot]);

		/* A failed exchange reveals the new owner, which may be this very queue. */
		if ((claim && owner == 0 && pg_atomic_compare_exchange_u64(&latencies->owners[slot], &owner, queue)) ||
			owner == queue)
			return &latencies->queues[slot];
	}
	return NULL;
}

/* Add a private histogram to a shared one. */
static void
latency_merge(SharedHistogram *shared, const QlogHistogram *histogram)
{
	uint64		max = pg_atomic_read_u64(&shared->max_us);

	while ((int64) max < histogram->max_us)
	{
		if (pg_atomic_compare_exchange_u64(&shared->max_us, &max, histogram->max_us))
			break;
	}
	pg_atomic_fetch_add_u64(&shared->sum_us, histogram->sum_us);
	for (int i = 0; i < QLOG_LATENCY_BUCKETS; i++)
	{
		if (histogram->counts[i] != 0)
			pg_atomic_fetch_add_u64(&shared->counts[i], histogram->counts[i]);
	}
}

static void
latency_copy(SharedHistogram *shared, bool sample, QlogHistogram *copy)
{
	*copy = (QlogHistogram) {.sum_us = pg_atomic_read_u64(&shared->sum_us)};
	for (int i = 0; i < QLOG_LATENCY_BUCKETS; i++)
		copy->counts[i] = pg_atomic_read_u64(&shared->counts[i]);
	if (sample)
		copy->max_us = pg_atomic_exchange_u64(&shared->max_us, 0);
}

void
qlog_latency_delivered(uint64 queue, const QlogHistogram *waits)
{
	SharedHistogram *shared = latency_find(queue, false);

	if (shared == NULL)
		shared = latency_find(queue, true);
	if (shared != NULL)
		latency_merge(shared, waits);
}

void
qlog_latency_synced(int64 us)
{
	QlogHistogram one = {0};

	qlog_histogram_add(&one, us);
	latency_merge(&latencies->syncs, &one);
}

bool
qlog_latency_of_queue(uint64 queue, bool sample, QlogHistogram *copy)
{
	SharedHistogram *shared = latency_find(queue, false);

	if (shared != NULL)
		latency_copy(shared, sample, copy);
	return shared != NULL;
}

void
qlog_latency_of_syncs(bool sample, QlogHistogram *copy)
{
	latency_copy(&latencies->syncs, sample, copy);
}

void
qlog_latency_sweep(bool (*exists) (uint64 queue))
{
	for (int slot = 0; slot < QLOG_LATENCY_SLOTS; slot++)
	{
		uint64		owner = pg_atomic_read_u64(&latencies->owners[slot]);

		if (owner == 0 || exists(owner))
			continue;
		latency_clear(&latencies->queues[slot], pg_atomic_write_u64);
		pg_write_barrier();
		pg_atomic_write_u64(&latencies->owners[slot], 0);
	}
}
