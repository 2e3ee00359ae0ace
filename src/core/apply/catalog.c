/*
 * catalog.c
 *		Queues, partitions and groups: making and removing their objects.
 */
#include "core/apply/catalog.h"

#include <assert.h>
#include <stddef.h>
#include <string.h>

#include "core/delivery/cursor.h"
#include "core/delivery/group.h"
#include "core/dir/log_files.h"
#include "core/format/logfile.h"
#include "core/state/log.h"
#include "core/state/wait.h"

#define ALL			offsetof(QcQueue, all)
#define OF_QUEUE	offsetof(QcPartition, of_queue)

static QcStatus
full(QcError *err)
{
	return qc_error_set(err, QC_FULL, "state memory is full");
}

static QcQueue *
queue_make(QcState *st, uint64_t id, uint32_t database, const QcStr *name, bool credited)
{
	QcRef		ref = qc_mem_take(&st->mem, QC_CLASS_QUEUE, credited);
	QcQueue    *queue = QC_AT(st, QcQueue, ref);

	if (queue == NULL)
		return NULL;
	queue->id = id;
	queue->database = database;
	queue->name_len = name->len;
	queue->name = qc_name_put(st, name, credited);
	if (queue->name == 0)
	{
		qc_mem_free(&st->mem, QC_CLASS_QUEUE, ref);
		return NULL;
	}
	qc_table_link(st, &st->queue_names,
				qc_hash_name(database, qc_name_at(st, queue->name), name->len), ref,
				&queue->name_next);
	qc_table_link(st, &st->queue_ids, qc_hash_id(id), ref, &queue->id_next);
	qc_list_append(st, &st->queues, ref, ALL);
	if (st->next_queue_id <= id)
		st->next_queue_id = id + 1;
	qc_options_default(&queue->options);
	qc_dirty_queue(st, queue);
	return queue;
}

QcQueue *
qc_queue_load(QcState *st, uint64_t id, uint32_t database, const QcStr *name)
{
	return queue_make(st, id, database, name, false);
}

static QcPartition *
partition_make(QcState *st, uint64_t id, QcQueue *queue, const QcStr *name, uint8_t side,
			   bool credited)
{
	QcRef		ref = qc_mem_take(&st->mem, QC_CLASS_PARTITION, credited);
	QcPartition *partition = QC_AT(st, QcPartition, ref);

	if (partition == NULL)
		return NULL;
	partition->id = id;
	partition->queue = QC_REF(st, queue);
	partition->side = side;
	if (side == QC_SIDE_DELAY)
		queue->delay_partition = id;
	partition->name_len = name->len;
	partition->name = qc_name_put(st, name, credited);
	if (partition->name == 0)
	{
		qc_mem_free(&st->mem, QC_CLASS_PARTITION, ref);
		return NULL;
	}
	qc_table_link(st, &st->partition_names,
				qc_hash_name(queue->id, qc_name_at(st, partition->name), name->len), ref,
				&partition->name_next);
	qc_table_link(st, &st->partition_ids, qc_hash_id(id), ref, &partition->id_next);
	qc_list_append(st, &queue->partitions, ref, OF_QUEUE);
	queue->npartitions += side == QC_SIDE_NONE;
	partition->purges = queue->purges;
	if (st->next_partition_id <= id)
		st->next_partition_id = id + 1;
	qc_dirty_partition(st, partition);
	return partition;
}

QcPartition *
qc_partition_load(QcState *st, uint64_t id, QcQueue *queue, const QcStr *name, uint8_t side)
{
	return partition_make(st, id, queue, name, side, false);
}

/* A cursor for each group of the queue: a new partition's first message reaches all of them. */
static bool
add_cursors(QcState *st, QcQueue *queue, QcPartition *partition, bool credited)
{
	for (QcGroup *group = QC_AT(st, QcGroup, queue->groups); group != NULL;
		 group = QC_AT(st, QcGroup, group->next))
	{
		QcCursor   *cursor = group->state != QC_GROUP_LIVE ? NULL :
			QC_AT(st, QcCursor, qc_cursor_create(st, partition, group, credited));

		if (cursor != NULL)
			cursor->fetch = partition->start;
		else if (group->state == QC_GROUP_LIVE)
			return false;
	}
	partition->group_changes = queue->group_changes;
	return true;
}

QcStatus
qc_queue_create(QcState *st, const QcQueueCreate *create, int64_t created_at, bool live,
				bool credited, QcError *err)
{
	static const QcStr no_name = {NULL, 0};
	QcQueue    *queue = queue_make(st, create->queue, create->database, &create->name, credited);
	QcPartition *partition;
	QcGroup    *group;
	QcLog	   *log;
	QcStatus	status;

	if (queue == NULL)
		return full(err);
	queue->owner = create->owner;
	queue->log_id = create->log;
	queue->created_at = created_at;
	queue->state = live ? QC_QUEUE_LIVE : QC_QUEUE_CREATING;
	status = qc_options_get(create->options.bytes, create->options.len, &queue->options, err);
	if (status != QC_OK)
		return status;

	/* Every partition that the queue will ever have comes after it. */
	group = qc_group_make(st, queue, QC_DEFAULT_GROUP, &no_name, QC_START_NEW, 0, credited);
	if (group == NULL)
		return full(err);
	qc_group_open(st, group);
	queue->default_partition_id = create->default_partition;
	partition = partition_make(st, create->default_partition, queue, &no_name, QC_SIDE_NONE,
							   credited);
	if (partition == NULL || !add_cursors(st, queue, partition, credited))
		return full(err);
	queue->default_partition = QC_REF(st, partition);

	/* Live, the log was added before the entry; in recovery its true extent is found later. */
	log = qc_log_by_id(st, create->log);
	if (log == NULL)
		log = qc_log_add(st, create->log, 1, QC_FILE_HEADER_SIZE, QC_EXTEND_MIN, credited);
	else if (credited)
		qc_mem_uncredit(&st->mem, QC_CLASS_LOG, 1);
	if (log == NULL)
		return full(err);
	log->nqueues++;
	qc_dirty_log(st, log);
	queue->log = QC_REF(st, log);
	return QC_OK;
}

/*
 * The partition is removed: those that are made from now on begin behind it.	One of the same name may be among them.
 */
void
qc_partition_outlive(QcState *st, const QcPartition *partition)
{
	QcQueue    *queue = QC_AT(st, QcQueue, partition->queue);

	if (partition->next <= queue->first_position)
		return;
	queue->first_position = partition->next;
	qc_dirty_queue(st, queue);
}

QcStatus
qc_partition_create(QcState *st, const QcPartitionCreate *create, bool credited, QcError *err)
{
	QcQueue    *queue = qc_queue_by_id(st, create->queue);
	QcPartition *partition;
	const QcPartition *before;

	if (queue == NULL)
		return qc_error_set(err, QC_NOTFOUND, "partition of unknown queue %llu",
							(unsigned long long) create->queue);

	/* Recovery, or a standby: its name is free in truth, only what removed it was lost. */
	before = create->side != QC_SIDE_NONE ? NULL :
		qc_partition_by_name(st, queue, (const char *) create->name.bytes, create->name.len);
	if (before != NULL)
		qc_partition_outlive(st, before);
	partition = partition_make(st, create->partition, queue, &create->name, create->side, credited);
	if (partition == NULL)
		return full(err);
	if (create->side == QC_SIDE_NONE)
		partition->start = partition->next = partition->stable = queue->first_position;
	if (create->side == QC_SIDE_DEAD)
	{
		QcGroup    *group = qc_group_by_id(st, queue, create->group);

		partition->group = (uint32_t) create->group;
		if (group != NULL)
		{
			group->dead_partition = create->partition;
			qc_dirty_group(st, group);
		}
	}
	else if (create->side == QC_SIDE_NONE)
		return add_cursors(st, queue, partition, credited) ? QC_OK : full(err);
	return QC_OK;
}

static void
unlink_name(QcState *st, QcQueue *queue)
{
	qc_table_unlink(st, &st->queue_names,
				  qc_hash_name(queue->database, qc_name_at(st, queue->name), queue->name_len),
				  QC_REF(st, queue), offsetof(QcQueue, name_next));
}

void
qc_queue_rename(QcState *st, QcQueue *queue, QcRef *name, uint16_t *name_len)
{
	QcRef		old = queue->name;
	uint16_t	old_len = queue->name_len;

	unlink_name(st, queue);
	queue->name = *name;
	queue->name_len = *name_len;
	*name = old;
	*name_len = old_len;
	qc_table_link(st, &st->queue_names,
				qc_hash_name(queue->database, qc_name_at(st, queue->name), queue->name_len),
				QC_REF(st, queue), &queue->name_next);
}

void
qc_queue_kill(QcState *st, QcQueue *queue)
{
	QcRef		ref = QC_REF(st, queue);

	if (queue->state == QC_QUEUE_DEAD)
		return;
	unlink_name(st, queue);
	queue->state = QC_QUEUE_DEAD;
	queue->name_next = st->dead_queues;
	st->dead_queues = ref;
	qc_dirty_queue(st, queue);
	for (QcGroup *group = QC_AT(st, QcGroup, queue->groups); group != NULL;
		 group = QC_AT(st, QcGroup, group->next))
	{
		/* Nothing of it is delivered any more, whatever its cursors say. */
		group->ready.head = group->ready.tail = 0;
		qc_wait_group_gone(st, group);
	}
}
