/*
 * history.c
 *		The ring of recent statistics in shared memory (history.h).
 */
#include "pg/shared/history.h"

#include "storage/lwlock.h"

#include "pg/base/compat.h"

/* Sample n lies at n modulo the length. The unused rows of a sample are never touched. */
typedef struct History
{
	LWLock		lock;
	uint64		count;
	QlogSample	samples[QLOG_HISTORY_SAMPLES];
} History;

static History *history;

Size
qlog_history_size(void)
{
	return sizeof(History);
}

void
qlog_history_init(void *block, bool fresh)
{
	history = block;
	if (fresh)
	{
		LWLockInitialize(&history->lock, qlog_new_tranche("QlogHistory"));
		history->count = 0;
		history->samples[0].number = PG_UINT64_MAX;
	}
}

static void
history_copy(QlogSample *to, const QlogSample *from)
{
	Assert(LWLockHeldByMe(&history->lock));
	memcpy(to, from, qlog_sample_size(from));
}

uint64
qlog_history_count(void)
{
	uint64		count;

	LWLockAcquire(&history->lock, LW_SHARED);
	count = history->count;
	LWLockRelease(&history->lock);
	return count;
}

void
qlog_history_put(const QlogSample *sample)
{
	LWLockAcquire(&history->lock, LW_EXCLUSIVE);
	history_copy(&history->samples[sample->number % QLOG_HISTORY_SAMPLES], sample);
	history->count = Max(history->count, sample->number + 1);
	LWLockRelease(&history->lock);
}

bool
qlog_history_next(uint64 *next, uint64 end, QlogSample *sample)
{
	bool		found;

	LWLockAcquire(&history->lock, LW_SHARED);
	Assert(end <= history->count);
	if (*next + QLOG_HISTORY_SAMPLES < history->count)
		*next = history->count - QLOG_HISTORY_SAMPLES;

	/* Samples that a crash has lost leave gaps. */
	while (*next < end && history->samples[*next % QLOG_HISTORY_SAMPLES].number != *next)
		(*next)++;
	found = *next < end;
	if (found)
		history_copy(sample, &history->samples[(*next)++ % QLOG_HISTORY_SAMPLES]);
	LWLockRelease(&history->lock);
	return found;
}
