/*
 * locked_group.c
 *		The consumer group that a call changes (locked_group.h).
 */
#include "pg/subscribe/locked_group.h"

#include "pg/catalog/acl.h"
#include "pg/catalog/namelock.h"

void
qlog_locked_group(QlogName queue, QlogName name, QlogLockedGroup *group)
{
	group->queue_name = queue;
	group->name = name;
	qlog_queue_get(queue, QLOG_MANAGE, &group->queue);

	/* This lock keeps the queue from being dropped until the transaction ends. */
	if (!group->queue.own)
		qlog_queue_lock(&group->queue, queue);
	qlog_group_lock(group->queue.id, name);
	group->found = qlog_group_find(&group->queue, name, &group->id);
}

void
qlog_locked_group_release(const QlogLockedGroup *group)
{
	qlog_group_unlock(group->queue.id, group->name);
	if (!group->queue.own)
		qlog_queue_unlock(&group->queue);
}
