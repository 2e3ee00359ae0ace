/*
 * runnable.c
 *		Counting the jobs that could run now (runnable.h).
 */
#include "core/delivery/runnable.h"

#include "core/delivery/flight.h"
#include "core/delivery/partition_rate.h"
#include "core/delivery/pop.h"
#include "core/delivery/purge.h"
#include "core/delivery/ready.h"
#include "core/delivery/standing.h"
#include "core/delivery/view.h"
#include "core/state/concurrency.h"
#include "core/state/sleep.h"
#include "core/state/steps.h"
#include "core/state/walk.h"

#define READY_SLICE (4 * QC_WALK_SLICE) /* a step in a list is cheaper than a search */

/* QcRunnable.walk */
enum
{
	WALK_READY,
	WALK_UNSCANNED,
	WALK_LEASED,
	WALKS
};

static uint64_t
runnable_least(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

/* How many more jobs may begin in a partition that has no leased message, and whose bucket is unknown? */
static uint64_t
runnable_room_when_idle(const QcState *st, const QcQueue *queue, bool is_named)
{
	if (qc_options_ordered(&queue->options, is_named) || (is_named && qc_partition_rate_limited(&queue->options)))
		return 1;
	return is_named ? runnable_least((uint64_t) queue->options.value[QC_OPT_PARTITION_CONCURRENCY], st->max_leased) : st->max_leased;
}

/* How many of the group's messages could begin, but for the limits of their partitions? */
static uint64_t
runnable_allowed(QcState *st, const QcGroup *group, int64_t monotonic)
{
	QcBacklog	backlog = {0};

	qc_view_group(st, group, &backlog);
	return group->is_sought ? 0 : runnable_least(backlog.ready, qc_pop_allowance(st, group, 0, monotonic));
}

/* Add the messages of sleeping partitions. Only their total is in memory, so this errs upward if they have unequal numbers. */
static void
runnable_add_sleepers(const QcState *st, const QcGroup *group, QcRunnable *r, uint64_t messages, uint64_t partitions)
{
	if (messages > r->seen)
		r->startable += runnable_least(messages - r->seen, partitions * runnable_room_when_idle(st, QC_AT(st, QcQueue, group->queue), true));
}

static uint64_t
runnable_count_backlogs(const QcState *st, const QcGroup *group)
{
	uint64_t	n = 0;
	QcRef		ref = group->backlogs.head;

	for (int i = 0; ref != 0 && i < READY_SLICE; i++, ref = QC_AT(st, QcSleepBacklog, ref)->of_group.next)
	{
		qc_step(st);
		for (int word = 0; word < QC_CHUNK_WORDS; word++)
			n += (uint64_t) __builtin_popcountll(QC_AT(st, QcSleepBacklog, ref)->bits[word]);
	}
	return n;
}

/* Walk the ready list from its tail. Pops take from the head, so if the place is lost, little was left before it. */
static bool
runnable_walk_ready(QcState *st, const QcGroup *group, QcRunnable *r, int64_t monotonic)
{
	const QcCursor *cursor = r->visited == 0 ? QC_AT(st, QcCursor, group->ready.tail) : qc_cursor_if_ready(st, group, r->next);

	for (int i = 0; cursor != NULL && r->seen < group->noffered; i++, r->visited++)
	{
		uint64_t	room = qc_partition_ordered(st, QC_AT(st, QcPartition, cursor->partition)) ? 1 : qc_cursor_room(st, cursor);

		r->next = QC_REF(st, cursor);
		if (i == READY_SLICE)
			return true;
		qc_step(st);
		r->seen += cursor->nready;
		r->startable += runnable_least(runnable_least(cursor->nready, room), qc_partition_rate_allowance(st, cursor, monotonic));
		cursor = QC_AT(st, QcCursor, qc_ranks_before(st, QC_READY_RANKS, &group->ready, r->next));
	}
	runnable_add_sleepers(st, group, r, group->noffered, runnable_count_backlogs(st, group));
	return false;
}

/* Walk the partitions in which a group that starts in the past has no cursor yet. Only its pops make those. */
static bool
runnable_walk_unscanned(QcState *st, const QcGroup *group, QcRunnable *r)
{
	const QcQueue *queue = QC_AT(st, QcQueue, group->queue);

	for (int i = 0; i < QC_WALK_SLICE && r->seen < group->unscanned; i++)
	{
		const QcPartition *partition = qc_resident_after(st, queue, r->partition);
		QcBacklog	backlog = {0};

		if (partition == NULL)
		{
			runnable_add_sleepers(st, group, r, group->unscanned, queue->npartitions > r->visited ? queue->npartitions - r->visited : 0);
			return false;
		}
		r->partition = partition->id;
		r->visited += partition->side == QC_SIDE_NONE && !qc_is_band(partition->id);
		if (partition->side != QC_SIDE_NONE || qc_partition_stale(st, partition) || !qc_group_lacks(st, partition, group))
			continue;
		qc_view_partition(st, group, partition, &backlog);
		r->seen += partition->visible;
		r->startable += runnable_least(backlog.ready, runnable_room_when_idle(st, queue, qc_base_id(partition->id) != queue->default_partition_id));
	}
	return r->seen < group->unscanned;
}

/* Walk the cursors with flights. A batch may hold many messages of an ordered partition, of which only one runs. */
static bool
runnable_walk_leased(QcState *st, const QcGroup *group, QcRunnable *r)
{
	if (group->nleased <= group->nleases)
		return false;
	for (int i = 0; i < QC_WALK_SLICE && r->seen < group->nleased; i++, r->visited++)
	{
		const QcCursor *cursor = qc_busy_cursor(st, group, r->partition + 1, false);
		const QcPartition *partition;

		if (cursor == NULL)
			return false;
		partition = QC_AT(st, QcPartition, cursor->partition);
		r->partition = partition->id;
		r->seen += cursor->nleased;
		if (cursor->nleased > 0 && qc_partition_ordered(st, partition))
			r->behind += cursor->nleased - 1;
	}
	return r->seen < group->nleased;
}

bool
qc_runnable_count(QcState *st, QcRunnable *r, int64_t monotonic)
{
	const QcGroup *group = qc_walk_find_group(st, r->queue, r->group);
	uint64_t	allowed;
	bool		has_more;

	qc_assert_locked(st);
	r->count = 0;
	if (group == NULL || group->state != QC_GROUP_LIVE || QC_AT(st, QcQueue, group->queue)->state == QC_QUEUE_DEAD)
		return false;
	allowed = runnable_allowed(st, group, monotonic);
	if (r->walk == WALK_READY)
		has_more = r->startable < allowed && runnable_walk_ready(st, group, r, monotonic);
	else if (r->walk == WALK_UNSCANNED)
		has_more = r->startable < allowed && runnable_walk_unscanned(st, group, r);
	else
		has_more = runnable_walk_leased(st, group, r);
	if (!has_more || r->visited >= QC_RUNNABLE_PARTITIONS)
	{
		r->walk++;
		r->visited = 0;
		r->seen = r->partition = 0;
	}
	r->count = group->nleased - runnable_least(r->behind, group->nleased) + runnable_least(r->startable, allowed);
	return r->walk < WALKS;
}
