/*
 * stage_catalog.c
 *		Staged changes of queues, partitions and consumer groups, which only this transaction sees.
 *
 * The lists are searched from the back, so the newest change counts.
 */
#include "pg/commit/stage_int.h"

#include "pg/commit/new_partitions.h"

void
qlog_stage_alter(const QcQueueAlter *alter, const QcQueueAlterItem *items, uint32 nitems)
{
	qlog_stage_items(alter->queue, QC_EFFECT_QUEUE_ALTER, alter, items, sizeof(*items), nitems);
	qlog_stage.ops[qlog_stage.nops - 1].effect = QC_EFFECT_QUEUE_ALTER;
}

void
qlog_stage_change(QlogChangeKind kind, const QlogQueue *queue, uint64 partition, QlogName name)
{
	QlogChange *change;

	qlog_stage_charge(sizeof(QlogChange));
	if (kind == QLOG_CHANGE_PARTITION)
		qlog_new_partitions_note(queue->id, name, qlog_stage.nchanges);
	qlog_stage.changes = qlog_stage_grow(qlog_stage.changes, qlog_stage.nchanges, &qlog_stage.maxchanges,
										 sizeof(QlogChange), 4);
	change = &qlog_stage.changes[qlog_stage.nchanges++];
	change->kind = kind;
	change->queue = *queue;
	change->partition = partition;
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

		if (change->kind != QLOG_CHANGE_PARTITION && stage_is_named(change, name))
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

		if (change->kind != QLOG_CHANGE_PARTITION && change->kind != QLOG_CHANGE_RENAMED &&
			change->queue.id == id)
			return change;
	}
	return NULL;
}

uint64
qlog_stage_find_partition(uint64 queue, QlogName name)
{
	uint32		number;

	/* No match can follow the noted change, but one may precede it if two names share a hash. */
	if (!qlog_new_partitions_find(queue, name, &number))
		return 0;
	for (uint32 i = Min(number + 1, qlog_stage.nchanges); i-- > 0;)
	{
		const QlogChange *change = &qlog_stage.changes[i];

		if (change->kind == QLOG_CHANGE_PARTITION && change->queue.id == queue &&
			stage_is_named(change, name))
			return change->partition;
	}
	return 0;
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
