/*
 * sample.c
 *		Taking the samples of the history.
 *
 * A sample is the difference between two readings of the counters. The previous reading is private
 * to this process, so a process that takes over the duty begins with a reading and no sample.
 * The state lock is taken in shared mode, for a slice of the queues at a time.
 */
#include "pg/worker/sample.h"

#include "utils/memutils.h"

#include "pg/base/settings.h"
#include "pg/base/times.h"
#include "pg/figures/stat_copy.h"
#include "pg/files/disk.h"
#include "pg/files/history_file.h"
#include "pg/shared/latency.h"
#include "pg/files/sleepers.h"
#include "pg/worker/duty.h"

#include "core/base/search.h"
#include "core/delivery/view.h"
#include "core/delivery/volume.h"
#include "core/state/walk.h"

/* The totals of a queue. */
typedef struct QueueReading
{
	uint64		id;
	uint64		traffic[QLOG_TRAFFIC_COUNT];
	uint64		depth;
	uint64		dead;
	QlogHistogram *waits;		/* NULL if the queue has none */
} QueueReading;

/* All totals at one moment. */
typedef struct Reading
{
	MemoryContext context;		/* owns `queues`; NULL before the first reading */
	int64		monotonic;
	uint64		samples;		/* in the history after this reading */
	QcCounters	counters;
	uint64		memory_used;
	QlogHistogram syncs;
	QueueReading *queues;		/* by id */
	Size		nqueues;
} Reading;

static Reading previous;

/* Read one slice of the queues after *after, and return false at their end. */
static bool
sample_read_slice(Reading *reading, uint64 *after)
{
	const QcQueue *queue;

	qlog_lock_state_shared();
	for (uint32 cost = 0; (queue = qc_queue_after(qlog_state, *after)) != NULL && cost < QC_WALK_SLICE;)
	{
		QueueReading totals = {.id = queue->id, .dead = queue->dead,
			.traffic = {queue->pushed, queue->popped, queue->acked, queue->nacked, queue->expired}};

		*after = queue->id;
		cost += 1 + queue->ngroups;
		if (queue->state != QC_QUEUE_LIVE && queue->state != QC_QUEUE_DROPPING)
			continue;
		totals.depth = qc_view_depth(qlog_state, queue);
		reading->queues[reading->nqueues++] = totals;
	}
	qlog_unlock_state();
	return queue != NULL;
}

/* Read all totals into a new memory context. */
static void
sample_read(Reading *reading)
{
	Size		room = QC_WALK_SLICE;
	uint64		after = 0;
	uint64		limit;
	QlogHistogram waits;

	reading->context = AllocSetContextCreate(TopMemoryContext, "qlog sample", ALLOCSET_DEFAULT_SIZES);
	reading->monotonic = qlog_monotonic();
	qlog_lock_state_shared();
	reading->counters = qlog_state->counters;
	qc_mem_usage(&qlog_state->mem, QC_BUDGET_STATE, &reading->memory_used, &limit);
	qlog_unlock_state();
	qlog_latency_of_syncs(true, &reading->syncs);
	reading->queues = MemoryContextAlloc(reading->context, room * sizeof(QueueReading));
	reading->nqueues = 0;
	while (sample_read_slice(reading, &after))
	{
		if (reading->nqueues + QC_WALK_SLICE > room)
		{
			room *= 2;
			reading->queues = repalloc_huge(reading->queues, room * sizeof(QueueReading));
		}
		qlog_yield_state();
	}
	for (QueueReading *queue = reading->queues; queue < reading->queues + reading->nqueues; queue++)
	{
		if (qlog_latency_of_queue(queue->id, true, &waits))
			queue->waits = memcpy(MemoryContextAlloc(reading->context, sizeof(waits)), &waits, sizeof(waits));
	}
}

/* How much does this row deserve a place in the sample? An idle, empty queue weighs nothing. */
static int64
sample_weight(const QlogQueueSample *row)
{
	int64		weight = row->depth + row->dead;

	for (int i = 0; i < QLOG_TRAFFIC_COUNT; i++)
		weight += row->traffic[i];
	return weight;
}

/* Subtract a queue's previous reading. A queue without one was created during the period. */
static QlogQueueSample
sample_difference(const QueueReading *now)
{
	static const QueueReading nothing;
	const QueueReading *before = bsearch(now, previous.queues, previous.nqueues, sizeof(*now), qc_compare_u64);
	QlogQueueSample row = {.id = now->id, .depth = now->depth, .dead = now->dead, .oldest_age = -1};

	if (before == NULL)
		before = &nothing;
	for (int i = 0; i < QLOG_TRAFFIC_COUNT; i++)
		row.traffic[i] = now->traffic[i] - Min(before->traffic[i], now->traffic[i]);
	row.wait_p50 = now->waits == NULL ? -1 : qlog_histogram_quantile(now->waits, before->waits, 0.5);
	row.wait_p99 = now->waits == NULL ? -1 : qlog_histogram_quantile(now->waits, before->waits, 0.99);
	return row;
}

/* Insert a row into the sample's list, which is ordered by weight. The lightest row falls off. */
static void
sample_rank(QlogSample *sample, QlogQueueSample row)
{
	int64		weight = sample_weight(&row);
	uint32		at = qlog_sample_nqueues(sample);

	if (weight == 0)
		return;
	sample->active_queues++;
	while (at > 0 && sample_weight(&sample->queues[at - 1]) < weight)
		at--;
	if (at == QLOG_HISTORY_QUEUES)
		return;
	memmove(&sample->queues[at + 1], &sample->queues[at], (qlog_sample_nqueues(sample) - 1 - at) * sizeof(row));
	sample->queues[at] = row;
}

/* Add the bytes of the backlog, and the age of the oldest message that any group has not finished. */
static void
sample_backlog(QlogQueueSample *row, int64 now, QlogAgeAllowance *allowance)
{
	const QcQueue *queue;
	bool		serves;
	QlogStatName name;
	QlogStatGroup groups[QC_GROUPS_MAX];

	qlog_rouse_for_view(row->id);
	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, row->id);
	serves = queue != NULL && queue->state == QC_QUEUE_LIVE && !queue->damaged;
	if (serves)
		row->live_bytes = qc_volume_queue(qlog_state, queue);
	qlog_unlock_state();
	for (uint32 i = serves ? qlog_stat_copy_groups(row->id, &name, groups) : 0; i-- > 0;)
	{
		int64		pushed_at = qlog_stat_oldest(&groups[i], allowance);

		if (pushed_at != PG_INT64_MAX)
			row->oldest_age = Max(row->oldest_age, Max(now - pushed_at, 0));
	}
}

/* Add the period between the previous reading and this one to the history. */
static void
sample_publish(const Reading *now)
{
	QlogSample	sample = {.number = previous.samples, .at = qlog_now(), .period = now->monotonic - previous.monotonic};
	QlogAgeAllowance allowance;
	int64		reserve;
	bool		refused;

	sample.entries = now->counters.entries - previous.counters.entries;
	sample.bytes = now->counters.bytes - previous.counters.bytes;
	sample.fsyncs = now->counters.fsyncs - previous.counters.fsyncs;
	sample.groups = now->counters.groups - previous.counters.groups;
	sample.grouped = now->counters.grouped - previous.counters.grouped;
	sample.sync_p50 = qlog_histogram_quantile(&now->syncs, &previous.syncs, 0.5);
	sample.sync_p99 = qlog_histogram_quantile(&now->syncs, &previous.syncs, 0.99);
	sample.state_memory_used = now->memory_used;
	qlog_disk_figures(&sample.disk_free, &reserve, &refused);
	for (Size i = 0; i < now->nqueues; i++)
		sample_rank(&sample, sample_difference(&now->queues[i]));
	allowance = qlog_ages_allowance(qlog_sample_nqueues(&sample));
	for (uint32 i = 0; i < qlog_sample_nqueues(&sample); i++)
		sample_backlog(&sample.queues[i], sample.at, &allowance);
	qlog_history_file_store(&sample);
	qlog_history_put(&sample);
}

int64
qlog_sample_step(void)
{
	int64		interval = qlog_history_interval * INT64CONST(1000);
	Reading		now;

	if (interval == 0)
		return -1;
	if (previous.context == NULL || qlog_duty_left(previous.monotonic + interval) == 0)
	{
		if (previous.context == NULL && qlog_history_count() == 0)
			qlog_history_file_load();
		sample_read(&now);
		if (previous.context != NULL)
		{
			/* If another process has had the duty meanwhile, it has covered a part of the period. */
			if (previous.samples == qlog_history_count())
				sample_publish(&now);
			MemoryContextDelete(previous.context);
		}
		now.samples = qlog_history_count();
		previous = now;
	}
	return qlog_duty_left(previous.monotonic + interval);
}
