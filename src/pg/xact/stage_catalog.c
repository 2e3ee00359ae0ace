/*
 * stage_catalog.c
 *		Staged changes of queues, partitions and consumer groups, which only this transaction sees.
 *
 * The lists are searched from the back, so the newest change counts.
 */
#include "pg/xact/stage_int.h"

/* An element of QlogStage.partitions. All fields before `id` are its key. */
typedef struct NewPartition
{
	uint64		queue;
	uint8		name_len;
	char		name[QLOG_NAME_MAX];	/* filled up with zeros */
	uint64		id;
} NewPartition;

void
qlog_stage_alter(const QcQueueAlter *alter, const QcQueueAlterItem *items, uint32 nitems)
{
	qlog_stage_items(alter->queue, QC_EFFECT_QUEUE_ALTER, alter, items, sizeof(*items), nitems);
}

void
qlog_stage_change(QlogChangeKind kind, const QlogQueue *queue, QlogName name)
{
	QlogChange *change;

	qlog_stage_charge(sizeof(QlogChange));
	qlog_stage.changes = qlog_stage_grow(qlog_stage.changes, qlog_stage.nchanges, &qlog_stage.maxchanges,
										 sizeof(QlogChange), 4);
	change = &qlog_stage.changes[qlog_stage.nchanges++];
	change->kind = kind;
	change->queue = *queue;
	change->name_len = name.len;
	memcpy(change->name, name.text, name.len);
}

static bool
stage_is_named(const QlogChange *change, QlogName name)
{
	return change->name_len == name.len && memcmp(change->name, name.text, name.len) == 0;
}

const QlogChange *
qlog_stage_find_queue(QlogName name)
{
	for (uint32 i = qlog_stage.nchanges; i-- > 0;)
	{
		const QlogChange *change = &qlog_stage.changes[i];

		if (stage_is_named(change, name))
			return change;
	}
	return NULL;
}

const QlogChange *
qlog_stage_find_queue_id(uint64 id)
{
	for (uint32 i = qlog_stage.nchanges; i-- > 0;)
	{
		const QlogChange *change = &qlog_stage.changes[i];

		if (change->kind != QLOG_CHANGE_RENAMED && change->queue.id == id)
			return change;
	}
	return NULL;
}

static NewPartition
stage_new_partition(uint64 queue, QlogName name, uint64 id)
{
	NewPartition partition = {.queue = queue, .name_len = (uint8) name.len, .id = id};

	StaticAssertStmt(QLOG_NAME_MAX == PG_UINT8_MAX, "the key must have no padding");
	memcpy(partition.name, name.text, name.len);
	return partition;
}

void
qlog_stage_partition(const QcPartitionCreate *create, QlogName name)
{
	NewPartition partition = stage_new_partition(create->queue, name, create->partition);

	qlog_stage_effect(create->queue, QC_EFFECT_PARTITION_CREATE, create);
	qlog_stage_edit(qlog_stage.nops - 1)->name_len = (uint8) create->name.len;
	qlog_stage_charge(sizeof(NewPartition));
	qlog_keyed_add(&qlog_stage.partitions, &partition, sizeof(NewPartition), offsetof(NewPartition, id));
}

uint64
qlog_stage_find_partition(uint64 queue, QlogName name)
{
	NewPartition key = stage_new_partition(queue, name, 0);
	const NewPartition *found = qlog_keyed_find(&qlog_stage.partitions, &key);

	return found == NULL ? 0 : found->id;
}

/* The ids ascend along the list, because those of an uncommitted queue are drawn one by one. */
bool
qlog_stage_name_partition(uint64 id, char name[QLOG_NAME_MAX], uint16 *len)
{
	for (uint32 low = 0, high = qlog_stage.partitions.count; low < high;)
	{
		uint32		middle = low + (high - low) / 2;
		const NewPartition *partition = qlog_paged_at(&qlog_stage.partitions.elements, sizeof(NewPartition), middle, false);

		if (partition->id < id)
			low = middle + 1;
		else if (partition->id > id)
			high = middle;
		else
		{
			memcpy(name, partition->name, *len = partition->name_len);
			return true;
		}
	}
	return false;
}

void
qlog_stage_group(QlogGroupChangeKind kind, uint64 queue, uint64 group, bool own, QlogName name)
{
	QlogGroupChange *change;

	qlog_stage_charge(sizeof(QlogGroupChange));
	qlog_stage.groups = qlog_stage_grow(qlog_stage.groups, qlog_stage.ngroups, &qlog_stage.maxgroups,
										sizeof(QlogGroupChange), 4);
	change = &qlog_stage.groups[qlog_stage.ngroups++];
	change->kind = kind;
	change->queue = queue;
	change->group = group;
	change->own = own;
	change->name_len = name.len;
	memcpy(change->name, name.text, name.len);
}

const QlogGroupChange *
qlog_stage_find_group(uint64 queue, QlogName name)
{
	for (uint32 i = qlog_stage.ngroups; i-- > 0;)
	{
		const QlogGroupChange *change = &qlog_stage.groups[i];

		if (change->queue == queue && change->name_len == name.len &&
			memcmp(change->name, name.text, name.len) == 0)
			return change;
	}
	return NULL;
}

int64
qlog_stage_count_groups(uint64 queue)
{
	int64		n = 0;

	for (uint32 i = 0; i < qlog_stage.ngroups; i++)
	{
		const QlogGroupChange *change = &qlog_stage.groups[i];

		if (change->queue == queue)
			n += change->kind == QLOG_GROUP_CREATED ? 1 :
				change->kind == QLOG_GROUP_DROPPED ? -1 : 0;
	}
	return n;
}

uint64
qlog_stage_next_group(uint64 queue)
{
	uint64		id = QC_DEFAULT_GROUP + 1;

	for (uint32 i = 0; i < qlog_stage.ngroups; i++)
	{
		if (qlog_stage.groups[i].queue == queue && qlog_stage.groups[i].group >= id)
			id = qlog_stage.groups[i].group + 1;
	}
	return id;
}
