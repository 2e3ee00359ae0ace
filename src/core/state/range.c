/*
 * range.c
 *		Positions of a partition without messages.
 */
#include "core/state/range.h"

#include <assert.h>
#include <stdckdint.h>
#include <stddef.h>

#include "core/state/block.h"
#include "core/state/clock.h"
#include "core/state/dedup.h"
#include "core/state/log.h"
#include "core/state/share.h"
#include "core/state/steps.h"
#include "core/state/tree.h"
#include "core/state/walk.h"

#define TRIM_RANGES 8			/* that qc_range_trim looks at; one entry trims many partitions */
#define BACK_RANGES 32			/* and stretches between them that qc_range_back passes */

static uint64_t
range_end(const QcAbortedRange *range)
{
	return range->first + range->count;
}

static int
compare_ranges(const QcState *st, QcRef a, QcRef b)
{
	uint64_t	x = QC_AT(st, QcAbortedRange, a)->first;
	uint64_t	y = QC_AT(st, QcAbortedRange, b)->first;

	return (x > y) - (x < y);
}

/* Ranges are disjoint, so they are in the order of their ends, too. */
static bool
range_before(const QcState *st, QcRef range, uint64_t p)
{
	return range_end(QC_AT(st, QcAbortedRange, range)) <= p;
}

static const QcTreeKind range_tree = {offsetof(QcAbortedRange, tree), compare_ranges, range_before};

/*
 * Return the first range that ends above p, or 0. Unless `previous` is NULL, it receives the range
 * before that one.
 */
static QcRef
range_seek(const QcState *st, const QcPartition *partition, uint64_t p, QcRef *previous)
{
	const QcAbortedRange *last = QC_AT(st, QcAbortedRange, partition->aborted.tail);

	qc_assert_locked(st);

	/* Usually all ranges lie below p, since most cursors are near the partition's end. */
	if (last != NULL && range_end(last) > p)
		return qc_tree_seek(st, &range_tree, partition->aborted_tree, p, previous);
	if (previous != NULL)
		*previous = partition->aborted.tail;
	return 0;
}

const QcAbortedRange *
qc_range_seek(const QcState *st, const QcPartition *partition, uint64_t p)
{
	return QC_AT(st, QcAbortedRange, range_seek(st, partition, p, NULL));
}

const QcAbortedRange *
qc_range_from(const QcState *st, const QcPartition *partition, uint64_t p)
{
	const QcAbortedRange *range = qc_range_seek(st, partition, p);

	return range != NULL && range->first < p ? QC_AT(st, QcAbortedRange, range->next) : range;
}

uint64_t
qc_range_next(const QcState *st, const QcPartition *partition, uint64_t p)
{
	const QcAbortedRange *range = qc_range_from(st, partition, p);

	if (range != NULL && range->first < partition->stable)
		return range->first;
	return partition->stable;
}

uint64_t
qc_range_back(const QcState *st, const QcPartition *partition, uint64_t from, uint64_t end, uint64_t n)
{
	for (int i = 0; i < BACK_RANGES && n > 0 && end > from; i++)
	{
		QcRef		previous;
		const QcAbortedRange *range = QC_AT(st, QcAbortedRange, range_seek(st, partition, end - 1, &previous));
		uint64_t	filled = end - (previous == 0 ? 0 : range_end(QC_AT(st, QcAbortedRange, previous)));

		if (range != NULL && range->first < end)
		{
			end = range->first;
			continue;
		}
		filled = filled < n ? filled : n;
		end -= filled;
		n -= filled;
	}
	return end > from ? end : from;
}

static uint64_t
range_subtree_sum(const QcState *st, QcRef root)
{
	return root == 0 ? 0 : QC_AT(st, QcAbortedRange, root)->covered;
}

/*
 * Correct the sums of a subtree after the range at `first` was inserted, resized or removed, and
 * return the total. A treap changes only along the paths to the two sides of that position. The
 * recursion is as deep as the tree, about 50 levels with a million ranges.
 */
static uint64_t
range_correct_sums(QcState *st, QcRef root, uint64_t first)
{
	QcAbortedRange *range;

	if (root == 0)
		return 0;
	qc_step(st);
	range = QC_AT(st, QcAbortedRange, root);
	range->covered = range->count;
	range->covered += first <= range->first ? range_correct_sums(st, range->tree.left, first) :
		range_subtree_sum(st, range->tree.left);
	range->covered += first >= range->first ? range_correct_sums(st, range->tree.right, first) :
		range_subtree_sum(st, range->tree.right);
	return range->covered;
}

/* Update the sums and dirty marks after the range at `first` was inserted, changed or removed. */
static void
range_changed(QcState *st, QcPartition *partition, uint64_t first)
{
	(void) range_correct_sums(st, partition->aborted_tree, first);
	qc_dirty_partition(st, partition);
	qc_block_touch(st, QC_REF(st, partition), first);
}

/* Count the positions below p that lie in ranges, in one descent of the tree. */
static uint64_t
range_covered_below(const QcState *st, const QcPartition *partition, uint64_t p)
{
	uint64_t	covered = 0;

	for (QcRef ref = partition->aborted_tree; ref != 0;)
	{
		const QcAbortedRange *range = QC_AT(st, QcAbortedRange, ref);

		qc_step(st);
		if (range->first < p)
			covered += range_subtree_sum(st, range->tree.left) +
				(range_end(range) < p ? range->count : p - range->first);
		ref = range->first < p ? range->tree.right : range->tree.left;
	}
	return covered;
}

/*
 * Return the end of the run of adjacent ranges that covers p. The ranges of one run have the same
 * number of uncovered positions below them, so one descent finds the last of them.
 */
static uint64_t
range_end_of_run(const QcState *st, const QcPartition *partition, uint64_t p)
{
	uint64_t	uncovered = p - range_covered_below(st, partition, p);
	uint64_t	covered = 0;

	for (QcRef ref = partition->aborted_tree; ref != 0;)
	{
		const QcAbortedRange *range = QC_AT(st, QcAbortedRange, ref);
		uint64_t	below = covered + range_subtree_sum(st, range->tree.left);
		bool		beyond = range->first - below > uncovered;

		qc_step(st);
		if (!beyond)
			covered = below + range->count;
		ref = beyond ? range->tree.left : range->tree.right;
	}
	return uncovered + covered;
}

uint64_t
qc_skip_aborted(const QcState *st, const QcPartition *partition, uint64_t p)
{
	const QcAbortedRange *range = qc_range_seek(st, partition, p);

	if (range == NULL || range->first > p)
		return p;
	if (range->next == 0 || QC_AT(st, QcAbortedRange, range->next)->first > range_end(range))
		return range_end(range);
	return range_end_of_run(st, partition, p);
}

uint64_t
qc_range_covered(const QcState *st, const QcPartition *partition, uint64_t from, uint64_t end)
{
	const QcAbortedRange *last = QC_AT(st, QcAbortedRange, partition->aborted.tail);

	qc_assert_locked(st);
	if (from >= end || last == NULL || range_end(last) <= from)
		return 0;
	return range_covered_below(st, partition, end) - range_covered_below(st, partition, from);
}

uint32_t
qc_range_holes(const QcState *st, const QcPartition *partition, uint64_t first, uint64_t end)
{
	uint32_t	holes = 0;

	for (const QcAbortedRange *range = qc_range_seek(st, partition, first);
		 range != NULL && range->first < end; range = QC_AT(st, QcAbortedRange, range->next))
	{
		holes += range->first > first;
		first = range_end(range);
	}
	return holes + (first < end);
}

bool
qc_range_undone(const QcState *st, const QcPartition *partition, uint64_t p)
{
	const QcAbortedRange *range = qc_range_seek(st, partition, p);

	return range != NULL && range->first <= p && !range->gone;
}

/*
 * May the range be treated as gone? An undone range may, once none of its dedup ids can be within
 * the queue's window, which an unsettled entry may lengthen. The ids of dead letters never count.
 */
static bool
range_counts_as_gone(const QcState *st, const QcPartition *partition, const QcAbortedRange *range)
{
	const QcQueue *queue = QC_AT(st, QcQueue, partition->queue);
	int64_t		now = st->last_created_at;
	int64_t		since = qc_dedup_since(queue, now);

	return range->gone || partition->side == QC_SIDE_DEAD || queue->last_dedup == 0 ||
		(queue->nalters == 0 && (qc_options_until_done(&queue->options) ||
								 qc_clock_told(st, queue->last_dedup, now) < since || qc_clock_told(st, range->at, now) < since));
}

/* Can the second range, which follows the first without a hole, become a part of it? */
static bool
range_can_merge(const QcState *st, const QcPartition *partition, const QcAbortedRange *first,
				const QcAbortedRange *second)
{
	uint32_t	count;

	return range_end(first) == second->first && !ckd_add(&count, first->count, second->count) &&
		(first->gone == second->gone ||
		 (range_counts_as_gone(st, partition, first) && range_counts_as_gone(st, partition, second)));
}

/* Unlink and free the range after prev, or the first range if prev is 0. */
static void
range_free_next(QcState *st, QcPartition *partition, QcRef prev)
{
	QcRef	   *at = prev == 0 ? &partition->aborted.head : &QC_AT(st, QcAbortedRange, prev)->next;
	QcRef		ref = *at;

	qc_assert_exclusive(st);
	*at = QC_AT(st, QcAbortedRange, ref)->next;
	if (partition->aborted.tail == ref)
		partition->aborted.tail = prev;
	qc_tree_remove(st, &range_tree, &partition->aborted_tree, ref);
	range_changed(st, partition, QC_AT(st, QcAbortedRange, ref)->first);
	qc_mem_free(&st->mem, QC_CLASS_PENDING, ref);
	qc_share_charge(st, partition, QC_HOLDS_GAPS, -QC_BYTES_PENDING);
}

/*
 * Let a range absorb its successor if they can be merged, and return whether it did. It takes only
 * one, because any number may become mergeable at once when they leave the dedup window.
 */
static bool
range_merge_following(QcState *st, QcPartition *partition, QcRef ref)
{
	QcAbortedRange *range = QC_AT(st, QcAbortedRange, ref);
	QcAbortedRange *next = QC_AT(st, QcAbortedRange, range->next);

	qc_assert_exclusive(st);
	if (next == NULL || !range_can_merge(st, partition, range, next))
		return false;
	range->gone = range->gone || next->gone;
	range->at = range->at > next->at ? range->at : next->at;
	range->count += next->count;
	range_free_next(st, partition, ref);
	range_changed(st, partition, range->first);
	return true;
}

/*
 * Insert a copy of `model` after prev, or first if prev is 0, and merge it with its neighbors.
 * Returns the range that now holds its positions.
 */
static QcRef
range_insert_after(QcState *st, QcPartition *partition, QcRef prev, const QcAbortedRange *model,
				   bool credited)
{
	QcRef		ref = credited && st->mem.pools[QC_CLASS_PENDING].ncredited > 0 ?
		qc_mem_alloc_credited(&st->mem, QC_CLASS_PENDING) :
		qc_mem_alloc(&st->mem, QC_CLASS_PENDING);
	QcAbortedRange *range = QC_AT(st, QcAbortedRange, ref);
	QcRef	   *at = prev == 0 ? &partition->aborted.head : &QC_AT(st, QcAbortedRange, prev)->next;

	assert(range != NULL);
	qc_assert(model->count > 0);
	*range = *model;
	range->next = *at;
	*at = ref;
	if (partition->aborted.tail == prev)
		partition->aborted.tail = ref;
	(void) qc_tree_insert(st, &range_tree, &partition->aborted_tree, ref);
	qc_share_charge(st, partition, QC_HOLDS_GAPS, QC_BYTES_PENDING);
	range_changed(st, partition, QC_AT(st, QcAbortedRange, ref)->first);
	(void) range_merge_following(st, partition, ref);
	if (prev == 0)
		return ref;
	(void) range_merge_following(st, partition, prev);
	return QC_AT(st, QcAbortedRange, prev)->next == ref ? ref : prev;
}

void
qc_range_add(QcState *st, QcPartition *partition, uint64_t first, uint64_t end, bool gone,
			 bool credited)
{
	QcRef		prev;
	QcRef		ref = range_seek(st, partition, first, &prev);

	qc_assert_exclusive(st);
	while (first < end)
	{
		QcAbortedRange *range = QC_AT(st, QcAbortedRange, ref);
		QcAbortedRange model = {.first = first, .at = st->last_created_at, .gone = gone};
		uint64_t	stop = range != NULL && range->first < end ? range->first : end;

		if (range != NULL && range->first <= first)
		{
			first = range_end(range) > first ? range_end(range) : first;
			prev = ref;
			ref = range->next;
			continue;
		}
		assert(stop - first <= UINT32_MAX);
		model.count = (uint32_t) (stop - first);
		prev = range_insert_after(st, partition, prev, &model, credited);
		ref = QC_AT(st, QcAbortedRange, prev)->next;

		/* The new range may have absorbed its successor, and then ends beyond `stop`. */
		first = range_end(QC_AT(st, QcAbortedRange, prev));
	}
	qc_log_note_removal(st, QC_AT(st, QcQueue, partition->queue));
	qc_dirty_partition(st, partition);
}

/* Each range that overlaps is replaced by its parts outside [first, end). */
void
qc_range_cut(QcState *st, QcPartition *partition, uint64_t first, uint64_t end)
{
	QcRef		prev;
	QcRef		ref;

	qc_assert_exclusive(st);
	while ((ref = range_seek(st, partition, first, &prev)) != 0 && QC_AT(st, QcAbortedRange, ref)->first < end)
	{
		QcAbortedRange old = *QC_AT(st, QcAbortedRange, ref);
		QcAbortedRange part = {.first = old.first, .at = old.at, .gone = old.gone};

		range_free_next(st, partition, prev);
		if (old.first < first)
		{
			part.count = (uint32_t) (first - old.first);
			prev = range_insert_after(st, partition, prev, &part, false);
		}
		if (range_end(&old) > end)
		{
			part.first = end;
			part.count = (uint32_t) (range_end(&old) - end);
			(void) range_insert_after(st, partition, prev, &part, false);
		}
	}
}

void
qc_range_append(QcState *st, QcPartition *partition, QcRef ref)
{
	QcRef		tail = partition->aborted.tail;

	qc_assert_exclusive(st);
	if (tail != 0)
		QC_AT(st, QcAbortedRange, tail)->next = ref;
	else
		partition->aborted.head = ref;
	partition->aborted.tail = ref;
	(void) qc_tree_insert(st, &range_tree, &partition->aborted_tree, ref);
	qc_share_charge(st, partition, QC_HOLDS_GAPS, QC_BYTES_PENDING);
	range_changed(st, partition, QC_AT(st, QcAbortedRange, ref)->first);
}

/* Is the range of no more use? Below the start, a leased message may still need it to count as withdrawn. */
static bool
range_is_obsolete(const QcState *st, const QcPartition *partition, const QcAbortedRange *range)
{
	if (range_end(range) > partition->start || !range_counts_as_gone(st, partition, range))
		return false;
	for (const QcCursor *cursor = QC_AT(st, QcCursor, partition->cursors); cursor != NULL; cursor = QC_AT(st, QcCursor, cursor->next))
	{
		if (cursor->flights.head != 0 && QC_AT(st, QcFlight, cursor->flights.head)->position < range_end(range))
			return false;
	}
	return true;
}

void
qc_range_trim(QcState *st, QcPartition *partition)
{
	QcRef		prev = 0;
	QcRef		ref = 0;
	uint32_t	budget = TRIM_RANGES;
	bool		freed = false;

	while (budget-- > 0 &&
		   (ref = prev == 0 ? partition->aborted.head : QC_AT(st, QcAbortedRange, prev)->next) != 0)
	{
		const QcAbortedRange *range = QC_AT(st, QcAbortedRange, ref);

		qc_step(st);
		if (range_is_obsolete(st, partition, range))
		{
			range_free_next(st, partition, prev);
			freed = true;

			/* A replay frees all of them, unless a follower will come back for the rest. */
			budget += !st->clock.running && !st->trims_later;
		}
		else if (!range_merge_following(st, partition, ref))
			prev = ref;
	}
	if (!st->trims_later || !freed || ref == 0)
		return;
	if (st->nuntrimmed < QC_UNTRIMMED_MAX)
		st->untrimmed[st->nuntrimmed++] = partition->id;
	else
		st->untrimmed_lost = true;
}

/* Trim the next partition of a walk over all, or move to the next queue. */
static void
range_trim_next(QcState *st, QcTrimWalk *walk)
{
	const QcQueue *queue = qc_queue_after(st, walk->queue);
	QcPartition *partition = queue == NULL ? NULL : qc_resident_after(st, queue, walk->partition);

	walk->active = queue != NULL;
	walk->partition = partition == NULL ? 0 : partition->id;
	if (partition != NULL)
		qc_range_trim(st, partition);
	else if (queue != NULL)
		walk->queue = queue->id;
}

bool
qc_range_trim_more(QcState *st, QcTrimWalk *walk)
{
	qc_assert_exclusive(st);
	if (st->nuntrimmed > 0)
	{
		QcPartition *partition = qc_resident_by_id(st, st->untrimmed[--st->nuntrimmed]);

		if (partition != NULL)
			qc_range_trim(st, partition);
	}
	else if (walk->active)
		range_trim_next(st, walk);
	else
	{
		*walk = (QcTrimWalk) {.active = st->untrimmed_lost};
		st->untrimmed_lost = false;
	}
	return st->nuntrimmed > 0 || st->untrimmed_lost || walk->active;
}

bool
qc_range_tidy(QcState *st, QcPartition *partition, uint32_t *budget)
{
	while (partition->aborted.head != 0 &&
		   range_is_obsolete(st, partition, QC_AT(st, QcAbortedRange, partition->aborted.head)))
	{
		if (*budget == 0)
			return false;
		(*budget)--;
		range_free_next(st, partition, 0);
	}
	return true;
}

bool
qc_range_sweep(QcState *st, QcPartition *partition, uint32_t *budget)
{
	qc_assert(partition->start == partition->next);
	for (; partition->aborted.head != 0 && *budget > 0; (*budget)--)
		range_free_next(st, partition, 0);
	return partition->aborted.head == 0;
}
