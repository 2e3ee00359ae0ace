/*
 * history.h
 *		The ring of recent statistics in shared memory: by default, one sample a minute for a day.
 *
 * pg/worker/sample.c writes it and pg/sql/stat_history.c reads it. The ring has a lock of its own,
 * a leaf that is held to copy one sample. All times are microseconds, and -1 means unknown.
 */
#ifndef QLOG_SHARED_HISTORY_H
#define QLOG_SHARED_HISTORY_H

#include "postgres.h"

#define QLOG_HISTORY_SAMPLES	1440
#define QLOG_HISTORY_QUEUES		100 /* the busiest ones of each sample */

/* The counters of a queue that the history follows. */
typedef enum QlogTraffic
{
	QLOG_TRAFFIC_PUSHED,
	QLOG_TRAFFIC_POPPED,
	QLOG_TRAFFIC_ACKED,
	QLOG_TRAFFIC_NACKED,
	QLOG_TRAFFIC_EXPIRED,
	QLOG_TRAFFIC_COUNT
} QlogTraffic;

/* A queue's traffic during one period, and its backlog at the end. */
typedef struct QlogQueueSample
{
	uint64		id;
	int64		traffic[QLOG_TRAFFIC_COUNT];
	int64		depth;
	int64		dead;
	int64		live_bytes;
	int64		oldest_age;
	int64		wait_p50;
	int64		wait_p99;
} QlogQueueSample;

/* The server's work during one period. A change needs a new version in pg/files/history_file.c. */
typedef struct QlogSample
{
	uint64		number;			/* of the samples before it */
	int64		at;				/* the end of the period, since the Unix epoch */
	int64		period;			/* by the monotonic clock */
	int64		entries;
	int64		bytes;
	int64		fsyncs;
	int64		groups;			/* as in QcCounters */
	int64		grouped;
	int64		sync_p50;
	int64		sync_p99;
	int64		state_memory_used;
	int64		disk_free;
	uint32		active_queues;	/* with traffic or a backlog; only the busiest are in `queues` */
	QlogQueueSample queues[QLOG_HISTORY_QUEUES];
} QlogSample;

static inline uint32
qlog_sample_nqueues(const QlogSample *sample)
{
	return Min(sample->active_queues, QLOG_HISTORY_QUEUES);
}

/* The bytes of a sample that are in use. */
static inline Size
qlog_sample_size(const QlogSample *sample)
{
	return offsetof(QlogSample, queues) + qlog_sample_nqueues(sample) * sizeof(QlogQueueSample);
}

extern Size qlog_history_size(void);
extern void qlog_history_init(void *block, bool fresh);

/* Return the number of the next sample. */
extern uint64 qlog_history_count(void);

/* Put a sample into the place that its number gives it. */
extern void qlog_history_put(const QlogSample *sample);

/* Copy the oldest sample whose number is in [*next, end), and move *next behind it, or return false. */
extern bool qlog_history_next(uint64 *next, uint64 end, QlogSample *sample);

#endif							/* QLOG_SHARED_HISTORY_H */
