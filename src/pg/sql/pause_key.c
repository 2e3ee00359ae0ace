/*
 * pause_key.c
 *		queue_pause and queue_resume for one partition, and queue_end_back_off.
 *
 * A partition is held for a consumer group while one of its messages is due never, or waits after a refusal.
 * So these calls reschedule messages, as an UPDATE of qlog_messages does.
 */
#include "postgres.h"

#include "fmgr.h"
#include "miscadmin.h"

#include "pg/catalog/alter.h"
#include "pg/catalog/back_off_end.h"
#include "pg/catalog/longer_form.h"
#include "pg/catalog/lookup.h"
#include "pg/catalog/record.h"
#include "pg/change/finish.h"
#include "pg/group/group.h"
#include "pg/answer/run.h"
#include "pg/scan/backlog.h"
#include "pg/shared/gate.h"
#include "pg/shared/shmem.h"

#include "core/delivery/flight.h"

/* Arguments. */
enum
{
	ARG_QUEUE,
	ARG_PARTITION,
	ARG_CONSUMER_GROUP
};

#define PAUSED	QLOG_STATE_BIT(QLOG_STATE_PAUSED)
#define WAITING (QLOG_STATE_BIT(QLOG_STATE_READY) | QLOG_STATE_BIT(QLOG_STATE_RETRYING))
#define RUNNING QLOG_STATE_BIT(QLOG_STATE_LEASED)

PG_FUNCTION_INFO_V1(queue_pause_partition);
PG_FUNCTION_INFO_V1(queue_resume_partition);
PG_FUNCTION_INFO_V1(queue_end_back_off);

/* What a call is about. */
typedef struct Key
{
	QlogListed	listed;
	QlogName	partition;
	uint32		ngroups;
	QlogName	groups[QC_GROUPS_MAX];
} Key;

/* Name the queue's live groups. Takes the state lock, shared. */
static void
key_list_groups(Key *key)
{
	char	   *names = palloc(QC_GROUPS_MAX * QLOG_NAME_MAX);
	const QcQueue *queue;

	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, key->listed.queue.id);
	for (const QcGroup *group = queue == NULL ? NULL : QC_AT(qlog_state, QcGroup, queue->groups); group != NULL;
		 group = QC_AT(qlog_state, QcGroup, group->next))
	{
		char	   *name = names + key->ngroups * QLOG_NAME_MAX;

		if (group->state == QC_GROUP_LIVE && key->ngroups < QC_GROUPS_MAX)
			key->groups[key->ngroups++] = (QlogName) {memcpy(name, qc_name_at(qlog_state, group->name), group->name_len), group->name_len};
	}
	qlog_unlock_state();
}

/* Check the arguments and the caller. A queue that only this transaction sees counts as one without groups. */
static Key *
key_of_call(FunctionCallInfo fcinfo, const char *function)
{
	Key		   *key = palloc0(sizeof(Key));
	QlogName	name;
	QlogQueue	queue;
	uint64		group;

	qlog_longer_form_check_texts(fcinfo, function, 2);
	qlog_jobs_run_note_write();
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	qlog_require(fcinfo, ARG_PARTITION, "partition");
	name = qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE));
	key->partition = qlog_partition_name(PG_GETARG_DATUM(ARG_PARTITION));
	qlog_queue_get(name, QLOG_MANAGE, &queue);
	qlog_refuse_while_restored(name);
	qlog_lock_for_change(&queue, name);
	if (queue.own || !qlog_list_get(queue.id, &key->listed))
		key->listed.queue = queue;
	else if (PG_ARGISNULL(ARG_CONSUMER_GROUP))
		key_list_groups(key);
	else
	{
		key->groups[key->ngroups++] = qlog_group_name(fcinfo, ARG_CONSUMER_GROUP);
		if (qlog_group_find(&queue, key->groups[0], &group) == QLOG_GROUP_MISSING)
			qlog_group_missing(name, key->groups[0]);
	}
	return key;
}

/* Begin a scan of the messages that have entered the partition, in the order of their positions. */
static QlogBacklog *
key_scan(Key *key, QlogName *group, uint32 states)
{
	QlogBacklogFilter *filter = palloc(sizeof(QlogBacklogFilter));

	*filter = (QlogBacklogFilter)
	{
		.horizon = qlog_stage_horizon(InvalidCommandId), .states = states, .by_position = true, .high = PG_INT64_MAX - 1
	};
	filter->groups = (QlogChoice) {true, 1, group};
	filter->partitions = (QlogChoice) {true, 1, &key->partition};
	return qlog_backlog_begin(&key->listed, filter);
}

/* Lock a message, and reschedule it for the row's group unless it has left these states meanwhile. */
static bool
key_reschedule(const QlogListed *listed, const QlogRowRef *ref, uint32 states, int64 due)
{
	const QlogQueue *queue = &listed->queue;
	QlogCopy	copy;
	QlogLockResult result = qlog_lock_row(queue, listed->name, ref, 0, LockWaitBlock, &copy);
	const QlogHolder *holder = result == QLOG_LOCK_GONE ? NULL : qlog_copy_holder(&copy, ref->group);

	/* A job that was replaced while it runs ends with its lease. */
	if (holder == NULL || holder->withdrawn || (result == QLOG_LOCKED_CHANGED && (states & QLOG_STATE_BIT(holder->state)) == 0))
		return false;
	return qlog_finish_locked(queue, listed->name, &copy, ref->group, due, InvalidCommandId);
}

/* Pause the group's first message in these states. Returns false if there is none. */
static bool
key_pause_first(Key *key, QlogName *group, uint32 states)
{
	QlogBacklog *scan = key_scan(key, group, states);

	for (const QlogBacklogRow *row; (row = qlog_backlog_next(scan)) != NULL;)
	{
		CHECK_FOR_INTERRUPTS();

		/* A retry without a time is about to become a dead letter. */
		if (row->visible_at != 0 && key_reschedule(&key->listed, &row->ref, states, QC_NEVER))
			return true;
	}
	return false;
}

/* Take the group's last running message from its consumer, as it is the least likely to have started. */
static bool
key_pause_running(Key *key, QlogName *group)
{
	QlogBacklog *scan = key_scan(key, group, RUNNING | WAITING);
	List	   *refs = NIL;

	for (const QlogBacklogRow *row; (row = qlog_backlog_next(scan)) != NULL;)
	{
		if (row->state == QLOG_STATE_LEASED || row->visible_at != 0)
			refs = lappend(refs, memcpy(palloc(sizeof(QlogRowRef)), &row->ref, sizeof(QlogRowRef)));
	}
	for (int i = list_length(refs); i-- > 0;)
	{
		if (key_reschedule(&key->listed, list_nth(refs, i), RUNNING | WAITING, QC_NEVER))
			return true;
	}
	return false;
}

static _Noreturn void
key_refuse_without_message(const Key *key, const QlogName *group)
{
	bool		names_group = group != NULL && (key->ngroups > 1 || group->len > 0);

	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("cannot pause partition \"%.*s\", because it has no message that could hold the pause", QLOG_NAME(key->partition)),
			 names_group ? errdetail("Consumer group \"%.*s\" has no committed message there that is ready, retrying or leased.", QLOG_NAME(*group)) :
			 errdetail("It has no committed message that is ready, retrying or leased."),
			 errhint("Let the next job pause its partition, with Snooze('infinity') or with queue_release() and the delay 'infinity'.%s",
					 key->ngroups > 1 ? " To pause another group alone, pass consumer_group." : "")));
}

/*
 * Stage the pause of a partition for one consumer group or for all. A postponed message is never chosen
 * to hold it, because the resume would make it run before its time.
 */
Datum
queue_pause_partition(PG_FUNCTION_ARGS)
{
	Key		   *key;

	qlog_enter("queue_pause()");
	key = key_of_call(fcinfo, "queue_pause");
	if (key->partition.len == 0 && !qc_options_ordered(&key->listed.queue.options, false))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("cannot pause the messages without a partition, because they do not wait for each other"),
				 errhint("Name a partition, or pause the whole queue with the side 'pop'.")));
	if (key->ngroups == 0)
		key_refuse_without_message(key, NULL);
	for (QlogName *group = key->groups; group < key->groups + key->ngroups; group++)
	{
		if (!key_pause_first(key, group, PAUSED) && !key_pause_first(key, group, WAITING) && !key_pause_running(key, group))
			key_refuse_without_message(key, group);
	}
	PG_RETURN_VOID();
}

/* Stage the end of a partition's pause, and of the waits of its retries, since a refused job holds its key too. */
Datum
queue_resume_partition(PG_FUNCTION_ARGS)
{
	uint32		states = PAUSED | QLOG_STATE_BIT(QLOG_STATE_RETRYING);
	int64		now = qlog_now();
	Key		   *key;

	qlog_enter("queue_resume()");
	key = key_of_call(fcinfo, "queue_resume");
	for (QlogName *group = key->groups; group < key->groups + key->ngroups; group++)
	{
		QlogBacklog *scan = key_scan(key, group, states);

		for (const QlogBacklogRow *row; (row = qlog_backlog_next(scan)) != NULL;)
		{
			CHECK_FOR_INTERRUPTS();
			if (row->visible_at > now)
				(void) key_reschedule(&key->listed, &row->ref, states, now);
		}
	}
	PG_RETURN_VOID();
}

/* Stage the end of the waits of a queue's refused messages, in all groups. Returns their number. */
static int64
key_hurry_refused(const QlogListed *listed)
{
	uint32		states = QLOG_STATE_BIT(QLOG_STATE_RETRYING);
	QlogBacklogFilter filter = {.horizon = qlog_stage_horizon(InvalidCommandId), .states = states, .high = PG_INT64_MAX - 1};
	QlogBacklog *scan = qlog_backlog_begin(listed, &filter);
	int64		now = qlog_now();
	int64		n = 0;

	for (const QlogBacklogRow *row; (row = qlog_backlog_next(scan)) != NULL;)
	{
		CHECK_FOR_INTERRUPTS();
		if (row->failure.cause == QC_DEAD_REFUSED && row->visible_at > now && key_reschedule(listed, &row->ref, states, now))
			n++;
	}
	return n;
}

/* The definition is staged as it is, so that the transaction counts as one that changes the queue. */
Datum
queue_end_back_off(PG_FUNCTION_ARGS)
{
	QlogListed *listed = palloc0(sizeof(QlogListed));
	QlogName	name;
	QlogQueue	queue;
	int64		n = 0;

	qlog_enter("queue_end_back_off()");
	qlog_jobs_run_note_write();
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	name = qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE));
	qlog_alter_begin(name, false, ShareUpdateExclusiveLock, &queue);
	qlog_refuse_while_restored(name);
	qlog_lock_for_change(&queue, name);
	if (!queue.own && qlog_list_get(queue.id, listed))
		n = key_hurry_refused(listed);
	qlog_alter_stage(&queue, name);
	qlog_back_off_end_stage(queue.id, NULL);
	PG_RETURN_INT64(n);
}
