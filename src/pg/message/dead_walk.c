/*
 * dead_walk.c
 *		The walk through a side queue of dead letters (dead_walk.h).
 */
#include "pg/message/dead_walk.h"

#include "miscadmin.h"

#include "pg/base/row.h"
#include "pg/log/flush.h"
#include "pg/message/group.h"
#include "pg/shared/shmem.h"
#include "pg/files/sleepers.h"

#include "core/delivery/side_queue.h"

QlogDeadWalk *
qlog_dead_begin_walk(uint64 side)
{
	QlogDeadWalk *walk = palloc(sizeof(QlogDeadWalk));

	walk->side = side;
	walk->next = 0;
	walk->hint = 0;
	walk->n = 0;
	return walk;
}

/*
 * Examine up to QC_WALK_SLICE items and note the letters that this transaction has not taken. Sets *seq to
 * the newest seq, and returns true if more items follow. Takes the state lock in shared mode.
 */
static bool
dead_copy_step(QlogDeadWalk *walk, uint64 *seq)
{
	QcPartition *side;
	QcSideItem *item;
	QcRef		hint = 0;

	walk->n = 0;
	qlog_lock_state_shared();
	side = qc_partition_by_id(qlog_state, walk->side);
	item = side == NULL ? NULL : qc_side_seek(qlog_state, side, walk->next, walk->hint);
	for (uint32 looked = 0; item != NULL && looked < QC_WALK_SLICE; looked++)
	{
		walk->hint = QC_REF(qlog_state, item);
		walk->next = item->position + 1;
		if (item->state == QC_SIDE_ITEM_LIVE && !qlog_stage_is_taken(walk->side, item->position))
		{
			QlogDeadLetter *letter = &walk->letters[walk->n++];

			qlog_locate(side, item->position, item->attempt, &hint, &letter->loc);
			letter->target = item->target;
			letter->origin = item->origin;
			letter->cause = item->reason;
		}
		item = QC_AT(qlog_state, QcSideItem, item->of_side.next);
	}
	*seq = qlog_state->seq;
	qlog_unlock_state();
	return item != NULL;
}

bool
qlog_dead_next_letters(QlogDeadWalk *walk)
{
	bool		more;
	uint64		seq;

	do
	{
		CHECK_FOR_INTERRUPTS();
		more = dead_copy_step(walk, &seq);
	} while (walk->n == 0 && more);

	/* The newest letters may still be in the ring only. */
	if (walk->n > 0)
		qlog_write(seq);
	return walk->n > 0;
}

QlogDeadGroup *
qlog_dead_list_groups(uint64 queue_id, uint32 *n)
{
	QlogDeadGroup *groups = palloc(QC_GROUPS_MAX * sizeof(QlogDeadGroup));
	QcQueue    *queue;

	*n = 0;
	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, queue_id);
	for (QcGroup *group = queue == NULL ? NULL : QC_AT(qlog_state, QcGroup, queue->groups);
		 group != NULL && *n < QC_GROUPS_MAX; group = QC_AT(qlog_state, QcGroup, group->next))
	{
		const QcPartition *side = group->state != QC_GROUP_LIVE ? NULL :
			qc_partition_by_id(qlog_state, group->dead_partition);

		if (side == NULL || side->nitems == 0)
			continue;
		groups[*n].side = side->id;
		groups[*n].name_len = group->name_len;
		memcpy(groups[*n].name, qc_name_at(qlog_state, group->name), group->name_len);
		(*n)++;
	}
	qlog_unlock_state();
	return groups;
}

Datum
qlog_dead_partition_datum(uint64 id, bool *null)
{
	char		name[QLOG_NAME_MAX];
	uint16		len = 0;
	QcPartition *partition;

	qlog_lock_state_shared();
	partition = qlog_rouse_id(id);
	if (partition != NULL)
	{
		len = partition->name_len;
		memcpy(name, qc_name_at(qlog_state, partition->name), len);
	}
	qlog_unlock_state();
	*null = partition == NULL;
	return qlog_text_datum(name, len);
}

QlogName
qlog_dead_partition_name(const QlogDeadLetter *letter, const QcMessage *message)
{
	bool		gone;

	if (message->flags & QC_FRAME_DEAD)
		return (QlogName) {(const char *) message->partition, message->partition_len};
	return qlog_partition_name(qlog_dead_partition_datum(letter->target, &gone));
}

uint64
qlog_dead_side_of_group(const QlogQueue *queue, QlogName group_name)
{
	uint64		id;
	uint64		side = 0;
	QlogGroupFound found = qlog_group_find(queue, group_name, &id);
	QcQueue    *object;
	QcGroup    *group;

	if (found == QLOG_GROUP_MISSING)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("consumer group \"%.*s\" does not exist", QLOG_NAME(group_name))));
	qlog_lock_state_shared();
	object = qc_queue_by_id(qlog_state, queue->id);
	group = object == NULL ? NULL : qc_group_by_name(qlog_state, object, group_name.text, group_name.len);
	if (group != NULL)
		side = group->dead_partition;
	qlog_unlock_state();
	return side;
}

void
qlog_visit_dead(const QlogSelection *selection, QlogVisitor visit, void *context)
{
	QlogDeadWalk *walk = qlog_dead_begin_walk(qlog_dead_side_of_group(&selection->queue, selection->group));

	while (qlog_dead_next_letters(walk))
	{
		for (uint32 i = 0; i < walk->n; i++)
		{
			const QlogDeadLetter *letter = &walk->letters[i];
			QlogVisited visited = {.loc = &letter->loc};

			CHECK_FOR_INTERRUPTS();
			if (letter->cause == QC_DEAD_UNREADABLE ||
				!qlog_fetch_if_there(&letter->loc, &visited.message, &visited.created_at))
				continue;
			visited.partition = qlog_dead_partition_name(letter, &visited.message);
			visit(context, &visited);
		}
	}
	pfree(walk);
}
