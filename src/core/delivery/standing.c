/*
 * standing.c
 *		A consumer group's position in a partition: start rules, first cursors and seeks.
 */
#include "core/delivery/standing.h"

#include <assert.h>

#include "core/base/mutant.h"
#include "core/delivery/cursor.h"
#include "core/delivery/purge.h"
#include "core/delivery/ready.h"
#include "core/state/range.h"
#include "core/state/sleep.h"
#include "core/state/walk.h"

void
qc_group_stop_scanning(QcState *st, QcGroup *group)
{
	assert(group->unscanned == 0);
	if (group->start == QC_START_NEW)
		return;
	QC_AT(st, QcQueue, group->queue)->nscanning--;
	group->start = QC_START_NEW;
	group->scan = 0;
	qc_dirty_group(st, group);
}

bool
qc_group_lacks(QcState *st, const QcPartition *partition, const QcGroup *group)
{
	const QcCursor *cursor = qc_cursor_of(st, partition, group);

	return cursor == NULL || cursor->fetch == QC_UNSET;
}

bool
qc_group_start(const QcGroup *group, const QcPartition *partition, uint64_t *position)
{
	switch (group->start)
	{
		case QC_START_OLDEST:
			*position = partition->start;
			return true;
		case QC_START_POSITION:
			/* A seek to a position is refused beside bands, so a band has only later messages. */
			*position = qc_is_band(partition->id) ? partition->start : (uint64_t) group->start_at;
			return true;
		case QC_START_TIME:
			*position = partition->next;
			return partition->start == partition->next ||
				partition->last_push < group->start_at;
		default:
			*position = partition->next;
			return true;
	}
}

uint32_t
qc_groups_lacking(QcState *st, const QcPartition *partition)
{
	const QcQueue *queue = QC_AT(st, QcQueue, partition->queue);
	uint32_t	n = 0;

	qc_assert_locked(st);
	if (partition->side != QC_SIDE_NONE || partition->group_changes == queue->group_changes)
		return 0;
	for (QcGroup *group = QC_AT(st, QcGroup, queue->groups); group != NULL;
		 group = QC_AT(st, QcGroup, group->next))
		n += group->state == QC_GROUP_LIVE && qc_cursor_of(st, partition, group) == NULL;
	return n;
}

bool
qc_group_prepare(QcState *st, QcGroup *group, QcPartition *partition, bool credited)
{
	QcCursor   *cursor;

	qc_assert_exclusive(st);
	if (qc_cursor_of(st, partition, group) != NULL)
		return true;
	cursor = QC_AT(st, QcCursor, qc_cursor_create(st, partition, group, credited));
	if (cursor == NULL)
	{
		/* Appends, answers and expiries go on without the cursor, so a replay must be stopped. */
		st->effect_lost = 1;
		return false;
	}
	cursor->fetch = QC_UNSET;
	return true;
}

/*
 * Put a cursor at the nearest position that the partition has, and count the messages from there
 * on as ready. The cursor must have no flights.
 */
static void
standing_set_position(QcState *st, QcPartition *partition, QcCursor *cursor, uint64_t position)
{
	qc_assert(cursor->nflights == 0);
	if (position < partition->start)
		position = partition->start;
	else if (position > partition->next)
		position = partition->next;
	cursor->fetch = qc_skip_aborted(st, partition, position);
	cursor->hint = 0;
	qc_cursor_add_ready(st, cursor, (int64_t) qc_partition_count(st, partition, cursor->fetch));
	qc_dirty_cursor(st, cursor);
	qc_cursor_refresh(st, cursor);
}

bool
qc_group_place(QcState *st, QcGroup *group, QcPartition *partition, uint64_t position, bool credited)
{
	assert(qc_group_lacks(st, partition, group) && partition->side == QC_SIDE_NONE);
	qc_assert_exclusive(st);
	qc_partition_touch(st, partition);
	if (!qc_group_prepare(st, group, partition, credited))
		return false;
	if (qc_group_scanning(group))
	{
		assert(group->unscanned >= partition->visible);
		group->unscanned -= partition->visible;
	}
	standing_set_position(st, partition, qc_cursor_of(st, partition, group), position);
	return true;
}

QcCursor *
qc_group_cursor(QcState *st, QcGroup *group, QcPartition *partition, bool credited, uint32_t *used)
{
	QcCursor   *cursor = qc_cursor_of(st, partition, group);
	uint64_t	position;

	*used = 0;
	qc_partition_touch(st, partition);
	if (cursor != NULL && cursor->fetch != QC_UNSET)
		return cursor;
	if (group->state != QC_GROUP_LIVE || !qc_group_start(group, partition, &position))
		return NULL;
	*used = cursor == NULL;
	if (!qc_group_place(st, group, partition, position, credited))
		return NULL;
	return qc_cursor_of(st, partition, group);
}

void
qc_groups_follow(QcState *st, QcPartition *partition, bool credited)
{
	QcQueue    *queue = QC_AT(st, QcQueue, partition->queue);
	bool		all = true;

	qc_assert_exclusive(st);
	qc_partition_touch(st, partition);
	if (partition->group_changes == queue->group_changes || partition->side != QC_SIDE_NONE ||
		QC_MUTATED(QC_MUTANT_GROUP_FOLLOWS_LATE))
		return;
	for (QcGroup *group = QC_AT(st, QcGroup, queue->groups); group != NULL;
		 group = QC_AT(st, QcGroup, group->next))
	{
		uint32_t	used;

		if (group->state == QC_GROUP_LIVE)
			all = qc_group_cursor(st, group, partition, credited, &used) != NULL && all;
	}

	/*
	 * A group whose start requires a search must be checked again at the next push. If these
	 * messages are gone before it has searched them, it begins with that push.
	 */
	if (!all)
		return;
	partition->group_changes = queue->group_changes;
	qc_dirty_partition(st, partition);
}

void
qc_group_seek(QcState *st, QcGroup *group, QcPartition *partition, uint64_t position, uint64_t seq)
{
	QcCursor   *cursor;

	qc_assert_exclusive(st);
	qc_partition_touch(st, partition);
	cursor = qc_cursor_of(st, partition, group);
	if (cursor == NULL || cursor->fetch == QC_UNSET)
	{
		if (!qc_group_place(st, group, partition, position, false))
			return;
		cursor = qc_cursor_of(st, partition, group);
	}
	else
	{
		cursor->seeking = 0;
		qc_cursor_clear(st, cursor, UINT64_MAX);
		qc_cursor_add_ready(st, cursor, -(int64_t) cursor->nready);
		standing_set_position(st, partition, cursor, position);
	}
	cursor->sought = seq;
}

void
qc_group_skip(QcState *st, QcGroup *group, QcPartition *partition, uint64_t end)
{
	uint32_t	used;
	QcCursor   *cursor = qc_group_cursor(st, group, partition, false, &used);

	qc_assert_exclusive(st);
	if (cursor == NULL)
	{
		(void) qc_group_place(st, group, partition, end, false);
		return;
	}
	cursor->seeking = 0;
	qc_cursor_clear(st, cursor, end);
	end = end < partition->next ? end : partition->next;
	if (cursor->fetch < end)
	{
		qc_cursor_add_ready(st, cursor, (int64_t) (qc_partition_count(st, partition, end) - qc_partition_count(st, partition, cursor->fetch)));
		cursor->fetch = qc_skip_aborted(st, partition, end);
		cursor->hint = 0;
		qc_dirty_cursor(st, cursor);
	}
	qc_cursor_refresh(st, cursor);
}

uint32_t
qc_group_scan(QcState *st, QcGroup *group, uint64_t asked[QC_POP_UNSCANNED_MAX], uint32_t *nasked)
{
	QcPartition *partition = QC_AT(st, QcPartition, group->scan);
	QcRef		held = 0;		/* first partition that must be searched */
	uint32_t	made = 0;

	qc_assert_exclusive(st);
	*nasked = 0;
	for (uint32_t n = 0; partition != NULL && n < QC_POP_UNSCANNED_MAX; n++)
	{
		uint32_t	used = 0;

		qc_partition_touch(st, partition);
		if (partition->side == QC_SIDE_NONE && partition->start < partition->next &&
			qc_group_cursor(st, group, partition, true, &used) == NULL)
		{
			if (held == 0)
				held = QC_REF(st, partition);
			asked[(*nasked)++] = partition->id;
		}
		made += used;
		partition = QC_AT(st, QcPartition, partition->of_queue.next);
	}
	group->scan = held != 0 ? held : QC_REF(st, partition);
	if (group->scan == 0 && !qc_sleep_scan_remains(st, group))
		qc_group_stop_scanning(st, group);
	return made;
}

/* A group of the queue whose lag is an upper bound only. */
static const QcGroup *
standing_find_estimate(const QcState *st, const QcQueue *queue)
{
	const QcGroup *group = queue->nscanning == 0 || queue->state == QC_QUEUE_DEAD ? NULL :
		QC_AT(st, QcGroup, queue->groups);

	while (group != NULL && !qc_group_estimates(group))
		group = QC_AT(st, QcGroup, group->next);
	return group;
}

QcStatus
qc_group_next_estimate(QcState *st, uint64_t *queue_id, uint64_t *group_id)
{
	qc_assert_exclusive(st);
	if (*queue_id == 0 && st->estimates == QC_ESTIMATES_SEEN)
		st->estimates = QC_ESTIMATES_UNSEEN;
	for (int n = 0; n < QC_WALK_SLICE; n++)
	{
		const QcQueue *queue = st->estimates == QC_ESTIMATES_NONE ? NULL : qc_queue_after(st, *queue_id);
		const QcGroup *group;

		if (queue == NULL)
		{
			if (st->estimates == QC_ESTIMATES_UNSEEN)
				st->estimates = QC_ESTIMATES_NONE;
			*queue_id = 0;
			return QC_END;
		}
		*queue_id = queue->id;
		group = standing_find_estimate(st, queue);
		if (group == NULL)
			continue;
		st->estimates = QC_ESTIMATES_SEEN;
		*group_id = group->id;
		if (queue->state == QC_QUEUE_LIVE && !queue->damaged)
			return QC_OK;
	}
	return QC_RETRY;
}
