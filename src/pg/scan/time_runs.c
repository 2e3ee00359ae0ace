/*
 * time_runs.c
 *		Checking the order of a partition's times, and the shared cache of the results (time_runs.h).
 */
#include "pg/scan/time_runs.h"

#include "miscadmin.h"
#include "storage/spin.h"

#include "pg/files/sleepers.h"
#include "pg/log/flush.h"
#include "pg/shared/shmem.h"

#include "core/delivery/flight.h"
#include "core/delivery/purge.h"
#include "core/state/range.h"
#include "core/state/walk.h"

#define SLOTS 1024

/* Each partition and order has one slot, which it may share with others. The last check wins. */
typedef struct Cache
{
	slock_t		lock;
	QlogTimeRuns slots[SLOTS];
} Cache;

/* Neighbouring messages, located in one hold of the state lock. */
typedef struct Slice
{
	bool		follows_flight; /* the gap before them has a flight, whose message is not checked */
	uint32		n;
	QlogLocation locs[QC_WALK_SLICE];
} Slice;

static Cache *cache;

Size
qlog_time_runs_size(void)
{
	return sizeof(Cache);
}

void
qlog_time_runs_init(void *block, bool fresh)
{
	cache = block;
	if (!fresh)
		return;
	memset(cache, 0, sizeof(Cache));
	SpinLockInit(&cache->lock);
}

static QlogTimeRuns *
runs_slot(uint64 partition, QlogOrder order)
{
	return &cache->slots[(qc_hash_id(partition) + order) % SLOTS];
}

QlogTimeRuns
qlog_time_runs_recall(uint64 partition, QlogOrder order)
{
	const QlogTimeRuns *slot = runs_slot(partition, order);
	QlogTimeRuns known;

	SpinLockAcquire(&cache->lock);
	known = *slot;
	SpinLockRelease(&cache->lock);
	if (known.partition == partition && known.order == order)
		return known;
	return (QlogTimeRuns) {.partition = partition, .order = order};
}

/* Does any group have a flight in [first, end)? A lease can outlive the removal of its message. The caller holds the state lock. */
static bool
runs_has_flight(const QcPartition *partition, uint64 first, uint64 end)
{
	for (const QcCursor *cursor = QC_AT(qlog_state, QcCursor, partition->cursors); cursor != NULL && first < end;
		 cursor = QC_AT(qlog_state, QcCursor, cursor->next))
	{
		const QcFlight *flight = qc_cursor_seek(qlog_state, cursor, first);

		if (flight != NULL && flight->position < end)
			return true;
	}
	return false;
}

/* Locate the first messages of [at, end), up to the next gap. Returns false if there are none. Takes the state lock, shared. */
static bool
runs_locate_slice(uint64 id, uint64 at, uint64 end, Slice *slice)
{
	QcPartition *partition;
	QcRef		hint = 0;
	uint64		seq;

	slice->n = 0;
	qlog_lock_state_shared();
	partition = qlog_rouse_id(id);
	if (partition != NULL)
	{
		uint64		first = qc_skip_aborted(qlog_state, partition, Max(at, qc_partition_start(qlog_state, partition)));

		slice->follows_flight = runs_has_flight(partition, at, first);
		end = first < end ? Min(end, qc_range_next(qlog_state, partition, first)) : 0;
		for (uint64 p = first; p < end && slice->n < QC_WALK_SLICE; p++)
			qlog_locate(partition, p, 0, &hint, &slice->locs[slice->n++]);
	}
	seq = qlog_state->seq;
	qlog_unlock_state();
	qlog_write(seq);
	return slice->n > 0;
}

static uint64
runs_length(QlogPositions run)
{
	return run.end - run.first;
}

/* End the current run, and begin an empty one at a position. The old one replaces the shortest, if it is longer. */
static void
runs_begin(QlogTimeRuns *known, uint64 position)
{
	QlogPositions *shortest = &known->runs[1];

	for (QlogPositions *run = shortest + 1; run < known->runs + QLOG_TIME_RUNS; run++)
		if (runs_length(*run) < runs_length(*shortest))
			shortest = run;
	if (runs_length(known->runs[0]) > runs_length(*shortest))
		*shortest = known->runs[0];
	known->runs[0] = (QlogPositions) {position, position};
}

/* Add the messages of a slice. Returns false if the check must end. */
static bool
runs_check_slice(QlogTimeRuns *known, const Slice *slice, uint64 ascends_from)
{
	for (uint32 i = 0, ahead = 0; i < slice->n; i++)
	{
		uint64		position = slice->locs[i].position;
		QcMessage	message;
		int64		time;
		QcError		ignored;

		CHECK_FOR_INTERRUPTS();
		if (i == ahead)
			ahead += qlog_fetch_ahead(&slice->locs[i], slice->n - i);
		if (qlog_fetch_try(&slice->locs[i], &message, &time, &ignored) != QC_OK || qlog_fetch_seq() >= ascends_from)
			return false;
		time = qlog_time_of(known->order, &message, time);

		/* A row without a time sorts apart from all others, so it belongs to no run. */
		if (time == 0)
			runs_begin(known, position + 1);
		else if (time < known->last_time || (i == 0 && slice->follows_flight))
			runs_begin(known, position);
		known->last_time = time == 0 ? PG_INT64_MIN : time;
		known->checked.end = known->runs[0].end = position + 1;
	}
	return true;
}

void
qlog_time_runs_check(QlogTimeRuns *known, QlogPositions wanted, uint64 ascends_from)
{
	QlogTimeRuns *slot = runs_slot(known->partition, known->order);
	Slice		slice;

	/* The checked positions have no gap, so a check that does not continue them begins anew. */
	if (wanted.first < known->checked.first || wanted.first > known->checked.end)
	{
		*known = (QlogTimeRuns) {.partition = known->partition, .order = known->order, .last_time = PG_INT64_MIN};
		known->checked = known->runs[0] = (QlogPositions) {wanted.first, wanted.first};
	}
	while (runs_locate_slice(known->partition, known->checked.end, wanted.end, &slice) && runs_check_slice(known, &slice, ascends_from))
		continue;
	SpinLockAcquire(&cache->lock);
	*slot = *known;
	SpinLockRelease(&cache->lock);
}
