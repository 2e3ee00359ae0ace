/*
 * stat_group.c
 *		The views qlog_stat_consumer_groups, qlog_stat_partitions and qlog_blocked_partitions.
 *
 * One hold of the shared state lock copies either all groups of a queue (at most 64) or QC_WALK_SLICE
 * partitions. The cost of a group's row does not depend on the number of partitions: its oldest
 * message is sought in a bounded number of them (core/delivery/view.h), and its time is read
 * without the lock.
 */
#include "postgres.h"

#include "funcapi.h"
#include "miscadmin.h"

#include "pg/base/row.h"
#include "pg/base/stop.h"
#include "pg/catalog/acl.h"
#include "pg/catalog/list.h"
#include "pg/catalog/lookup.h"
#include "pg/message/fetch.h"
#include "pg/shared/gate.h"
#include "pg/shared/shmem.h"
#include "pg/shared/sleepers.h"

#include "core/delivery/group.h"
#include "core/delivery/purge.h"
#include "core/delivery/standing.h"
#include "core/delivery/view.h"
#include "core/format/effect.h"
#include "core/state/walk.h"

PG_FUNCTION_INFO_V1(qlog_stat_consumer_groups);
PG_FUNCTION_INFO_V1(qlog_stat_partitions);
PG_FUNCTION_INFO_V1(qlog_blocked_partitions);

/* A queue's name, and the fields that decide which roles may see it. */
typedef struct QueueName
{
	Oid			owner;
	uint8		flags;
	uint16		name_len;
	char		name[QLOG_NAME_MAX];
} QueueName;

/* A consumer group's figures, copied under the state lock. */
typedef struct GroupRow
{
	uint64		id;
	uint16		name_len;
	char		name[QLOG_NAME_MAX];
	uint64		lag;
	QcBacklog	backlog;
	uint64		leased;
	uint64		acked;
	uint64		redelivered;
	int64		last_pop;
	uint64		full;
	uint32		noldest;
	QlogLocation oldest[3];		/* one of these is its oldest message */
} GroupRow;

/* A partition's figures, copied under the state lock. `blocked` refers to an unsettled push. */
typedef struct PartitionRow
{
	uint64		id;
	uint16		name_len;
	char		name[QLOG_NAME_MAX];
	uint64		first;
	uint64		next;
	QcBacklog	backlog;		/* of all groups */
	QcBlock		block;			/* of the group that was asked for */
	uint64		bytes;
	int64		last_push;
	bool		blocked;
	uint32		blocker;		/* pid, or 0 if prepared or from before a crash */
	int64		blocked_since;	/* 0 = not known */
} PartitionRow;

/* Find a queue and copy its name, or return NULL if it is gone. The caller holds the state lock. */
static const QcQueue *
stat_copy_queue_name(uint64 id, QueueName *name)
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
stat_copy_group(const QcGroup *group, GroupRow *row)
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

/*
 * Copy the live groups of a queue, at most QC_GROUPS_MAX, and return their number. Takes the state
 * lock in shared mode.
 */
static uint32
stat_copy_groups(uint64 id, QueueName *name, GroupRow *rows)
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
 * Return the age of the group's oldest unfinished message, or set *null if no candidate can be
 * read. No lock is held.
 */
static Datum
stat_oldest_age(const GroupRow *row, int64 now, bool *null)
{
	int64		oldest = PG_INT64_MAX;

	for (uint32 i = 0; i < row->noldest; i++)
	{
		int64		pushed_at;

		if (qlog_fetch_time(&row->oldest[i], &pushed_at))
			oldest = Min(oldest, qlog_told(pushed_at));
	}
	*null = oldest == PG_INT64_MAX;
	return *null ? (Datum) 0 : qlog_age_datum(oldest, now);
}

/* Emit a row of qlog_stat_consumer_groups. No lock is held. */
static void
stat_put_group(ReturnSetInfo *result, const QueueName *queue, const GroupRow *row, int64 now)
{
	Datum		values[11];
	bool		nulls[11] = {false};

	values[0] = qlog_text_datum(queue->name, queue->name_len);
	values[1] = qlog_text_datum(row->name, row->name_len);
	values[2] = Int64GetDatum((int64) row->lag);
	values[3] = Int64GetDatum((int64) row->leased);
	values[4] = stat_oldest_age(row, now, &nulls[4]);
	values[5] = Int64GetDatum((int64) row->acked);
	values[6] = Int64GetDatum((int64) row->redelivered);
	values[7] = qlog_instant_datum(row->last_pop, &nulls[7]);
	values[8] = Int64GetDatum((int64) row->full);
	values[9] = Int64GetDatum((int64) row->backlog.ready);
	values[10] = Int64GetDatum((int64) row->backlog.blocked);
	tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
}

/* List the groups of every queue of this database that the role may see. */
Datum
qlog_stat_consumer_groups(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	GroupRow   *rows = palloc(QC_GROUPS_MAX * sizeof(GroupRow));
	QueueName	name;
	uint64	   *ids;
	uint32		nids;

	qlog_enter_read();
	InitMaterializedSRF(fcinfo, 0);
	ids = qlog_list_queues(MyDatabaseId, InvalidOid, &nids);
	for (uint32 i = 0; i < nids; i++)
	{
		uint32		n;

		qlog_rouse_for_view(ids[i]);
		n = stat_copy_groups(ids[i], &name, rows);
		CHECK_FOR_INTERRUPTS();
		if (n == 0 || !qlog_queue_seen(ids[i], name.owner, name.flags))
			continue;
		for (uint32 k = 0; k < n; k++)
			stat_put_group(result, &name, &rows[k], qlog_now());
	}
	return (Datum) 0;
}

/*
 * Copy a partition, with the obstacle for the group `only`, or with the backlog of all groups if
 * that is NULL. The caller holds the state lock.
 */
static void
stat_copy_partition(const QcQueue *queue, const QcPartition *partition, const GroupRow *only,
					PartitionRow *row)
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
stat_next_partition(const QcQueue *queue, uint64 after, const GroupRow *only)
{
	const QcGroup *group = only == NULL ? NULL : qc_group_by_id(qlog_state, queue, only->id);

	if (queue->chunks == 0 || (group != NULL && group->lacks == 0 && qc_queue_delivers(queue)))
		return qc_resident_after(qlog_state, queue, after);
	return qlog_rouse_after(queue->id, after);
}

/*
 * Copy up to QC_WALK_SLICE partitions that follow the one with id `after`, or the first ones if it is 0.
 * Side queues are left out. Returns 0 at the end. Takes the state lock in shared mode.
 */
static uint32
stat_copy_partitions(uint64 id, uint64 after, const GroupRow *only, QueueName *name, PartitionRow *rows)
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

/* Emit a row of qlog_stat_partitions. */
static void
stat_put_partition(ReturnSetInfo *result, const QueueName *queue, const PartitionRow *row)
{
	Datum		values[10];
	bool		nulls[10] = {false};

	values[0] = qlog_text_datum(queue->name, queue->name_len);
	values[1] = qlog_text_datum(row->name, row->name_len);
	values[2] = Int64GetDatum((int64) row->first);
	values[3] = Int64GetDatum((int64) row->next);
	values[4] = Int64GetDatum((int64) row->backlog.ready);
	values[5] = Int64GetDatum((int64) row->bytes);
	values[6] = qlog_instant_datum(row->last_push, &nulls[6]);
	values[7] = Int32GetDatum((int32) row->blocker);
	nulls[7] = !row->blocked || row->blocker == 0;
	values[8] = qlog_instant_datum(row->blocked_since, &nulls[8]);
	values[9] = Int64GetDatum((int64) row->backlog.blocked);
	tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
}

/* Emit all partitions of a queue, if the role may see it. `rows` has room for QC_WALK_SLICE partitions. */
static void
stat_put_partitions(ReturnSetInfo *result, uint64 id, PartitionRow *rows)
{
	QueueName	name;
	uint64		after = 0;
	uint32		n;

	while ((n = stat_copy_partitions(id, after, NULL, &name, rows)) > 0)
	{
		CHECK_FOR_INTERRUPTS();
		if (!qlog_queue_seen(id, name.owner, name.flags))
			return;
		for (uint32 i = 0; i < n; i++)
			stat_put_partition(result, &name, &rows[i]);
		after = rows[n - 1].id;
	}
}

/* List the partitions of this database's queues. */
Datum
qlog_stat_partitions(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	PartitionRow *rows = palloc(QC_WALK_SLICE * sizeof(PartitionRow));
	uint64	   *ids;
	uint32		nids;

	qlog_enter_read();
	InitMaterializedSRF(fcinfo, 0);
	ids = qlog_list_queues(MyDatabaseId, InvalidOid, &nids);
	for (uint32 i = 0; i < nids; i++)
		stat_put_partitions(result, ids[i], rows);
	return (Datum) 0;
}

/* Put a row of qlog_blocked_partitions. */
static void
stat_put_block(ReturnSetInfo *result, const QueueName *queue, const GroupRow *group,
			   const PartitionRow *row, bool shows_leases)
{
	static const char *const reasons[] = {
		[QC_BLOCK_PAUSE] = "pause",
		[QC_BLOCK_LEASE] = "lease",
		[QC_BLOCK_RETRY] = "retry",
		[QC_BLOCK_ORDER] = "order",
		[QC_BLOCK_LIMIT] = "limit",
		[QC_BLOCK_MEMORY] = "memory",
	};
	Datum		values[8];
	bool		nulls[8] = {false};

	values[0] = qlog_text_datum(queue->name, queue->name_len);
	values[1] = qlog_text_datum(group->name, group->name_len);
	values[2] = qlog_text_datum(row->name, row->name_len);
	values[3] = CStringGetTextDatum(reasons[row->block.reason]);
	values[4] = qlog_instant_datum(row->block.until, &nulls[4]);
	values[5] = Int64GetDatum((int64) row->block.messages);
	values[6] = Int64GetDatum((int64) row->block.lease);
	nulls[6] = row->block.lease == 0 || !shows_leases;
	values[7] = Int64GetDatum((int64) row->block.memory_needed);
	nulls[7] = row->block.memory_needed == 0;
	tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
}

/*
 * Put a row for each partition of the queue that delivers nothing to the group. rows is room for
 * QC_WALK_SLICE partitions.
 */
static void
stat_put_blocks(ReturnSetInfo *result, uint64 id, const GroupRow *group, PartitionRow *rows)
{
	QueueName	name;
	uint32		n;

	for (uint64 after = 0; (n = stat_copy_partitions(id, after, group, &name, rows)) > 0; after = rows[n - 1].id)
	{
		bool		shows_leases = qlog_queue_shows_ids(id, name.owner, name.flags);

		CHECK_FOR_INTERRUPTS();
		for (uint32 i = 0; i < n; i++)
		{
			if (rows[i].block.reason != QC_BLOCK_NONE)
				stat_put_block(result, &name, group, &rows[i], shows_leases);
		}
	}
}

/*
 * The view walks over the partitions once for each group, so that a hold of the lock does not grow
 * with the groups.
 */
Datum
qlog_blocked_partitions(PG_FUNCTION_ARGS)
{
	GroupRow   *groups = palloc(QC_GROUPS_MAX * sizeof(GroupRow));
	PartitionRow *rows = palloc(QC_WALK_SLICE * sizeof(PartitionRow));
	QueueName	name;
	uint64	   *ids;
	uint32		nids;

	qlog_enter_read();
	InitMaterializedSRF(fcinfo, 0);
	ids = qlog_list_queues(MyDatabaseId, InvalidOid, &nids);
	for (uint32 i = 0; i < nids; i++)
	{
		uint32		n = stat_copy_groups(ids[i], &name, groups);

		CHECK_FOR_INTERRUPTS();
		if (n == 0 || !qlog_queue_seen(ids[i], name.owner, name.flags))
			continue;
		for (uint32 k = 0; k < n; k++)
			stat_put_blocks((ReturnSetInfo *) fcinfo->resultinfo, ids[i], &groups[k], rows);
	}
	return (Datum) 0;
}
