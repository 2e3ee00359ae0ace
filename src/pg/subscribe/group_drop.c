/*
 * group_drop.c
 *		queue_unsubscribe (group_drop.h).
 */
#include "pg/subscribe/group_drop.h"

#include "access/xact.h"
#include "fmgr.h"

#include "pg/catalog/group_definition.h"
#include "pg/catalog/longer_form.h"
#include "pg/catalog/record.h"
#include "pg/catalog/tasks_follow.h"
#include "pg/log/audit.h"
#include "pg/scan/backlog.h"
#include "pg/shared/gate.h"
#include "pg/shared/shmem.h"
#include "pg/shared/wait.h"
#include "pg/subscribe/locked_group.h"
#include "pg/xact/dropped_groups.h"
#include "pg/xact/stage_catalog.h"

/* Arguments. */
enum
{
	ARG_QUEUE,
	ARG_CONSUMER_GROUP,
	ARG_FORCE
};

PG_FUNCTION_INFO_V1(queue_unsubscribe);

/* Raise 55000 if qlog_messages has a row for the group. Its lag would also count messages that are not meant for it. */
static void
drop_check_finished(const QlogLockedGroup *group)
{
	QlogListed *listed = palloc(sizeof(QlogListed));
	QlogName	name = group->name;
	QlogBacklogFilter filter = {.horizon = qlog_stage_horizon(InvalidCommandId), .states = QLOG_ALL_STATES, .groups = {true, 1, &name},
		.high = PG_INT64_MAX - 1};

	if (qlog_list_get(group->queue.id, listed) && qlog_backlog_next(qlog_backlog_begin(listed, &filter)) != NULL)
		qlog_dropped_group_refuse(group->queue_name, group->name);
	pfree(listed);
}

/* Warn if the group is in use, because the next pop or wait of its consumers creates it again. */
static void
drop_warn_of_consumers(const QlogLockedGroup *group)
{
	const QcGroup *found;
	bool		is_in_use;

	qlog_lock_state_shared();
	found = qlog_group_in_state(group->queue.id, group->name);
	is_in_use = found != NULL && (found->nleased > 0 || qlog_wait_count_sessions(found) > 0);
	qlog_unlock_state();
	if (is_in_use)
		ereport(WARNING,
				(errmsg("consumer group \"%.*s\" of queue \"%.*s\" still has consumers",
						QLOG_NAME(group->name), QLOG_NAME(group->queue_name)),
				 errdetail("With auto_subscribe, a consumer creates the group again, and then also gets the finished messages that the queue still keeps."),
				 errhint("Stop the consumers, and then drop the group again if it has returned.")));
}

/* Stage the effects. A large transaction sorts definitions behind drops, so a successor of this name must not get a staged one. */
static QlogGroupChange *
drop_stage(const QlogLockedGroup *group)
{
	bool		own = group->found == QLOG_GROUP_OWN;

	(void) GetCurrentTransactionId();
	if (qlog_stage_alters_group(group->queue.id, group->name))
		qlog_group_definition_stage(group->queue.id, group->id, own, qlog_group_definition_make(group->name));
	qlog_stage_effect(group->queue.id, QC_EFFECT_GROUP_DROP, &(QcGroupDrop) {.queue = group->queue.id, .group = group->id});
	return qlog_stage_group(QLOG_GROUP_DROPPED, group->queue.id, group->id, own, group->name);
}

bool
qlog_group_drop(QlogName queue, QlogName name, bool force)
{
	QlogLockedGroup group;
	QlogGroupChange *change;
	bool		comes_and_goes;
	bool		must_be_finished;
	uint64		arrivals;

	qlog_locked_group(queue, name, &group);
	qlog_refuse_while_restored(queue);
	if (group.found == QLOG_GROUP_MISSING)
	{
		qlog_locked_group_release(&group);
		return false;
	}
	comes_and_goes = group.queue.options.value[QC_OPT_AUTO_SUBSCRIBE] != 0;

	/*
	 * The default group is not short-lived, and has the backlog of a queue that nobody has read
	 * yet.
	 */
	must_be_finished = !force && (!comes_and_goes || name.len == 0);

	/* This is read first, so that COMMIT notices each message that the scan can miss. */
	arrivals = qlog_dropped_group_arrivals(group.queue.id);
	if (must_be_finished)
		drop_check_finished(&group);
	if (comes_and_goes && group.found == QLOG_GROUP_THERE)
		drop_warn_of_consumers(&group);
	change = drop_stage(&group);
	change->must_be_idle = must_be_finished && group.found == QLOG_GROUP_THERE;
	change->arrivals = arrivals;
	qlog_tasks_drop_group(queue, name);
	qlog_audit_unsubscribe(group.queue.id, name);
	return true;
}

Datum
queue_unsubscribe(PG_FUNCTION_ARGS)
{
	QlogName	queue;

	qlog_enter("queue_unsubscribe()");
	if (PG_NARGS() > ARG_FORCE)
		qlog_longer_form_check_texts(fcinfo, "queue_unsubscribe", 2);
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	qlog_require(fcinfo, ARG_CONSUMER_GROUP, "consumer_group");
	queue = qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE));
	PG_RETURN_BOOL(qlog_group_drop(queue, qlog_group_name(fcinfo, ARG_CONSUMER_GROUP),
								   qlog_arg_given(fcinfo, ARG_FORCE) && PG_GETARG_BOOL(ARG_FORCE)));
}
