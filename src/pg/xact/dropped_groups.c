/*
 * dropped_groups.c
 *		The second check of an unforced drop (dropped_groups.h).
 */
#include "pg/xact/dropped_groups.h"

#include "miscadmin.h"
#include "utils/builtins.h"

#include "pg/shared/shmem.h"
#include "pg/xact/stage_catalog.h"

static uint64
dropped_arrivals(const QcQueue *queue)
{
	return queue == NULL ? 0 : queue->pushed + queue->pushed_count;
}

uint64
qlog_dropped_group_arrivals(uint64 queue)
{
	uint64		arrivals;

	qlog_lock_state_shared();
	arrivals = dropped_arrivals(qc_queue_by_id(qlog_state, queue));
	qlog_unlock_state();
	return arrivals;
}

void
qlog_dropped_group_refuse(QlogName queue, QlogName group)
{
	const char *queue_literal = quote_literal_cstr(pnstrdup(queue.text, queue.len));

	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 group.len == 0 ? errmsg("the default consumer group of queue \"%.*s\" has unfinished messages or dead letters", QLOG_NAME(queue)) :
			 errmsg("consumer group \"%.*s\" of queue \"%.*s\" has unfinished messages or dead letters", QLOG_NAME(group), QLOG_NAME(queue)),
			 errdetail("They would be dropped with the group. The view qlog_messages lists them."),
			 errhint("Let its consumers finish them, if need be after queue_pause(%s, 'push') and queue_redrive(%s, %s). "
					 "To discard them, pass force => true.",
					 queue_literal, queue_literal, quote_literal_cstr(pnstrdup(group.text, group.len)))));
}

bool
qlog_dropped_groups_has(uint64 queue)
{
	List	   *changes = qlog_stage_group_changes(queue);
	bool		found = false;

	for (int i = 0; i < list_length(changes) && !found; i++)
		found = ((const QlogGroupChange *) list_nth(changes, i))->must_be_idle;
	list_free(changes);
	return found;
}

/*
 * A push that is committing now counts as work. Committed pushes may wait behind it, which the lag does not show, and a group
 * that takes this one's place might begin after it. The caller holds the state lock.
 */
static bool
dropped_has_work(const QcQueue *queue, const QlogGroupChange *change)
{
	const QcGroup *group = qc_group_by_name(qlog_state, queue, change->name, change->name_len);
	const QcPartition *letters;

	if (group == NULL)
		return false;
	if (queue->unsettled_bytes + queue->credited_bytes > 0)
		return true;
	letters = qc_resident_by_id(qlog_state, group->dead_partition);
	return dropped_arrivals(queue) != change->arrivals && qc_group_lag(group) + queue->delayed + (letters == NULL ? 0 : letters->visible) > 0;
}

static void
dropped_check_group(const QlogGroupChange *change)
{
	char		name[QLOG_NAME_MAX];
	QlogName	queue_name = {name, 0};
	QcQueue    *queue;
	bool		has_work;

	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, change->queue);
	has_work = queue != NULL && dropped_has_work(queue, change);
	if (has_work)
		memcpy(name, qc_name_at(qlog_state, queue->name), queue_name.len = queue->name_len);
	qlog_unlock_state();
	if (has_work)
		qlog_dropped_group_refuse(queue_name, (QlogName) {change->name, change->name_len});
}

void
qlog_dropped_groups_check(void)
{
	for (uint32 i = 0; i < qlog_stage.ngroups; i++)
	{
		const QlogGroupChange *change = &qlog_stage.groups[i];
		const QlogChange *of_queue = change->must_be_idle ? qlog_stage_find_queue_id(change->queue) : NULL;

		CHECK_FOR_INTERRUPTS();
		if (change->must_be_idle && (of_queue == NULL || of_queue->kind != QLOG_CHANGE_DROPPED))
			dropped_check_group(change);
	}
}
