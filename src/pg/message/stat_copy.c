/*
 * stat_copy.c
 *		Copying groups and partitions out of the state (stat_copy.h).
 */
#include "pg/message/stat_copy.h"

#include "pg/base/stop.h"
#include "pg/base/times.h"
#include "pg/shared/shmem.h"
#include "pg/shared/sleepers.h"

#include "core/delivery/group.h"
#include "core/delivery/purge.h"
#include "core/delivery/standing.h"

/* Find a queue and copy its name, or return NULL if it is gone. The caller holds the state lock. */
static const QcQueue *
stat_copy_queue_name(uint64 id, QlogStatName *name)
{
	const QcQueue *queue = qc_queue_by_id(qlog_state, id);

	qc_assert_locked(qlog_state);
	if (queue == NULL || (queue->state != QC_QUEUE_LIVE && queue->state != QC_QUEUE_DROPPING))
		return NULL;
	name->owner = queue->owner;
	name->flags = queue->flags;
	name->name_len = queue->name_len;
	memcpy(name->name, qc_name_at(qlog_state, queue->name), queue->name_len);
	return queue;
}

/*
 * Copy a group's counters and the candidates for its oldest message. The caller holds the state
 * lock.
 */
static void
stat_copy_group(const QcGroup *group, QlogStatGroup *row)
{
	QcView		oldest[3];

	qc_assert_locked(qlog_state);
	row->name_len = group->name_len;
	memcpy(row->name, qc_name_at(qlog_state, group->name), group->name_len);
	row->id = group->id;
	row->lag = qc_group_lag(group);
	row->backlog = (QcBacklog) {0};
	qc_view_group(qlog_state, group, &row->backlog);
	row->leased = group->nleased;
	row->acked = group->acked;
	row->redelivered = group->redelivered;
	row->last_pop = group->last_pop;
	row->full = group->nfull;
	row->noldest = qc_view_oldest(qlog_state, group, oldest);
	for (uint32 i = 0; i < row->noldest; i++)
		qlog_locate(oldest[i].partition, oldest[i].position, 0, &oldest[i].hint,
					&row->oldest[i]);
}

uint32
qlog_stat_copy_groups(uint64 id, QlogStatName *name, QlogStatGroup *rows)
{
	const QcQueue *queue;
	uint32		n = 0;

	qlog_lock_state_shared();
	queue = stat_copy_queue_name(id, name);
	for (const QcGroup *group = queue == NULL ? NULL : QC_AT(qlog_state, QcGroup, queue->groups);
		 group != NULL && n < QC_GROUPS_MAX; group = QC_AT(qlog_state, QcGroup, group->next))
	{
		if (group->state == QC_GROUP_LIVE)
			stat_copy_group(group, &rows[n++]);
	}
	qlog_unlock_state();
	return n;
}

/*
 * Copy a partition, with the obstacle for the group `only`, or with the backlog of all groups if
 * that is NULL. The caller holds the state lock.
 */
static void
stat_copy_partition(const QcQueue *queue, const QcPartition *partition, const QlogStatGroup *only,
					QlogStatPartition *row)
{
	const QcUnsettled *blocker = qc_view_blocker(qlog_state, partition);

	qc_assert_locked(qlog_state);
	row->id = partition->id;
	row->name_len = partition->name_len;
	memcpy(row->name, qc_name_at(qlog_state, partition->name), partition->name_len);
	row->first = qc_partition_start(qlog_state, partition);
	row->next = partition->next;
	row->backlog = (QcBacklog) {0};
	row->block.reason = QC_BLOCK_NONE;
	for (const QcGroup *group = QC_AT(qlog_state, QcGroup, queue->groups); group != NULL;
		 group = QC_AT(qlog_state, QcGroup, group->next))
	{
		if (group->state != QC_GROUP_LIVE)
			continue;
		if (only == NULL)
			qc_view_partition(qlog_state, group, partition, &row->backlog);
		else if (group->id == only->id)
			row->block = qc_view_block(qlog_state, group, partition, qlog_now() - qlog_monotonic());
	}
	row->bytes = partition->bytes;
	row->last_push = partition->last_push;
	row->blocked = blocker != NULL;
	row->blocker = blocker == NULL ? 0 : blocker->pid;
	row->blocked_since = blocker == NULL ? 0 : blocker->since;
}

/*
 * Return the queue's next partition, or NULL. The search for the obstacles of a group passes over the
 * sleepers, unless the whole group is held up. The caller holds the state lock, which may be released.
 */
static const QcPartition *
stat_next_partition(const QcQueue *queue, uint64 after, const QlogStatGroup *only)
{
	const QcGroup *group = only == NULL ? NULL : qc_group_by_id(qlog_state, queue, only->id);

	if (queue->chunks == 0 || (group != NULL && group->lacks == 0 && qc_queue_delivers(queue)))
		return qc_resident_after(qlog_state, queue, after);
	return qlog_rouse_after(queue->id, after);
}

uint32
qlog_stat_copy_partitions(uint64 id, uint64 after, const QlogStatGroup *only, QlogStatName *name, QlogStatPartition *rows)
{
	const QcQueue *queue;
	const QcPartition *partition = NULL;
	uint32		n = 0;

	qlog_lock_state_shared();
	queue = stat_copy_queue_name(id, name);
	while (queue != NULL && n < QC_WALK_SLICE && (partition = stat_next_partition(queue, after, only)) != NULL)
	{
		after = partition->id;
		if (partition->side == QC_SIDE_NONE)
			stat_copy_partition(queue, partition, only, &rows[n++]);
	}
	qlog_unlock_state();
	QLOG_STOP("between-partitions");
	return n;
}
