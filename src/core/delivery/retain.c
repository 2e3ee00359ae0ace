/*
 * retain.c
 *		Retention: removing messages of a partition.
 */
#include "core/delivery/retain.h"

#include <assert.h>

#include "core/delivery/attempt.h"
#include "core/delivery/flight.h"
#include "core/delivery/purge.h"
#include "core/delivery/ready.h"
#include "core/delivery/standing.h"
#include "core/state/log.h"
#include "core/state/range.h"
#include "core/state/steps.h"

/* Count the visible messages in [from, end). */
static uint64_t
retain_count_visible(const QcState *st, const QcPartition *partition, uint64_t from, uint64_t end)
{
	if (from < partition->start)
		from = partition->start;
	if (end > partition->stable)
		end = partition->stable;
	return from >= end ? 0 : end - from - qc_range_covered(st, partition, from, end);
}

/* Finish the cursor's flights in [first, end), except leased ones. */
static void
retain_finish_flights(QcState *st, QcCursor *cursor, uint64_t first, uint64_t end)
{
	QcFlight   *flight = qc_cursor_seek(st, cursor, first);

	qc_assert(first < end);
	while (flight != NULL && flight->position < end)
	{
		QcFlight   *next = QC_AT(st, QcFlight, flight->of_cursor.next);

		qc_step(st);
		if (flight->state != QC_FLIGHT_LEASED)
			qc_cursor_finish(st, cursor, flight);
		flight = next;
	}
}

/*
 * Subtract the messages of [first, end) from all counts, and finish their unleased flights. Call
 * this before moving the start or adding the range, while the messages can still be counted.
 */
static void
retain_uncount(QcState *st, QcPartition *partition, uint64_t first, uint64_t end)
{
	QcQueue    *queue = QC_AT(st, QcQueue, partition->queue);
	uint64_t	n = retain_count_visible(st, partition, first, end);

	qc_assert(!qc_partition_stale(st, partition));
	for (QcCursor *cursor = QC_AT(st, QcCursor, partition->cursors); cursor != NULL;
		 cursor = QC_AT(st, QcCursor, cursor->next))
	{
		uint64_t	from = cursor->fetch > first ? cursor->fetch : first;

		retain_finish_flights(st, cursor, first, end);
		qc_cursor_add_ready(st, cursor, -(int64_t) retain_count_visible(st, partition, from, end));
	}
	for (QcGroup *group = QC_AT(st, QcGroup, queue->groups); group != NULL && queue->nscanning > 0;
		 group = QC_AT(st, QcGroup, group->next))
	{
		if (qc_group_scanning(group) && qc_group_lacks(st, partition, group))
			group->unscanned -= n;
	}
	assert(partition->visible >= n && queue->visible >= n);
	partition->visible -= n;
	queue->visible -= n;
	qc_dirty_queue(st, queue);
}

/* Move each placed cursor past removed positions, and refresh it. */
static void
retain_move_cursors(QcState *st, QcPartition *partition)
{
	for (QcCursor *cursor = QC_AT(st, QcCursor, partition->cursors); cursor != NULL;
		 cursor = QC_AT(st, QcCursor, cursor->next))
	{
		uint64_t	fetch = cursor->fetch;

		if (fetch == QC_UNSET)
			continue;
		if (fetch < partition->start)
			cursor->fetch = partition->start;
		cursor->fetch = qc_skip_aborted(st, partition, cursor->fetch);
		if (cursor->fetch != fetch)
			qc_dirty_cursor(st, cursor);
		qc_cursor_refresh(st, cursor);
	}
}

void
qc_retain_below(QcState *st, QcPartition *partition, uint64_t start)
{
	qc_assert_exclusive(st);
	qc_partition_touch(st, partition);
	if (start <= partition->start)
		return;
	retain_uncount(st, partition, 0, start);
	partition->start = start;

	/*
	 * If all its pushes were rolled back, the partition has never had a message, and need not wait
	 * for partition_idle.
	 */
	if (start == partition->next && partition->bytes == 0 && partition->side == QC_SIDE_NONE)
		partition->last_push = partition->done_low_water = 0;
	qc_log_note_removal(st, QC_AT(st, QcQueue, partition->queue));
	qc_range_trim(st, partition);
	retain_move_cursors(st, partition);
	qc_dirty_partition(st, partition);
}

/*
 * Remove the messages of [first, end); for `gone`, see qc_range_add.
 *
 * A replay comes without a credit. It may need several ranges where the server needed one, because
 * it can find undone entries in between. If they do not all fit, the removal is left out, which
 * keeps the counts right, and the start is refused.
 */
static void
retain_remove(QcState *st, QcPartition *partition, uint64_t first, uint64_t end, bool gone, bool credited)
{
	qc_assert(first < end);
	if (!credited &&
		!qc_mem_credit(&st->mem, QC_CLASS_PENDING, qc_range_holes(st, partition, first, end), QC_URGENCY_REPLAYS))
	{
		st->effect_lost = 1;
		return;
	}
	retain_uncount(st, partition, first, end);
	qc_range_add(st, partition, first, end, gone, true);
	retain_move_cursors(st, partition);
}

void
qc_retain_range(QcState *st, QcPartition *partition, uint64_t first, uint64_t end, bool credited)
{
	qc_assert_exclusive(st);
	qc_partition_touch(st, partition);
	if (first < partition->start)
		first = partition->start;
	if (first < end)
		retain_remove(st, partition, first, end, true, credited);
}

void
qc_retain_next_queue(QcState *st)
{
	QcQueue    *queue = QC_AT(st, QcQueue, st->retain_queue);

	if (queue == NULL)
		return;
	st->retain_queue = queue->all.next;
	st->retain_asleep = st->retain_chunk_end = 0;
	queue = QC_AT(st, QcQueue, st->retain_queue);
	st->retain_partition = queue == NULL ? 0 : queue->partitions.head;
}

void
qc_retain_undo(QcState *st, QcPartition *partition, uint64_t position, bool credited)
{
	qc_assert_exclusive(st);
	qc_partition_touch(st, partition);
	retain_remove(st, partition, position, position + 1, false, credited);
}

void
qc_retain_undo_range(QcState *st, QcPartition *partition, uint64_t first, uint64_t end)
{
	qc_assert_exclusive(st);
	qc_partition_touch(st, partition);
	retain_remove(st, partition, first, end, false, false);
}

void
qc_retain_withdraw(QcState *st, QcPartition *partition, uint64_t first, uint64_t end)
{
	qc_assert_exclusive(st);
	qc_partition_touch(st, partition);
	retain_uncount(st, partition, first, end);
	qc_range_cut(st, partition, first, end);
	qc_range_add(st, partition, first, end, false, false);
	retain_move_cursors(st, partition);
}
