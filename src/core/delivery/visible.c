/*
 * visible.c
 *		Pushed messages become visible, in each partition over a prefix of settled entries.
 */
#include "core/delivery/visible.h"

#include <assert.h>
#include <stdckdint.h>
#include <stddef.h>

#include "core/delivery/cursor.h"
#include "core/delivery/letters.h"
#include "core/delivery/purge.h"
#include "core/delivery/ready.h"
#include "core/delivery/standing.h"
#include "core/delivery/unseen.h"
#include "core/delivery/volume.h"
#include "core/state/call.h"
#include "core/state/range.h"
#include "core/state/steps.h"

#define OF_PARTITION offsetof(QcPending, of_partition)

/* values of QcPending.settled */
#define ABORTED QC_PENDING_ABORTED
#define MIXED	3

/* Add newly visible messages to the scanning groups that lack a cursor in the partition. */
static void
visible_add_unscanned(QcState *st, const QcPartition *partition, uint64_t count)
{
	QcQueue    *queue = QC_AT(st, QcQueue, partition->queue);

	qc_assert(partition->side == QC_SIDE_NONE);
	for (QcGroup *group = QC_AT(st, QcGroup, queue->groups); group != NULL && queue->nscanning > 0;
		 group = QC_AT(st, QcGroup, group->next))
	{
		if (qc_group_scanning(group) && qc_group_lacks(st, partition, group))
			group->unscanned += count;
	}
}

/* Count the messages in [first, end). In recovery, retention may already have removed some. */
static uint64_t
visible_count_messages(const QcState *st, const QcPartition *partition, uint64_t first, uint64_t end)
{
	return end - first - qc_range_covered(st, partition, first, end);
}

/*
 * Add newly visible positions to the counts of the partition, its queue and its cursors. Messages
 * that a replay has already delivered do not count as ready.
 */
static void
visible_add_range(QcState *st, QcPartition *partition, uint64_t first, uint64_t end)
{
	uint64_t	n;

	qc_assert(end == partition->stable);
	if (first < partition->start)
		first = partition->start;
	if (first >= end || partition->side == QC_SIDE_DEAD)
		return;
	n = visible_count_messages(st, partition, first, end);
	partition->visible += n;
	if (partition->side != 0)
		return;
	QC_AT(st, QcQueue, partition->queue)->visible += n;
	visible_add_unscanned(st, partition, n);
	for (QcCursor *cursor = QC_AT(st, QcCursor, partition->cursors); cursor != NULL;
		 cursor = QC_AT(st, QcCursor, cursor->next))
	{
		uint64_t	from = cursor->fetch > first ? cursor->fetch : first;

		if (from < end)
			qc_cursor_add_ready(st, cursor, (int64_t) visible_count_messages(st, partition, from, end));
	}
}

/*
 * Make aborted positions a range. In a replay they may have flights, because an answer whose delivery
 * was lost has offered all positions before it again.
 */
static void
visible_add_hole(QcState *st, QcPartition *partition, const QcPending *hole)
{
	for (QcCursor *cursor = QC_AT(st, QcCursor, partition->cursors); cursor != NULL;
		 cursor = QC_AT(st, QcCursor, cursor->next))
		qc_cursor_void(st, cursor, hole->first, hole->count);
	qc_range_add(st, partition, hole->first, hole->first + hole->count, false, false);
}

/*
 * If these positions and the ones before them are both settled, merge them. However many entries
 * wait behind an undecided one, they then take one step to become visible. Aborted positions beside
 * committed ones become a range now, in the object that the merge frees. The result does not depend
 * on the order in which they were settled.
 */
static void
visible_absorb_previous(QcState *st, QcPartition *partition, QcPending *pending)
{
	QcRef		ref = pending == NULL ? 0 : pending->of_partition.prev;
	QcPending  *previous = QC_AT(st, QcPending, ref);
	QcPending	hole = {0};
	uint32_t	count;

	if (previous == NULL || previous->settled == 0 || pending->settled == 0 ||
		ckd_add(&count, previous->count, pending->count))
		return;
	qc_assert(previous->first + previous->count == pending->first);
	if ((previous->settled == ABORTED) != (pending->settled == ABORTED))
		hole = previous->settled == ABORTED ? *previous : *pending;
	if (previous->settled != pending->settled)
		pending->settled = MIXED;
	pending->first = previous->first;
	pending->count = count;
	pending->bytes += previous->bytes - hole.bytes;
	qc_list_remove(st, &partition->pending, ref, OF_PARTITION);
	qc_mem_free(&st->mem, QC_CLASS_PENDING, ref);
	if (hole.count == 0)
		return;
	qc_volume_settled(st, partition, &hole);
	visible_add_hole(st, partition, &hole);
}

void
qc_partition_advance(QcState *st, QcPending *settled)
{
	QcPartition *partition = QC_AT(st, QcPartition, settled->partition);
	uint64_t	stable = partition->stable;
	QcRef		ref;

	qc_assert_exclusive(st);
	qc_partition_touch(st, partition);
	if (st->calls != 0)
		qc_calls_exempt_settled(st, partition, settled->first, 0);
	if (partition->side == QC_SIDE_DEAD)
		qc_letters_settled(st, partition, settled);
	visible_absorb_previous(st, partition, settled);
	visible_absorb_previous(st, partition, QC_AT(st, QcPending, settled->of_partition.next));
	while ((ref = partition->pending.head) != 0)
	{
		QcPending	pending = *QC_AT(st, QcPending, ref);
		uint64_t	end = pending.first + pending.count;

		if (pending.settled == 0)
			break;
		qc_step(st);
		assert(pending.first == partition->stable);
		partition->stable = end;
		qc_list_remove(st, &partition->pending, ref, OF_PARTITION);
		qc_mem_free(&st->mem, QC_CLASS_PENDING, ref);
		if (pending.settled == MIXED)
			pending.count = (uint32_t) visible_count_messages(st, partition, pending.first, end);
		qc_volume_settled(st, partition, &pending);
		if (pending.settled != ABORTED)
			visible_add_range(st, partition, pending.first, end);
		else
			visible_add_hole(st, partition, &pending);
	}
	qc_dirty_partition(st, partition);
	for (QcCursor *cursor = QC_AT(st, QcCursor, partition->cursors); cursor != NULL;
		 cursor = QC_AT(st, QcCursor, cursor->next))
	{
		QcGroup    *group = QC_AT(st, QcGroup, cursor->group);
		uint64_t	fetch = cursor->fetch;
		bool		keeps_watch;

		if (fetch == QC_UNSET)
			continue;
		cursor->fetch = qc_skip_aborted(st, partition, cursor->fetch);
		if (cursor->fetch != fetch)
			qc_dirty_cursor(st, cursor);
		keeps_watch = group->is_watched && cursor->fetch == fetch && qc_unseen_keeps_watch(st, cursor, stable);

		/* The new messages may be a reason to get past a lock. */
		cursor->stopped = 0;
		qc_cursor_refresh(st, cursor);
		if (keeps_watch)
			group->is_watched = 1;
	}
}
