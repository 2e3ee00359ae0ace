/*
 * overdue.c
 *		Finding the message that has waited longest for a consumer of a group (see overdue.h).
 */
#include "core/delivery/overdue.h"

#include "core/delivery/flight.h"
#include "core/delivery/purge.h"
#include "core/delivery/standing.h"
#include "core/state/walk.h"

/* Keep the message in walk->oldest if it is the oldest so far. */
static void
overdue_note_message(QcState *st, QcOverdue *walk, QcView message)
{
	if (walk->oldest.partition == NULL || qc_view_is_older(st, &message, &walk->oldest))
		walk->oldest = message;
}

/* Consider the partition's first message that the group has not finished for walk->oldest. */
static void
overdue_note_first_unfinished(QcState *st, const QcGroup *group, QcOverdue *walk, QcPartition *partition)
{
	QcView		first;

	if (qc_view_first_unfinished(st, group, partition, &first))
		overdue_note_message(st, walk, first);
}

/*
 * Consider a cursor's next undelivered message for walk->oldest, and the due time of its next
 * retry for walk->due.
 */
static void
overdue_note_cursor(QcState *st, QcOverdue *walk, const QcCursor *cursor)
{
	QcPartition *partition = QC_AT(st, QcPartition, cursor->partition);
	const QcFlight *retry = QC_AT(st, QcFlight, cursor->retry.head);
	uint64_t	fresh;
	int64_t		due;

	if (cursor->nready == 0 || qc_partition_stale(st, partition))
		return;

	/*
	 * Flights that are neither leased nor waiting are due retries. The other ready messages are
	 * fresh.
	 */
	fresh = cursor->nready - (cursor->nflights - cursor->nleased - cursor->nwaiting);
	if (cursor->fetch < partition->stable)
		overdue_note_message(st, walk, (QcView) {partition, cursor->fetch, cursor->hint});
	if (retry == NULL)
		return;

	/* A retry that was due at once has its time negated. */
	due = retry->due < 0 ? -retry->due : retry->due;
	if (!walk->has_due || due < walk->due)
		walk->due = due;
	walk->has_due = true;

	/* Count the retries of a split batch, and the fresh messages that wait behind them. */
	if (retry->alone && fresh > 0)
	{
		walk->split += cursor->nready - fresh;
		walk->behind_split += fresh;
	}
}

/* Note the partitions that the next pops will come to: the ready ones, and those without a cursor. */
static void
overdue_note_next_turns(QcState *st, const QcGroup *group, QcOverdue *walk)
{
	const QcCursor *cursor = QC_AT(st, QcCursor, group->ready.head);
	QcPartition *partition = group->unscanned == 0 ? NULL : QC_AT(st, QcPartition, group->scan);

	for (int n = 0; cursor != NULL && n < QC_VIEW_PARTITIONS; n++)
	{
		overdue_note_cursor(st, walk, cursor);
		cursor = QC_AT(st, QcCursor, cursor->ready.next);
	}
	for (int n = 0; partition != NULL && n < QC_VIEW_PARTITIONS; n++)
	{
		if (partition->side == QC_SIDE_NONE && qc_group_lacks(st, partition, group))
			overdue_note_first_unfinished(st, group, walk, partition);
		partition = QC_AT(st, QcPartition, partition->of_queue.next);
	}
}

/*
 * Look at the next slice of the group's cursors in search of the message that has waited longest.
 * Returns true if more are left.
 */
bool
qc_overdue_step(QcState *st, const QcGroup *group, QcOverdue *walk)
{
	qc_assert_locked(st);
	walk->oldest.partition = NULL;
	if (walk->next == 0)
		overdue_note_next_turns(st, group, walk);

	/* If the ready cursors offer all due messages, no flight holds one up. */
	if (!walk->any_message && group->nready == group->noffered)
		return false;
	for (int n = 0; n < QC_WALK_SLICE; n++)
	{
		const QcCursor *cursor = qc_busy_cursor(st, group, walk->next, false);
		QcPartition *partition = cursor == NULL ? NULL : QC_AT(st, QcPartition, cursor->partition);

		if (cursor == NULL)
			return false;
		if (walk->any_message)
			overdue_note_first_unfinished(st, group, walk, partition);
		else if (!cursor->is_ready)
			overdue_note_cursor(st, walk, cursor);
		walk->next = partition->id + 1;
	}
	return true;
}
