/*
 * paused_twins.c
 *		Replacing a message that is paused for some consumer groups (paused_twins.h).
 */
#include "postgres.h"

#include "pg/change/paused_twins.h"

#include "miscadmin.h"

#include "pg/catalog/list.h"
#include "pg/files/sleepers.h"
#include "pg/change/finish.h"
#include "pg/group/progress.h"
#include "pg/push/twin.h"
#include "pg/shared/shmem.h"

/* A delete for one group turns the messages before it into flights. A push must not fail for that. */
#define AHEAD_MAX 1000

/* Could one group of the queue have a pause that another lacks? Takes the state lock, shared. */
static bool
paused_may_differ(uint64 id)
{
	const QcQueue *queue;
	bool		may = false;

	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, id);
	for (const QcGroup *group = queue == NULL || queue->ngroups < 2 ? NULL : QC_AT(qlog_state, QcGroup, queue->groups);
		 group != NULL && !may; group = QC_AT(qlog_state, QcGroup, group->next))
		may = group->has_held_keys;
	qlog_unlock_state();
	return may;
}

/* Is the twin to be deleted for this group? A consumer that holds it may still finish it. Takes the state lock, shared. */
static bool
paused_is_deletable(const QlogCopy *twin, const QlogHolder *holder)
{
	const QcPartition *partition;
	const QcGroup *group = NULL;
	bool		is_near = false;

	if (holder->state == QLOG_STATE_PAUSED || holder->lease != 0)
		return false;
	qlog_lock_state_shared();
	partition = qlog_rouse_id(twin->loc.partition);
	if (partition != NULL)
		group = qc_group_by_id(qlog_state, QC_AT(qlog_state, QcQueue, partition->queue), holder->group);
	if (group != NULL)
	{
		QlogGroupProgress progress = qlog_group_progress(group, partition);

		is_near = !progress.by_time && twin->loc.position < progress.fetch + AHEAD_MAX;
	}
	qlog_unlock_state();
	return is_near;
}

static void
paused_delete_twin(const QlogDedup *dedup, QlogCopy *twin)
{
	QlogQueue	queue;
	QlogName	name;
	bool		is_wanted = false;

	for (uint32 i = 0; i < twin->n && !is_wanted; i++)
		is_wanted = paused_is_deletable(twin, &twin->holders[i]);
	if (!is_wanted)
		return;
	qlog_twin_check_replacer(dedup, twin->id);
	qlog_copy_read(twin);
	name = qlog_list_get_locked(dedup->queue, &queue);
	if (qlog_lock_copy(&queue, name, twin, QLOG_ALL_GROUPS, LockWaitBlock) != QLOG_LOCKED)
		return;
	for (uint32 i = 0; i < twin->n; i++)
	{
		uint32		request = qlog_stage_finishes();

		if (paused_is_deletable(twin, &twin->holders[i]) && qlog_finish_locked(&queue, name, twin, twin->holders[i].group, QLOG_DELETE, InvalidCommandId))
			qlog_stage.finishes[request].is_replaced = true;
	}
}

void
qlog_paused_twins_delete(void)
{
	for (uint32 i = 0; qlog_stage.replaces && i < qlog_stage.dedups.count; i++)
	{
		QlogDedup	dedup;
		QcDedupTwin found;
		QlogCopy	twin;

		CHECK_FOR_INTERRUPTS();
		if (!qlog_twin_get_replacer(i, &dedup) || qlog_finish_queue_is_dropped(dedup.queue) || !paused_may_differ(dedup.queue))
			continue;
		qlog_twin_of_replacer(&dedup, &found);
		if (found.verdict == QC_DEDUP_TAKEN && qlog_twin_stays_paused(dedup.queue, &found.cell, &twin))
			paused_delete_twin(&dedup, &twin);
	}
}
