/*
 * partition.c
 *		Partitions and side queues: looked up, and made when they are missing.
 *
 * Whoever meets a new one for the first time passes through its lock, and so comes after the WAL record of its creation
 * (lookup.c).
 */
#include "pg/catalog/partition.h"

#include "miscadmin.h"

#include "pg/catalog/namelock.h"
#include "pg/catalog/names.h"
#include "pg/shared/in_use.h"
#include "pg/shared/shmem.h"

#include "core/delivery/delay.h"

#define SIDE_NAME	"\001dead"	/* no partition can have it: what a dead side queue's lock is hashed
								 * from, with its group */
#define DELAY_NAME	"\001delay" /* likewise, of the delay side queue */

static uint64
read_partition(uint64 queue_id, QlogName name, uint8 side)
{
	QcQueue    *queue;
	QcPartition *partition = NULL;
	uint64		id;

	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, queue_id);
	if (queue != NULL)
		partition = side == QC_SIDE_DELAY ? qc_delay_side(qlog_state, queue) :
			qc_partition_by_name(qlog_state, queue, name.text, name.len);
	id = partition == NULL ? 0 : partition->id;
	qlog_unlock_state();
	return id;
}

static uint64
take_partition_id(void)
{
	uint64		id;

	qlog_lock_state();
	id = qlog_state->next_partition_id++;
	qlog_unlock_state();
	return id;
}

/* A partition of a committed queue: look, and make it when it is not there. */
static uint64
find_or_make_partition(const QlogQueue *queue, QlogName queue_name, QlogName name, uint8 side)
{
	LOCKTAG		tag = qlog_tag_partition(MyDatabaseId, queue->id, name);
	uint64		id;

	(void) LockAcquire(&tag, ShareLock, false, false);
	id = read_partition(queue->id, name, side);
	LockRelease(&tag, ShareLock, false);
	if (id != 0)
		return id;
	qlog_queue_lock(queue, queue_name);
	(void) LockAcquire(&tag, ExclusiveLock, false, false);
	id = read_partition(queue->id, name, side);
	if (id == 0)
	{
		QcPartitionCreate create = {.queue = queue->id, .side = side};

		id = create.partition = take_partition_id();
		create.name.bytes = (const uint8_t *) name.text;
		create.name.len = side == QC_SIDE_NONE ? name.len : 0;
		qlog_submit_catalog(QC_EFFECT_PARTITION_CREATE, &create);
	}
	LockRelease(&tag, ExclusiveLock, false);
	qlog_queue_unlock(queue);
	return id;
}

/* A partition of a queue that this transaction creates: made with it. */
static uint64
own_partition(const QlogQueue *queue, QlogName name, uint8 side)
{
	QcPartitionCreate create = {.queue = queue->id, .side = side};
	uint64		id = qlog_stage_find_partition(queue->id, name);

	if (id != 0)
		return id;
	create.partition = take_partition_id();
	create.name.bytes = (const uint8_t *) name.text;
	create.name.len = side == QC_SIDE_NONE ? name.len : 0;
	qlog_stage_effect(queue->id, QC_EFFECT_PARTITION_CREATE, &create);
	qlog_stage_change(QLOG_CHANGE_PARTITION, queue, create.partition, name);
	return create.partition;
}

/* QlogNamedCheck: is the partition, or the delay side queue, still there? */
static bool
check_partition(uint64 scope, QlogName name, QlogNamed *named)
{
	return read_partition(scope, name, QC_SIDE_NONE) == named->partition;
}

static bool
check_delay_side(uint64 scope, QlogName name, QlogNamed *named)
{
	return read_partition(scope, name, QC_SIDE_DELAY) == named->partition;
}

/* Id of a partition that is pushed to, or of the delay side queue. */
static uint64
partition_id(const QlogQueue *queue, QlogName queue_name, QlogName name, uint8 side)
{
	QlogNamed  *named;

	if (queue->own)
		return own_partition(queue, name, side);
	qlog_in_use_add(queue->id, name);
	named = qlog_names_find(queue->id, name,
							side == QC_SIDE_NONE ? check_partition : check_delay_side);
	if (named == NULL)
	{
		uint64		id = find_or_make_partition(queue, queue_name, name, side);

		named = qlog_names_enter(queue->id, name);
		memset(&named->queue, 0, sizeof(named->queue));
		named->partition = id;
	}
	return named->partition;
}

void
qlog_partition_for_push(const QlogQueue *queue, QlogName queue_name, QlogName name,
						QlogTarget *target)
{
	target->queue = queue->id;
	target->log = queue->log;
	target->level = qlog_queue_level(queue);
	target->dedup_us = queue->options.value[QC_OPT_DEDUP_WINDOW];
	target->partition = name.len == 0 ? queue->default_partition :
		partition_id(queue, queue_name, name, QC_SIDE_NONE);
}

uint64
qlog_delay_side(const QlogQueue *queue, QlogName queue_name)
{
	QlogName	name = {DELAY_NAME, sizeof(DELAY_NAME) - 1};

	return partition_id(queue, queue_name, name, QC_SIDE_DELAY);
}

/* A group, as whoever makes its dead side queue sees it. */
typedef struct SideGroup
{
	bool		live;			/* and so is the queue, under its name */
	uint64		side;			/* 0 = it has none */
	uint16		name_len;
	char		name[QLOG_NAME_MAX];
} SideGroup;

static void
read_side_group(uint64 queue_id, QlogName name, uint64 group_id, SideGroup *found)
{
	QcQueue    *queue;
	QcGroup    *group = NULL;

	found->live = false;
	found->side = 0;
	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, queue_id);
	if (queue != NULL && queue->state == QC_QUEUE_LIVE && queue->name_len == name.len &&
		memcmp(qc_name_at(qlog_state, queue->name), name.text, name.len) == 0)
		group = qc_group_by_id(qlog_state, queue, group_id);
	if (group != NULL && group->state == QC_GROUP_LIVE)
	{
		found->live = true;
		found->side = group->dead_partition;
		found->name_len = group->name_len;
		memcpy(found->name, qc_name_at(qlog_state, group->name), group->name_len);
	}
	qlog_unlock_state();
}

/*
 * Under the side queue's lock: find the side queue, or make it.  Making it locks the group as well: a seek in between would give the
 * group another id, and leave the side queue to none.
 */
static bool
find_or_make_side(Oid database, uint64 queue, QlogName name, uint64 group_id, bool wait, uint64 *side)
{
	QcPartitionCreate create = {.queue = queue, .side = QC_SIDE_DEAD, .group = group_id};
	SideGroup	group;
	LOCKTAG		tag;

	read_side_group(queue, name, group_id, &group);
	*side = group.side;
	if (!group.live || group.side != 0)
		return group.live;
	tag = qlog_tag_group(database, queue, (QlogName) {group.name, group.name_len});
	if (LockAcquire(&tag, ExclusiveLock, false, !wait) == LOCKACQUIRE_NOT_AVAIL)
		return false;
	read_side_group(queue, name, group_id, &group);
	if (group.live)
	{
		*side = create.partition = take_partition_id();
		qlog_submit_catalog(QC_EFFECT_PARTITION_CREATE, &create);
	}
	LockRelease(&tag, ExclusiveLock, false);
	return group.live;
}

bool
qlog_dead_side(Oid database, uint64 queue, QlogName name, uint64 group, bool wait, uint64 *side)
{
	char		side_name[sizeof(SIDE_NAME) - 1 + sizeof(uint64)];
	LOCKTAG		tags[3] = {qlog_tag_database(database), qlog_tag_queue(database, name)};
	static const LOCKMODE modes[3] = {RowExclusiveLock, RowShareLock, ExclusiveLock};
	int			n = 0;
	bool		found = false;

	memcpy(side_name, SIDE_NAME, sizeof(SIDE_NAME) - 1);
	memcpy(side_name + sizeof(SIDE_NAME) - 1, &group, sizeof(uint64));
	tags[2] = qlog_tag_partition(database, queue, (QlogName) {side_name, sizeof(side_name)});

	/*
	 * A side queue that is there may still have no WAL record: whoever makes it holds its lock until
	 * then.
	 */
	while (n < 3 && LockAcquire(&tags[n], modes[n], false, !wait) != LOCKACQUIRE_NOT_AVAIL)
		n++;
	if (n == 3)
		found = find_or_make_side(database, queue, name, group, wait, side);
	while (n-- > 0)
		LockRelease(&tags[n], modes[n], false);
	return found;
}
