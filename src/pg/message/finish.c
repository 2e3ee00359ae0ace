/*
 * finish.c
 *		Finding the messages that a call deletes or reschedules, and staging its requests (finish.h).
 */
#include "pg/message/finish.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "storage/latch.h"
#include "utils/memutils.h"
#include "utils/syscache.h"
#include "utils/wait_event.h"

#include "pg/base/times.h"
#include "pg/base/uuid.h"
#include "pg/catalog/lookup.h"
#include "pg/catalog/namelock.h"
#include "pg/catalog/partition.h"
#include "pg/files/sleepers.h"
#include "pg/message/dead_walk.h"
#include "pg/message/group.h"
#include "pg/message/lease_ids.h"
#include "pg/message/message.h"
#include "pg/message/places.h"
#include "pg/message/search.h"
#include "pg/shared/shmem.h"
#include "pg/trace/capture.h"

#include "core/delivery/finish.h"
#include "core/format/number.h"
#include "core/state/share.h"

#define NO_SUCH_GROUP PG_UINT64_MAX
#define AWAIT_MS_MAX 50			/* between two looks at a message that is not visible yet */

/* How a message stands, as of one hold of the state lock. */
typedef struct Standing
{
	uint8		side;			/* QC_SIDE_* of its partition */
	uint64		dead_group;		/* QC_SIDE_DEAD: whose letter it is */
	uint16		dead_name_len;
	char		dead_name[QLOG_NAME_MAX];
	bool		shared;			/* QC_SIDE_DEAD: the queue has other groups too */
	bool		unfinished;
	bool		unsettled;
	uint32		n;
	uint64		groups[QC_GROUPS_MAX];	/* that have not finished it */
	uint64		leases[QC_GROUPS_MAX];	/* under which they hold it, or 0 */
} Standing;

void
qlog_finish_check_privilege(const QlogQueue *queue, QlogName name)
{
	if (!qlog_acl_has(queue, GetUserId(), QLOG_MANAGE, ACLMASK_ANY) && !qlog_acl_owns(queue))
		qlog_acl_check(queue, QLOG_POP, name);
}

/*
 * Any role that may push learns the id by repeating the dedup id, so then it must be the pusher.
 * Messages of version 1.0 and imported ones name no pusher; they are protected for as long as their
 * dedup id gives their id away.
 */
void
qlog_finish_check_pusher(const QlogQueue *queue, const QcMessage *message, const char *verb)
{
	Oid			pusher;

	if ((message->dedup_len == 0 && !qc_id_is_numbered(message->id)) || qlog_acl_owns(queue) ||
		qlog_acl_has(queue, GetUserId(), QLOG_POP | QLOG_MANAGE, ACLMASK_ANY))
		return;
	if (qc_id_is_numbered(message->id))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("permission denied to %s this message", verb),
				 errdetail("The id of a numbered message can be guessed."),
				 errhint("Use a role that has the privilege pop or manage.")));
	pusher = qlog_uuid_pusher(message->id, message->dedup_id, message->dedup_len);
	if (SearchSysCacheExists1(AUTHOID, ObjectIdGetDatum(pusher)) ? has_privs_of_role(GetUserId(), pusher) :
		qc_id_time(message->id) < qlog_now() - qc_options_dedup_window(&queue->options))
		return;
	ereport(ERROR,
			(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
			 errmsg("permission denied to %s this message", verb),
			 errdetail("The message has a dedup id, and is not known to come from this role."),
			 errhint("%c%s it as the role that pushed it, or as one that also has the privilege pop or manage.",
					 pg_toupper((unsigned char) verb[0]), verb + 1)));
}

int64
qlog_finish_due(TimestampTz at, const char *argument)
{
	if (TIMESTAMP_IS_NOEND(at))
		qlog_arg_invalid(argument, "It must be finite.");
	return TIMESTAMP_IS_NOBEGIN(at) ? 1 : Max(qlog_unix_us(at), 1);
}

/* Note the group of a dead side queue. Returns false if it was dropped. The caller holds the state lock. */
static bool
finish_note_dead_group(const QcPartition *side, Standing *standing)
{
	const QcQueue *queue = QC_AT(qlog_state, QcQueue, side->queue);
	const QcGroup *group = QC_AT(qlog_state, QcGroup, queue->groups);

	while (group != NULL && (group->state != QC_GROUP_LIVE || group->dead_partition != side->id))
		group = QC_AT(qlog_state, QcGroup, group->next);
	if (group == NULL)
		return false;
	standing->dead_group = group->id;
	standing->dead_name_len = group->name_len;
	memcpy(standing->dead_name, qc_name_at(qlog_state, group->name), group->name_len);
	standing->shared = queue->ngroups > 1;
	return true;
}

/* Look at a message. A shared log also holds messages of other queues. Takes the state lock. */
static void
finish_look(const QlogQueue *queue, const QlogLocation *loc, Standing *standing)
{
	QcPartition *partition;
	QcHolders	found;

	found.n = 0;
	standing->side = QC_SIDE_NONE;
	standing->unfinished = standing->unsettled = false;
	standing->n = 0;
	qlog_lock_state();
	partition = qlog_rouse_id(loc->partition);
	if (partition != NULL && QC_AT(qlog_state, QcQueue, partition->queue)->id == queue->id)
	{
		standing->side = partition->side;
		if (partition->side == QC_SIDE_DEAD)
			standing->unfinished = finish_note_dead_group(partition, standing);
		else
		{
			qc_finish_holders(qlog_state, partition, loc->position, &found);
			standing->unfinished = found.unfinished;
			standing->unsettled = found.unsettled;
			standing->n = found.n;
		}
	}
	for (uint32 i = 0; i < found.n; i++)
	{
		const QcFlight *flight = found.holders[i].flight;

		standing->groups[i] = found.holders[i].group->id;
		standing->leases[i] = flight == NULL || flight->lease == 0 ? 0 : QC_AT(qlog_state, QcLease, flight->lease)->id;
	}
	qlog_unlock_state();
}

/*
 * Look at a message once its commit, and all earlier ones in its partition, are over. These have
 * logged their entries, so they wait for no other transaction.
 */
static void
finish_look_settled(const QlogQueue *queue, const QlogLocation *loc, Standing *standing)
{
	for (long ms = 1;; ms = Min(ms + 1, AWAIT_MS_MAX))
	{
		finish_look(queue, loc, standing);
		if (!standing->unsettled)
			return;

		/* This raises if our own transaction has logged entries, which would wait for itself. */
		(void) qlog_stage_enter();
		(void) WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, ms, PG_WAIT_EXTENSION);
		ResetLatch(MyLatch);
		CHECK_FOR_INTERRUPTS();
	}
}

/* An own push waits for all groups that the queue will have at COMMIT. Takes the state lock in shared mode. */
static void
finish_look_own(const QlogQueue *queue, Standing *standing)
{
	const QcQueue *found;

	*standing = (Standing)
	{
		.unfinished = true, .n = queue->own ? 1 : 0,.groups =
		{
		QC_DEFAULT_GROUP
		}
	};
	qlog_lock_state_shared();
	found = qc_queue_by_id(qlog_state, queue->id);
	for (const QcGroup *group = found == NULL ? NULL : QC_AT(qlog_state, QcGroup, found->groups); group != NULL;
		 group = QC_AT(qlog_state, QcGroup, group->next))
	{
		if (group->state == QC_GROUP_LIVE && standing->n < QC_GROUPS_MAX)
			standing->groups[standing->n++] = group->id;
	}
	qlog_unlock_state();
	for (const QlogGroupChange *change = qlog_stage.groups; change < qlog_stage.groups + qlog_stage.ngroups; change++)
	{
		if (change->queue != queue->id)
			continue;
		if (change->kind == QLOG_GROUP_CREATED && standing->n < QC_GROUPS_MAX)
			standing->groups[standing->n++] = change->group;
		for (uint32 i = 0; change->kind == QLOG_GROUP_DROPPED && i < standing->n; i++)
		{
			if (standing->groups[i] == change->group)
				standing->groups[i] = standing->groups[--standing->n];
		}
	}
}

/*
 * Stage a request unless the transaction has already acknowledged or deleted the message in all groups
 * concerned. A reschedule must not revive it for the groups where it has. A request overrides a reject.
 */
static bool
finish_request(QlogFinish request, const Standing *standing)
{
	const QlogFinish *before = qlog_stage_find_finish(request.queue, request.id, request.partition, request.position,
													  QLOG_ALL_GROUPS);
	uint64		open[QC_GROUPS_MAX];
	uint32		nopen = 0;
	bool		revives = false;

	if (!standing->unfinished)
		return false;

	/* A request for one group's delayed copy says nothing about the copies of other groups. */
	if (before != NULL && before->whole && before->due == QLOG_DELETE &&
		(before->partition == request.partition || before->group == QLOG_ALL_GROUPS))
		return false;
	request.whole = true;
	request.holders = (uint8) standing->n;
	for (uint32 i = 0; i < standing->n; i++)
	{
		uint64		group = standing->groups[i];
		int64		due = -1;

		if (before != NULL)
			(void) qlog_stage_finished(request.queue, request.id, request.partition, request.position, group,
									   qlog_stage_finishes(), &due);
		if (due == QLOG_DELETE ||
			(standing->leases[i] != 0 && qlog_stage_is_done(standing->leases[i], request.partition, request.position) &&
			 qlog_stage_find_reject(standing->leases[i], request.partition, request.position) == NULL))
			revives |= request.due != QLOG_DELETE;
		else if (request.group == QLOG_ALL_GROUPS || request.group == group)
			open[nopen++] = group;
		else if (due != request.due)
			request.whole = false;
	}
	if (nopen == 0 && standing->n > 0)
		return false;
	if (!revives)
		qlog_stage_finish(&request);
	request.whole = false;
	for (uint32 i = 0; revives && i < nopen; i++)
	{
		request.group = (uint32) open[i];
		qlog_stage_finish(&request);
	}
	return true;
}

/* Stage the purge of a dead letter, or its redrive at a time, for its own group. Returns false if it is gone. */
static bool
finish_letter(const QlogQueue *queue, QlogName name, const QlogLocation *loc, const Standing *standing, int64 due, bool trusted)
{
	QlogDeadLetter letter;
	QlogTarget	target = {.due = due};
	QcMessage	message;
	int64		created_at;

	if (!qlog_dead_find(loc->partition, loc->position, &letter))
		return false;
	if (!trusted)
		qlog_acl_check(queue, QLOG_MANAGE, name);
	qlog_lock_side(loc->partition);
	if (!qlog_dead_find(loc->partition, loc->position, &letter))
		return false;

	/* With a commit record of its own, a restore to an earlier time keeps the letter. */
	(void) GetCurrentTransactionId();
	if (due == QLOG_DELETE)
	{
		qlog_stage_purge_letter(loc->partition, loc->position);
		return true;
	}
	if (!qlog_dead_read_payload(&letter, &message, &created_at))
		return false;
	(void) qlog_stage_enter();
	qlog_stage.redrive_memory += QLOG_TAKEN_BYTES + QC_SHARE_PARTITION;
	qlog_partition_for_move(queue, name, qlog_dead_partition_name(&letter, &message), &target);
	if (due > qlog_now())
		target.side = qlog_delay_side(queue, name);
	else
		qlog_push_notify(queue, name);
	message.flags &= (uint8) ~(QC_FRAME_DEAD | QC_FRAME_ROUTE | QC_FRAME_IMPORTED);
	if (standing->shared)
	{
		message.flags |= QC_FRAME_ROUTE;
		message.group = (const uint8 *) standing->dead_name;
		message.group_len = standing->dead_name_len;
	}
	qlog_stage_redriven(&target, &message);
	qlog_stage_redrive(loc->partition, &(QcRedriveItem) {.first = loc->position, .count = 1}, 1);
	return true;
}

/* Return the id of the only group that gets a message, QLOG_ALL_GROUPS, or NO_SUCH_GROUP. */
static uint64
finish_addressee(const QlogQueue *queue, const QcMessage *message)
{
	uint64		id;

	if (!qc_message_has_group(message))
		return QLOG_ALL_GROUPS;
	return qlog_group_find(queue, (QlogName) {(const char *) message->group, message->group_len}, &id) == QLOG_GROUP_MISSING ?
		NO_SUCH_GROUP : id;
}

/* The other groups only pass over a message that is for one group, so they do not count. */
static void
finish_keep_addressee(Standing *standing, uint64 only)
{
	uint32		n = 0;

	for (uint32 i = 0; i < standing->n; i++)
	{
		standing->leases[n] = standing->leases[i];
		standing->groups[n] = standing->groups[i];
		n += standing->groups[i] == only;
	}
	standing->n = n;
	standing->unfinished = n > 0;
}

/* One copy of a message. */
typedef struct Met
{
	QlogLocation loc;			/* partition 0 = a push of this transaction */
	uint64		only;			/* see finish_addressee */
	bool		dedup;			/* it has a dedup id, with this hash: */
	uint8		hash[QC_HASH_SIZE];
} Met;

static void
finish_describe(const QlogQueue *queue, const QcMessage *message, Met *met)
{
	met->only = finish_addressee(queue, message);
	met->dedup = message->dedup_len > 0;
	if (met->dedup)
		qc_frame_hash(message, met->hash);
}

/* The copies of one message that a search has met. */
typedef struct Copies
{
	const QlogQueue *queue;
	const char *verb;			/* for qlog_finish_check_pusher; NULL if that is not needed */
	List	   *met;
} Copies;

/* QlogSearchVisit: note a copy unless it is known, and go on. */
static bool
finish_note_copy(void *context, const QlogLocation *loc, const QcMessage *message)
{
	Copies	   *copies = context;
	Met		   *met;
	ListCell   *cell;

	foreach(cell, copies->met)
	{
		met = lfirst(cell);
		if (met->loc.partition == loc->partition && met->loc.position == loc->position)
			return false;
	}
	if (copies->verb != NULL)
		qlog_finish_check_pusher(copies->queue, message, copies->verb);
	met = palloc0(sizeof(Met));
	met->loc = *loc;
	finish_describe(copies->queue, message, met);
	copies->met = lappend(copies->met, met);
	return false;
}

/* Will any group still wait for another copy of the message at `loc`, once this transaction has committed? */
static bool
finish_leaves_copy(const QlogQueue *queue, const QlogLocation *loc, const uint8 *id)
{
	Copies		copies = {queue, NULL, NIL};
	bool		left = false;
	ListCell   *cell;

	(void) qlog_search(queue->log, id, finish_note_copy, &copies);
	foreach(cell, copies.met)
	{
		const Met  *met = lfirst(cell);
		Standing	standing;

		if (met->loc.partition == loc->partition && met->loc.position == loc->position)
			continue;
		finish_look(queue, &met->loc, &standing);
		if (met->only != QLOG_ALL_GROUPS)
			finish_keep_addressee(&standing, met->only);
		left |= standing.unsettled;
		for (uint32 i = 0; i < standing.n; i++)
		{
			int64		due;

			left |= !qlog_stage_finished(queue->id, id, met->loc.partition, met->loc.position, standing.groups[i],
										 qlog_stage_finishes(), &due) || due != QLOG_DELETE;
		}
	}
	list_free_deep(copies.met);
	return left;
}

/* Stage a request for one copy that stands so, and return how many groups have it, or 0 if none is staged. The queue is locked. */
static uint32
finish_as_seen(const QlogQueue *queue, QlogName name, const Met *met, const uint8 *id, uint64 group, int64 due, bool trusted,
			   Standing *standing)
{
	uint64		only = met->only;
	QlogFinish	request = {.queue = queue->id, .due = due, .group = (uint32) group,
		.traced = qlog_trace_samples(qlog_trace_every(queue), id)};

	memcpy(request.id, id, QC_ID_SIZE);
	memcpy(request.hash, met->hash, QC_HASH_SIZE);

	/* Deleting one group's copy leaves the dedup id to the others, if they still have the message. */
	request.dedup = met->dedup && (only == QLOG_ALL_GROUPS || group == QLOG_ALL_GROUPS ||
								   (due == QLOG_DELETE && !finish_leaves_copy(queue, &met->loc, id)));
	if (met->loc.partition != 0)
	{
		if (standing->side == QC_SIDE_DEAD)
			return standing->unfinished && (group == QLOG_ALL_GROUPS || group == standing->dead_group) &&
				finish_letter(queue, name, &met->loc, standing, due, trusted);
		request.partition = met->loc.partition;
		request.position = met->loc.position;
		request.delayed = standing->side == QC_SIDE_DELAY;
		request.in_place = queue->options.value[QC_OPT_NUMBERED] != 0 && group != QLOG_ALL_GROUPS && !met->dedup;
	}
	if (only != QLOG_ALL_GROUPS)
	{
		finish_keep_addressee(standing, only);
		request.group = (uint32) (group == QLOG_ALL_GROUPS ? only : group);
	}
	if (!finish_request(request, standing))
		return 0;
	if (due != QLOG_DELETE && due <= qlog_now())
		qlog_push_notify(queue, name);
	return Max(standing->n, 1);
}

/* The same with a look of its own. */
static uint32
finish_at(const QlogQueue *queue, QlogName name, const Met *met, const uint8 *id, uint64 group, int64 due, bool trusted)
{
	Standing	standing;

	if (met->loc.partition == 0)
		finish_look_own(queue, &standing);
	else
		finish_look_settled(queue, &met->loc, &standing);
	return finish_as_seen(queue, name, met, id, group, due, trusted, &standing);
}

/* Keep the queue from being dropped or replaced until the transaction ends, as a DELETE does with its table. */
static void
finish_lock_queue(const QlogQueue *queue, QlogName name)
{
	if (!queue->own)
		qlog_queue_lock(queue, name);
}

/* Locate a committed message if its frame matters: it has a dedup id, or is delayed. Takes the state lock, shared. */
static bool
finish_locate(QlogLocation *loc, bool dedup)
{
	QcPartition *partition;
	QcRef		hint = 0;
	bool		matters;

	qlog_lock_state_shared();
	partition = qlog_rouse_id(loc->partition);
	matters = partition != NULL && (partition->side == QC_SIDE_DELAY || (dedup && partition->side == QC_SIDE_NONE));
	if (matters)
		qlog_locate(partition, loc->position, 0, &hint, loc);
	qlog_unlock_state();
	return matters;
}

bool
qlog_finish_stage(const QlogQueue *queue, QlogName queue_name, const QlogLocation *loc, const uint8 *id, bool dedup,
				  uint64 group, int64 due)
{
	Met			met = {.loc = *loc, .only = QLOG_ALL_GROUPS};

	finish_lock_queue(queue, queue_name);
	if (loc->partition != 0 && finish_locate(&met.loc, dedup))
	{
		QcMessage	message;
		int64		created_at;

		if (!qlog_fetch_if_there(&met.loc, &message, &created_at))
			return false;
		finish_describe(queue, &message, &met);
	}
	return finish_at(queue, queue_name, &met, id, group, due, false) > 0;
}

/* Most places are in ordinary partitions. There one look is enough, and the frame does not matter. */
void
qlog_finish_numbers(const QlogQueue *queue, QlogName queue_name, const uint64 *numbers, uint32 n, uint64 group, int64 due, bool *found)
{
	bool		locked = false;

	for (uint32 i = 0; i < n; i++)
	{
		Met			met = {.only = QLOG_ALL_GROUPS};
		QlogPlace	place;
		Standing	standing;

		CHECK_FOR_INTERRUPTS();
		if (!qlog_place_find(queue->id, numbers[i], &place))
			continue;
		if (!locked)
			finish_lock_queue(queue, queue_name);
		locked = true;
		met.loc.partition = place.partition;
		met.loc.position = place.position;
		if (place.partition != 0)
			finish_look_settled(queue, &met.loc, &standing);
		if (place.partition != 0 && standing.side == QC_SIDE_NONE)
			found[i] = finish_as_seen(queue, queue_name, &met, place.id, group, due, false, &standing) > 0;
		else
			found[i] = qlog_finish_stage(queue, queue_name, &met.loc, place.id, false, group, due);
	}
}

/* A message may move between the search and the look at it. So if a copy is gone, search for a new one. */
uint32
qlog_finish_by_id(const QlogQueue *queue, QlogName queue_name, const uint8 *id, uint64 group, int64 due, bool trusted)
{
	Copies		copies = {queue, trusted ? NULL : due == QLOG_DELETE ? "delete" : "reschedule", NIL};
	uint32		holders = 0;
	int			next = 0;
	bool		missed;

	if (queue->own)
		return 0;
	finish_lock_queue(queue, queue_name);
	do
	{
		(void) qlog_search(queue->log, id, finish_note_copy, &copies);
		for (missed = false; next < list_length(copies.met); next++)
		{
			uint32		n = finish_at(queue, queue_name, list_nth(copies.met, next), id, group, due, trusted);

			holders += n;
			missed |= n == 0;
		}
	} while (missed);
	list_free_deep(copies.met);
	return holders;
}

void
qlog_finish_own(const QlogQueue *queue, QlogName queue_name, const uint8 *ids, uint32 n, int64 due, bool *found)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "qlog own pushes", ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(context);
	bool	   *pushed = MemoryContextAllocExtended(caller, (Size) n + 1, MCXT_ALLOC_HUGE | MCXT_ALLOC_ZERO);
	uint32		left = n;
	Met			own = {.only = QLOG_ALL_GROUPS};

	/* Beside a committed copy, there can only be one that this transaction has moved. */
	bool		only_moved = memchr(found, false, n) == NULL;

	/* The newest pushes are the likeliest. */
	for (uint32 i = qlog_stage.nops; left > 0 && i-- > 0;)
	{
		QcOp		op;
		QcReader	r;
		QcMessage	message;

		CHECK_FOR_INTERRUPTS();
		if (!qlog_staged_messages(qlog_stage_op(i)) || qlog_stage_op(i)->queue != queue->id ||
			(only_moved && !qlog_stage_op(i)->op.moved))
			continue;
		op = qlog_stage_read(i);
		qc_reader_init(&r, op.frames, op.frames_len);
		while (qc_frame_get(&r, &message, NULL) == QC_OK)
		{
			int64		at = qlog_ids_find(message.id, ids, n);

			if (at >= 0 && !pushed[at])
			{
				pushed[at] = true;
				left--;
			}
		}
		MemoryContextReset(context);
	}
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(context);
	for (uint32 i = 0; i < n; i++)
	{
		if (pushed[i])
			found[i] |= finish_at(queue, queue_name, &own, ids + (size_t) i * QC_ID_SIZE, QLOG_ALL_GROUPS, due, false) > 0;
	}
	pfree(pushed);
}
