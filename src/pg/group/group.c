/*
 * group.c
 *		Consumer groups by name.
 */
#include "pg/group/group.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "storage/lock.h"
#include "utils/builtins.h"

#include "pg/base/report.h"
#include "pg/base/settings.h"
#include "pg/catalog/acl.h"
#include "pg/catalog/moved.h"
#include "pg/catalog/namelock.h"
#include "pg/log/commit.h"
#include "pg/log/flush.h"
#include "pg/read/position.h"
#include "pg/files/sleepers.h"

#include "core/delivery/shortage.h"
#include "core/delivery/standing.h"
#include "core/state/band.h"
#include "core/state/wait.h"

/* Get the id of a group from the state, or return false. Takes the state lock, shared. */
static bool
group_read_id(uint64 queue_id, QlogName name, uint64 *id)
{
	QcQueue    *queue;
	QcGroup    *group = NULL;

	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, queue_id);
	if (queue != NULL)
		group = qc_group_by_name(qlog_state, queue, name.text, name.len);
	if (group != NULL)
		*id = group->id;
	qlog_unlock_state();
	return group != NULL;
}

QlogGroupFound
qlog_group_find(const QlogQueue *queue, QlogName name, uint64 *id)
{
	const QlogGroupChange *change = qlog_stage_find_group(queue->id, name);

	if (change != NULL)
	{
		*id = change->group;
		return change->kind == QLOG_GROUP_DROPPED ? QLOG_GROUP_MISSING :
			change->own ? QLOG_GROUP_OWN : QLOG_GROUP_THERE;
	}
	if (queue->own)
	{
		*id = QC_DEFAULT_GROUP;
		return name.len == 0 ? QLOG_GROUP_OWN : QLOG_GROUP_MISSING;
	}
	return group_read_id(queue->id, name, id) ? QLOG_GROUP_THERE : QLOG_GROUP_MISSING;
}

void
qlog_group_missing(QlogName queue, QlogName name)
{
	ereport(ERROR,
			(errcode(ERRCODE_UNDEFINED_OBJECT),
			 name.len == 0 ? errmsg("the default consumer group does not exist") :
			 errmsg("consumer group \"%.*s\" does not exist", QLOG_NAME(name)),
			 errhint("Name a group that qlog_stat_consumer_groups lists. Or create this one with queue_subscribe(%s, %s, 'oldest'), "
					 "which gives it all stored messages; with 'new', it gets only later ones.",
					 quote_literal_cstr(pnstrdup(queue.text, queue.len)), quote_literal_cstr(pnstrdup(name.text, name.len)))));
}

/*
 * A group retains messages until it has finished them. So the right to pop does not include
 * creating a group, unless the queue's owner allows it. The right to manage does.
 */
bool
qlog_group_may_make(const QlogQueue *queue)
{
	return queue->options.value[QC_OPT_AUTO_SUBSCRIBE] != 0 ||
		(qlog_auto_create && (qlog_acl_owns(queue) || qlog_acl_has(queue, GetUserId(), QLOG_MANAGE, ACLMASK_ANY)));
}

bool
qlog_group_may_pop(const QlogQueue *queue, QlogName queue_name, QlogName name)
{
	const QlogGroupChange *change = qlog_stage_find_group(queue->id, name);

	if (change != NULL && change->kind == QLOG_GROUP_DROPPED)
		qlog_group_missing(queue_name, name);
	if (change == NULL && queue->own && name.len > 0)
		qlog_group_make(queue, queue_name, name);
	return !queue->own && (change == NULL || !change->own);
}

uint64
qlog_group_take_id(const QlogQueue *queue)
{
	QcQueue    *found;
	uint64		id = qlog_stage_next_group(queue->id);

	if (queue->own)
		return id;
	qlog_lock_state();
	found = qc_queue_by_id(qlog_state, queue->id);
	id = found == NULL ? id : found->next_group++;
	qlog_unlock_state();
	return id;
}

/* Raise 54000 if the queue, as this transaction sees it, has no room for another group. */
static void
group_check_room(const QlogQueue *queue, QlogName queue_name)
{
	QcQueue    *found;
	int64		n = qlog_stage_count_groups(queue->id);

	qlog_lock_state_shared();
	found = qc_queue_by_id(qlog_state, queue->id);
	if (found != NULL)
		n += found->ngroups;
	qlog_unlock_state();
	if (queue->own)
		n++;					/* its default group */
	if (n >= QC_GROUPS_MAX)
		ereport(ERROR,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("queue \"%.*s\" has too many consumer groups", QLOG_NAME(queue_name)),
				 errdetail("A queue can have %d consumer groups, including the default group.", QC_GROUPS_MAX),
				 errhint("Drop one with queue_unsubscribe().")));
}

/* Return the effect that creates a group, with a new id. Raises 54000. */
static QcGroupCreate
group_create_effect(const QlogQueue *queue, QlogName queue_name, QlogName name, uint8 start, int64 start_at)
{
	QcGroupCreate create = {.queue = queue->id, .start = start, .start_at = start_at};

	group_check_room(queue, queue_name);
	create.group = qlog_group_take_id(queue);
	create.name.bytes = (const uint8_t *) name.text;
	create.name.len = name.len;
	return create;
}

void
qlog_group_stage(const QlogQueue *queue, QlogName queue_name, QlogName name, uint8 start, int64 start_at)
{
	QcGroupCreate create = group_create_effect(queue, queue_name, name, start, start_at);

	(void) GetCurrentTransactionId();
	qlog_stage_effect(queue->id, QC_EFFECT_GROUP_CREATE, &create);
	qlog_stage_group(QLOG_GROUP_CREATED, queue->id, create.group, true, name);
}

/* Unless the queue invites new groups, the name may be a slip, which would keep every message. */
static void
group_warn_of_creation(const QlogQueue *queue, QlogName queue_name, QlogName name)
{
	if (queue->options.value[QC_OPT_AUTO_SUBSCRIBE] == 0)
		ereport(WARNING,
				(name.len == 0 ? errmsg("created the default consumer group of queue \"%.*s\"", QLOG_NAME(queue_name)) :
				 errmsg("created consumer group \"%.*s\" of queue \"%.*s\"", QLOG_NAME(name), QLOG_NAME(queue_name)),
				 errdetail("The queue keeps each message until this group has finished it."),
				 errhint("If the name was a mistake, drop the group with queue_unsubscribe() and force => true.")));
}

/* Create a group at the oldest message. That commits at once, or else together with a queue that this transaction has created. */
static void
group_make(const QlogQueue *queue, QlogName queue_name, QlogName name)
{
	uint64		id;

	/* Nobody else sees a queue that this transaction has created, so it needs no lock. */
	if (queue->own)
	{
		qlog_group_stage(queue, queue_name, name, QC_START_OLDEST, 0);
		group_warn_of_creation(queue, queue_name, name);
		return;
	}
	qlog_queue_lock(queue, queue_name);
	qlog_group_lock(queue->id, name);
	if (!group_read_id(queue->id, name, &id))
	{
		QcGroupCreate create = group_create_effect(queue, queue_name, name, QC_START_OLDEST, 0);

		qlog_submit_catalog(QC_EFFECT_GROUP_CREATE, &create, false);
		qlog_moved_note_stale(queue->id);
		group_warn_of_creation(queue, queue_name, name);
	}
	qlog_group_unlock(queue->id, name);
	qlog_queue_unlock(queue);
}

void
qlog_group_make(const QlogQueue *queue, QlogName queue_name, QlogName name)
{
	if (queue->options.value[QC_OPT_AUTO_SUBSCRIBE] == 0)
		qlog_group_missing(queue_name, name);
	group_make(queue, queue_name, name);
}

void
qlog_group_ensure(const QlogQueue *queue, QlogName queue_name, QlogName name)
{
	uint64		id;

	if (qlog_group_find(queue, name, &id) != QLOG_GROUP_MISSING)
		return;

	/*
	 * A missing group with a staged change is one that this transaction has dropped. Only in a new
	 * queue can its successor be staged too.
	 */
	if ((qlog_stage_find_group(queue->id, name) != NULL && !queue->own) || !qlog_group_may_make(queue))
		qlog_group_missing(queue_name, name);
	group_make(queue, queue_name, name);
}

/* The positions of a partition among which a group's start must be found by time. */
typedef struct StartSearch
{
	uint64		id;
	uint64		low;
	uint64		high;
} StartSearch;

/* The searches that are collected under the state lock and made after its release. */
typedef struct StartSearches
{
	uint64		group;
	int64		time;
	uint32		n;
	StartSearch ranges[QC_POP_UNSCANNED_MAX];
} StartSearches;

static void
group_note_search(StartSearches *searches, uint64 id)
{
	const QcPartition *partition = qc_partition_by_id(qlog_state, id);

	Assert(searches->n < QC_POP_UNSCANNED_MAX);
	searches->ranges[searches->n++] = (StartSearch)
	{
		id, partition->start, partition->next
	};
}

/*
 * Make the group's cursor in one partition, or in its next unvisited ones if partition is NULL. If
 * only the times of the messages can show where the group starts, a search is noted instead.
 * Returns false if the state memory is full. The caller holds the state lock exclusively.
 */
static bool
group_make_cursors(QcGroup *group, QcPartition *partition, QcUrgency urgency, StartSearches *searches)
{
	uint32		credited = partition == NULL ? QC_POP_UNSCANNED_MAX : 1;
	uint32		used;

	qc_assert_exclusive(qlog_state);

	/* A scan was judged by its share before it roused its sleepers. */
	if (partition == NULL ? !qc_mem_credit(&qlog_state->mem, QC_CLASS_CURSOR, credited, urgency) :
		!qc_shortage_credit_cursors(qlog_state, group, credited, urgency))
		return false;
	searches->group = group->id;
	searches->time = group->start_at;
	if (partition == NULL)
	{
		uint64		ids[QC_POP_UNSCANNED_MAX];
		uint32		n;

		used = qc_group_scan(qlog_state, group, ids, &n);
		for (uint32 i = 0; i < n; i++)
			group_note_search(searches, ids[i]);
	}
	else if (qc_group_cursor(qlog_state, group, partition, true, &used) == NULL)
		group_note_search(searches, partition->id);
	qc_mem_uncredit(&qlog_state->mem, QC_CLASS_CURSOR, credited - used);
	return true;
}

/*
 * Log where the group starts in these partitions, and flush. The entry travels in the WAL, because
 * an answer may reach a standby or survive a power failure in the WAL alone, and cannot be applied
 * to a group without a start. No lock may be held.
 */
static void
group_log_starts(const QcSeek *seek, const QcSeekItem *items, uint32 n)
{
	size_t		size = qc_effect_size(QC_EFFECT_SEEK, seek, n);
	QcSmallPlan small;
	QcWriter	w;
	QcError		err;

	qc_plan_small(&small, palloc(QC_SMALL_BUFFER(size)), size);
	small.plan.flags = QC_ENTRY_CARRIED;
	qc_plan_small_uses(&small, &items[0].partition, n, sizeof(items[0]));
	w = qc_plan_small_writer(&small);
	qc_effect_put(&w, QC_EFFECT_SEEK, seek, n);
	for (uint32 i = 0; i < n; i++)
		qc_effect_put_item(&w, QC_EFFECT_SEEK, &items[i]);
	qc_plan_small_done(&small, &w, 1);
	small.plan.needs.nsought = n;
	small.plan.pid = (uint32) MyProcPid;
	qc_error_clear(&err);
	if (IsTransactionState())
		qlog_commit_in_wal(&small.plan);
	else if (qlog_commit_try_in_wal(&small.plan, NULL, NULL, &err) != QC_OK)
		qlog_report(ERROR, &err, "could not log queue work");
	qlog_flush(small.plan.seq);
}

/* Make the noted searches in the log files, and log their results. No lock may be held. */
static void
group_search_starts(uint64 queue, const StartSearches *searches)
{
	QcSeek		seek = {.mode = QC_SEEK_FOUND, .queue = queue, .group = searches->group};
	QcSeekItem	items[QC_POP_UNSCANNED_MAX];

	Assert(!LWLockHeldByMe(&qlog_shared->state_lock));
	for (uint32 i = 0; i < searches->n; i++)
	{
		const StartSearch *range = &searches->ranges[i];

		CHECK_FOR_INTERRUPTS();
		items[i].partition = range->id;
		items[i].position = qlog_position_at(range->id, range->low, range->high, searches->time);
	}
	group_log_starts(&seek, items, searches->n);
}

/*
 * Before a group scans: make room for its cursors, and rouse its next sleepers. In the other order,
 * making room could evict these again. Returns false if the state memory is full. The caller holds the
 * state lock exclusively, which may be released meanwhile.
 */
static bool
group_prepare_scan(QcGroup *group, QcUrgency urgency)
{
	QcRoom		room = {.urgency = urgency, .waits = true};
	const QcQueue *queue;
	uint64		queue_id;
	uint64		group_id;
	QcError		err;
	QcStatus	status;

	if (group == NULL || !qc_group_scanning(group))
		return true;
	queue_id = QC_AT(qlog_state, QcQueue, group->queue)->id;
	group_id = group->id;
	while (!qc_shortage_credit_cursors(qlog_state, group, QC_POP_UNSCANNED_MAX, urgency))
	{
		if (!qc_evict_for_room(qlog_state, &room))
			return false;
		queue = qc_queue_by_id(qlog_state, queue_id);
		if ((group = queue == NULL ? NULL : qc_group_by_id(qlog_state, queue, group_id)) == NULL)
			return true;
	}
	status = qc_rouse_for_scan(qlog_state, group, &room, &err);
	qc_mem_uncredit(&qlog_state->mem, QC_CLASS_CURSOR, QC_POP_UNSCANNED_MAX);
	if (status != QC_FULL)
		qlog_rouse_check(status, &err);
	return status == QC_OK;
}

QcGroup *
qlog_group_in_state(uint64 queue, QlogName name)
{
	QcQueue    *found = qc_queue_by_id(qlog_state, queue);

	return found == NULL || found->state == QC_QUEUE_DEAD ? NULL : qc_group_by_name(qlog_state, found, name.text, name.len);
}

static QcGroup *
group_of_live_queue(uint64 queue, uint64 id)
{
	QcQueue    *found = qc_queue_by_id(qlog_state, queue);

	return found == NULL || found->state != QC_QUEUE_LIVE ? NULL : qc_group_by_id(qlog_state, found, id);
}

/*
 * Resolve the names and call group_make_cursors(), unless an object is gone or no cursor is
 * lacking. A lack of state memory is noted in the group. The caller holds the state lock exclusively.
 */
static void
group_make_cursors_by_name(const QlogQueue *queue, QlogName name, const QlogName *partition_name,
						   StartSearches *searches)
{
	/* Preparing a scan could evict the named partition, which the pop has just roused. */
	bool		room = partition_name != NULL || group_prepare_scan(qlog_group_in_state(queue->id, name), QC_URGENCY_DELIVERS);
	QcGroup    *group = qlog_group_in_state(queue->id, name);
	QcPartition *partition = NULL;

	qc_assert_exclusive(qlog_state);
	if (group == NULL || !qc_group_scanning(group))
		return;
	if (partition_name != NULL)
	{
		/* If it has gone to sleep, the pop rouses it and comes back. */
		partition = qc_partition_by_name(qlog_state, QC_AT(qlog_state, QcQueue, group->queue), partition_name->text,
										 partition_name->len);
		while (partition != NULL && !qc_group_lacks(qlog_state, partition, group))
			partition = qc_band_next(qlog_state, partition);
		if (partition == NULL)
			return;
	}
	if (!room || !group_make_cursors(group, partition, QC_URGENCY_DELIVERS, searches))
		qc_shortage_note(qlog_state, group, QC_LACKS_CURSOR);
}

void
qlog_group_look(const QlogQueue *queue, QlogName name, const QlogName *partition)
{
	StartSearches *searches = palloc(sizeof(StartSearches));

	searches->n = 0;
	qlog_lock_state();
	group_make_cursors_by_name(queue, name, partition, searches);
	qlog_unlock_state();
	if (searches->n > 0)
		group_search_starts(queue->id, searches);
	pfree(searches);
}

bool
qlog_group_look_ahead(uint64 queue_id, uint64 group_id)
{
	StartSearches *searches = palloc(sizeof(StartSearches));
	QcGroup    *group;
	bool		room;

	searches->n = 0;
	qlog_lock_state();
	room = group_prepare_scan(group_of_live_queue(queue_id, group_id), QC_URGENCY_ADDS);
	group = group_of_live_queue(queue_id, group_id);
	if (room && group != NULL && qc_group_scanning(group))
		room = group_make_cursors(group, NULL, QC_URGENCY_ADDS, searches);
	qlog_unlock_state();
	if (searches->n > 0)
		group_search_starts(queue_id, searches);
	return room;
}
