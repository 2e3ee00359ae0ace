/*
 * letters.c
 *		Finding, counting and removing dead letters (letters.h).
 */
#include "core/delivery/letters.h"

#include "core/delivery/side_queue.h"
#include "core/state/log.h"
#include "core/state/range.h"

/* values of QcPending.settled */
#define UNSETTLED	0
#define ABORTED		2

/* Return the first of these pending positions, or a later one, whose entry has not committed. */
static const QcPending *
letters_uncommitted(const QcState *st, QcRef ref)
{
	const QcPending *pending = QC_AT(st, QcPending, ref);

	while (pending != NULL && pending->settled != UNSETTLED && pending->settled != ABORTED)
		pending = QC_AT(st, QcPending, pending->of_partition.next);
	return pending;
}

/* Count the positions of [first, end) that have not been removed. */
static uint64_t
letters_not_removed(const QcState *st, const QcPartition *side, uint64_t first, uint64_t end)
{
	first = first > side->start ? first : side->start;
	end = end < side->next ? end : side->next;
	return first >= end ? 0 : end - first - qc_range_covered(st, side, first, end);
}

uint64_t
qc_letters_count(const QcState *st, const QcPartition *side, uint64_t first, uint64_t end)
{
	uint64_t	n = letters_not_removed(st, side, first, end);

	qc_assert(side->side == QC_SIDE_DEAD);
	for (const QcPending *pending = letters_uncommitted(st, side->pending.head); pending != NULL && pending->first < end;
		 pending = letters_uncommitted(st, pending->of_partition.next))
	{
		uint64_t	stop = pending->first + pending->count;

		n -= letters_not_removed(st, side, pending->first > first ? pending->first : first, stop < end ? stop : end);
	}
	return n;
}

bool
qc_letters_next(const QcState *st, const QcPartition *side, uint64_t from, uint64_t *first, uint64_t *end)
{
	const QcPending *pending = letters_uncommitted(st, side->pending.head);
	const QcAbortedRange *range;

	qc_assert(side->side == QC_SIDE_DEAD);
	*first = qc_skip_aborted(st, side, from > side->start ? from : side->start);
	for (; pending != NULL && pending->first <= *first; pending = letters_uncommitted(st, pending->of_partition.next))
	{
		if (pending->first + pending->count > *first)
			*first = qc_skip_aborted(st, side, pending->first + pending->count);
	}
	*end = pending != NULL ? pending->first : side->next;
	range = qc_range_from(st, side, *first);
	if (range != NULL && range->first < *end)
		*end = range->first;
	return *first < *end;
}

static void
letters_add(QcState *st, QcPartition *side, int64_t change)
{
	QcQueue    *queue = QC_AT(st, QcQueue, side->queue);

	qc_assert(change >= 0 || side->visible >= (uint64_t) -change);
	side->visible += (uint64_t) change;
	queue->dead += (uint64_t) change;
	qc_dirty_queue(st, queue);
	qc_dirty_partition(st, side);
}

void
qc_letters_settled(QcState *st, QcPartition *side, const QcPending *pending)
{
	qc_assert_exclusive(st);
	if (pending->settled == ABORTED)
		qc_side_remove_range(st, side, pending->first, pending->count);
	else
		letters_add(st, side, (int64_t) letters_not_removed(st, side, pending->first, pending->first + pending->count));
}

/* A note is larger than a range, so removing noted letters frees memory in any case. */
bool
qc_letters_would_split(const QcState *st, const QcPartition *side, uint64_t first)
{
	return first > side->start && qc_skip_aborted(st, side, first - 1) == first - 1 && !qc_side_reaches(st, side, first);
}

/* Adjacent ranges are always merged, so the new ones never need more than one object at a time. */
void
qc_letters_remove(QcState *st, QcPartition *side, uint64_t first, uint32_t count, QcRef spare)
{
	/* A replay may name positions whose entry was lost. They will be given to new letters. */
	uint64_t	end = first + count < side->next ? first + count : side->next;

	qc_assert_exclusive(st);
	qc_mem_free(&st->mem, QC_CLASS_PENDING, spare);
	letters_add(st, side, -(int64_t) qc_letters_count(st, side, first, end));
	qc_side_remove_range(st, side, first, count);
	if (first > qc_skip_aborted(st, side, side->start))
		qc_range_add(st, side, first, end, true, false);
	else if (end > side->start)
		side->start = end;
	side->start = qc_skip_aborted(st, side, side->start);
	qc_log_note_removal(st, QC_AT(st, QcQueue, side->queue));
	qc_range_trim(st, side);
}

bool
qc_letters_clear(QcState *st, QcPartition *side, uint32_t *budget)
{
	qc_assert_exclusive(st);
	if (side->start < side->next)
	{
		letters_add(st, side, -(int64_t) side->visible);
		side->start = side->next;
		qc_log_note_removal(st, QC_AT(st, QcQueue, side->queue));
	}
	return qc_side_sweep(st, side, budget) && qc_range_sweep(st, side, budget);
}

/* Make ranges of the positions [first, end), which have no notes. Returns false if memory is full. */
static bool
letters_fill_gap(QcState *st, QcPartition *side, uint64_t first, uint64_t end)
{
	if (first <= side->start)
	{
		side->start = end > side->start ? end : side->start;
		return true;
	}
	while (first < end)
	{
		uint64_t	stop = end - first > UINT32_MAX ? first + UINT32_MAX : end;

		if (!qc_mem_credit(&st->mem, QC_CLASS_PENDING, 1, QC_URGENCY_REPLAYS))
			return false;
		qc_mem_uncredit(&st->mem, QC_CLASS_PENDING, 1);
		qc_range_add(st, side, first, stop, true, false);
		first = stop;
	}
	return true;
}

/* Version 1.0 also kept the state of a letter's entry in its note. */
static bool
letters_convert(QcState *st, QcPartition *side)
{
	uint64_t	position = 0;
	uint32_t	budget = UINT32_MAX;
	QcSideItem *next;

	side->flags &= (uint8_t) ~QC_PARTITION_BY_NOTES;
	qc_dirty_partition(st, side);
	for (QcSideItem *note = QC_AT(st, QcSideItem, side->items.head); note != NULL; note = next)
	{
		next = QC_AT(st, QcSideItem, note->of_side.next);
		if (note->state != QC_SIDE_ITEM_GONE)
		{
			if (!letters_fill_gap(st, side, position, note->position))
				return false;
			position = note->position + 1;
		}
		if (note->state != QC_SIDE_ITEM_LIVE)
			qc_side_settle(st, note, true);
	}
	return letters_fill_gap(st, side, position, side->next) && qc_range_tidy(st, side, &budget);
}

bool
qc_letters_loaded(QcState *st, QcPartition *side)
{
	qc_assert_exclusive(st);
	if ((side->flags & QC_PARTITION_BY_NOTES) != 0 && !letters_convert(st, side))
		return false;
	side->visible = qc_letters_count(st, side, 0, side->next);
	return true;
}
