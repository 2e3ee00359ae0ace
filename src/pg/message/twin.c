/*
 * twin.c
 *		The earlier message with a push's dedup id (twin.h).
 */
#include "pg/message/twin.h"

#include "miscadmin.h"
#include "storage/latch.h"
#include "utils/acl.h"
#include "utils/wait_event.h"

#include "pg/base/report.h"
#include "pg/base/uuid.h"
#include "pg/files/sleepers.h"
#include "pg/log/flush.h"
#include "pg/message/search.h"
#include "pg/message/ttl.h"
#include "pg/shared/shmem.h"
#include "pg/xact/stage_finish.h"

#include "core/delivery/finish.h"
#include "core/state/range.h"

/* The groups that have not finished a message, as of one hold of the state lock. */
typedef struct Waiting
{
	QlogLocation loc;
	uint64		seq;			/* the newest entry */
	bool		delayed;
	bool		outlived;		/* it is finished, and only a window has kept its id */
	uint32		n;
	uint64		groups[QC_GROUPS_MAX];
	uint64		leases[QC_GROUPS_MAX];	/* under which they hold it, or 0 */
} Waiting;

/*
 * Look at a twin, and return false if it has been finished or moved since its lookup. Dead letters and
 * the messages of other queues count as finished. Takes the state lock.
 */
static bool
twin_look(uint64 queue, const QcDedupCell *twin, Waiting *waiting)
{
	QcPartition *partition;
	QcHolders	found = {0};
	QcRef		hint = 0;

	qlog_lock_state();
	partition = qlog_rouse_id(twin->partition);
	if (partition != NULL && (partition->side == QC_SIDE_DEAD || QC_AT(qlog_state, QcQueue, partition->queue)->id != queue))
		partition = NULL;
	waiting->delayed = partition != NULL && partition->side == QC_SIDE_DELAY;
	if (partition != NULL)
		qc_finish_holders(qlog_state, partition, twin->position, &found);
	waiting->outlived = partition != NULL && !waiting->delayed && !found.unfinished && !found.unsettled &&
		!qc_options_until_done(&QC_AT(qlog_state, QcQueue, partition->queue)->options) &&
		!qc_range_undone(qlog_state, partition, twin->position);
	if (found.unfinished || found.unsettled)
		qlog_locate(partition, twin->position, 0, &hint, &waiting->loc);
	for (waiting->n = 0; waiting->n < found.n; waiting->n++)
	{
		const QcFlight *flight = found.holders[waiting->n].flight;

		waiting->groups[waiting->n] = found.holders[waiting->n].group->id;
		waiting->leases[waiting->n] = flight == NULL || flight->lease == 0 ? 0 : QC_AT(qlog_state, QcLease, flight->lease)->id;
	}
	waiting->seq = qlog_state->seq;
	qlog_unlock_state();
	return found.unfinished || found.unsettled;
}

/* Return the id of the only group that gets a message, QC_NO_GROUP if all do, or PG_UINT64_MAX if it is gone. */
static uint64
twin_addressee(uint64 queue_id, const QcMessage *message)
{
	const QcQueue *queue;
	const QcGroup *group;
	uint64		id;

	if (!qc_message_has_group(message))
		return QC_NO_GROUP;
	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, queue_id);
	group = queue == NULL ? NULL : qc_group_by_name(qlog_state, queue, (const char *) message->group, message->group_len);
	id = group == NULL ? PG_UINT64_MAX : group->id;
	qlog_unlock_state();
	return id;
}

/*
 * Read what only the frame knows: *only is the addressee, and the result tells whether no pop will
 * return the message, because its time to live is over or it is lost for good.
 */
static bool
twin_has_expired(uint64 queue, const Waiting *waiting, uint64 *only)
{
	QcMessage	message;
	int64		created_at;
	QcError		err;
	QcStatus	status;

	qlog_write(waiting->seq);
	status = qlog_fetch_try(&waiting->loc, &message, &created_at, &err);
	*only = status == QC_OK ? twin_addressee(queue, &message) : QC_NO_GROUP;
	if (status == QC_OK)
		return qlog_ttl_is_over(&message);
	if (status != QC_NOTFOUND && !qlog_fetch_lost(status))
		qlog_report(ERROR, &err, "could not read a message");
	return status != QC_NOTFOUND;
}

/* Has this transaction finished the twin for a group, which holds it under `lease` unless that is 0? */
static bool
twin_is_ended_here(uint64 queue, const QcDedupCell *twin, uint64 group, uint64 lease)
{
	const QlogDone *reject = lease == 0 ? NULL : qlog_stage_find_reject(lease, twin->partition, twin->position);
	int64		due;

	if (qlog_stage_finished(queue, twin->id, twin->partition, twin->position, group, qlog_stage_finishes(), &due) && due == QLOG_DELETE)
		return true;
	if (reject != NULL)
		return !qlog_stage_overrides_reject(reject, qlog_stage_finishes());
	return lease != 0 && qlog_stage_is_done(lease, twin->partition, twin->position);
}

/* Will no group get this copy of a message any more? *only is set to its addressee. */
static bool
twin_copy_is_spent(uint64 queue, const QcDedupCell *twin, const Waiting *waiting, uint64 *only)
{
	bool		expired = twin_has_expired(queue, waiting, only);

	/* Without any group, it waits for the first. */
	bool		wanted = waiting->n == 0;

	for (uint32 i = 0; i < waiting->n; i++)
	{
		if ((*only != QC_NO_GROUP && *only != waiting->groups[i]) || twin_is_ended_here(queue, twin, waiting->groups[i], waiting->leases[i]))
			continue;
		if (waiting->leases[i] != 0)
			return false;
		wanted = true;
	}
	return !wanted || expired || (!waiting->delayed && qlog_stage_purges(queue, twin->partition));
}

/* QlogSearchVisit: add the location to the list at context, and go on. */
static bool
twin_note_copy(void *context, const QlogLocation *loc, const QcMessage *message)
{
	List	  **locs = context;

	(void) message;
	*locs = lappend(*locs, memcpy(palloc(sizeof(*loc)), loc, sizeof(*loc)));
	return false;
}

/* Does a group still wait for any committed copy of the twin's message, such as the original? */
static bool
twin_has_open_copy(uint64 queue, uint64 log, const QcDedupCell *twin)
{
	List	   *locs = NIL;
	bool		open = false;

	(void) qlog_search(log, twin->id, twin_note_copy, &locs);
	for (int i = 0; !open && i < list_length(locs); i++)
	{
		const QlogLocation *loc = list_nth(locs, i);
		QcDedupCell copy = *twin;
		Waiting		waiting;
		uint64		only;

		CHECK_FOR_INTERRUPTS();
		copy.partition = loc->partition;
		copy.position = loc->position;
		open = twin_look(queue, &copy, &waiting) && waiting.n > 0 && !twin_copy_is_spent(queue, &copy, &waiting, &only);
	}
	list_free_deep(locs);
	return open;
}

/*
 * A twin that has just been finished was a duplicate a moment ago, so it may still count as one. But
 * the state applies a window until this transaction's change of the option has committed.
 *
 * The cell of a letter that was redriven to one group hides those of the message's other copies.
 */
bool
qlog_twin_is_spent(uint64 queue, const QcDedupCell *twin)
{
	Waiting		waiting;
	uint64		only;

	if (!twin_look(queue, twin, &waiting))
		return waiting.outlived || qlog_stage_deletes(queue, twin->id);
	return twin_copy_is_spent(queue, twin, &waiting, &only) &&
		(only == QC_NO_GROUP || !twin_has_open_copy(queue, waiting.loc.location.log, twin));
}

/* The id of a message with a dedup id names its pusher. Without that, a role with only push could empty the queue. */
static void
twin_check_pusher(const QlogDedup *dedup, const QcMessage *message, const uint8 *id)
{
	if (!OidIsValid(dedup->replacer) ||
		has_privs_of_role(dedup->replacer, qlog_uuid_pusher(id, message->dedup_id, message->dedup_len)))
		return;
	ereport(ERROR,
			(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
			 errmsg("permission denied to replace the message with dedup id \"%.*s\"", (int) message->dedup_len,
					(const char *) message->dedup_id),
			 errdetail("The message is not known to come from this role."),
			 errhint("Replace it as the role that pushed it, or as one that also has the privilege pop or manage.")));
}

void
qlog_twin_replace_own(QlogDedup *dedup, const QcMessage *message)
{
	const QlogDedup *own = qlog_stage_find_dedup(dedup);
	QlogFinish	request = {.queue = dedup->queue, .due = QLOG_DELETE, .group = QLOG_ALL_GROUPS, .whole = true};

	if (own == NULL)
		return;
	memcpy(request.id, own->id, QC_ID_SIZE);
	twin_check_pusher(dedup, message, request.id);
	qlog_stage_finish(&request);
}

/* The generation before a free one has been deleted. */
bool
qlog_twin_inherit(QlogDedup *dedup)
{
	QlogDedup	key = *dedup;
	const QlogDedup *deleted;

	if (qlog_stage_find_dedup(&key) != NULL || key.generation == 0)
		return false;
	key.generation--;
	deleted = qlog_keyed_find(&qlog_stage.dedups, &key);
	if (deleted->on_duplicate != QLOG_DUPLICATE_REPLACE)
		return false;
	dedup->on_duplicate = QLOG_DUPLICATE_REPLACE;
	dedup->replacer = deleted->replacer;
	return true;
}

bool
qlog_twin_get_deleted_replacer(uint32 number, QlogDedup *dedup)
{
	QlogDedup	key;

	if (!qlog_twin_get_replacer(number, dedup))
		return false;
	key = *dedup;
	return qlog_stage_deletes(key.queue, key.id) && qlog_stage_find_dedup(&key) == NULL && key.generation == dedup->generation + 1;
}

/* If the twin moves meanwhile, its copy has a new cell. An unsettled entry waits for no other transaction. */
bool
qlog_twin_find_replaced(const QlogDedup *dedup, QlogLocation *loc, uint8 *id)
{
	for (;;)
	{
		QcDedupTwin twin;
		Waiting		waiting;

		CHECK_FOR_INTERRUPTS();
		qlog_lock_state();
		qlog_dedup_twin(dedup, &twin);
		qlog_unlock_state();
		if (twin.verdict == QC_DEDUP_UNSETTLED)
		{
			(void) WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, 1, PG_WAIT_EXTENSION);
			ResetLatch(MyLatch);
			continue;
		}
		if (twin.verdict != QC_DEDUP_TAKEN || (twin.cell.partition == loc->partition && twin.cell.position == loc->position))
			return false;
		loc->partition = twin.cell.partition;
		loc->position = twin.cell.position;
		if (!twin_look(dedup->queue, &twin.cell, &waiting))
			continue;
		for (uint32 i = 0; i < waiting.n; i++)
		{
			if (waiting.leases[i] != 0 && qlog_stage_newest_finish(dedup->queue, twin.cell.id) == NULL)
				return false;
		}
		qlog_twin_check_replacer(dedup, twin.cell.id);
		*loc = waiting.loc;
		memcpy(id, twin.cell.id, QC_ID_SIZE);
		return true;
	}
}

bool
qlog_twin_get_replacer(uint32 number, QlogDedup *dedup)
{
	*dedup = *qlog_dedup_staged(number);
	return dedup->on_duplicate == QLOG_DUPLICATE_REPLACE && !qlog_stage_op(dedup->op)->superseded;
}

void
qlog_twin_check_replacer(const QlogDedup *dedup, const uint8 *id)
{
	QcOp		op;
	QcReader	r;
	QcMessage	message;

	if (!OidIsValid(dedup->replacer))
		return;
	op = qlog_stage_read(dedup->op);
	qc_reader_init(&r, op.frames, op.frames_len);
	if (qc_frame_get(&r, &message, NULL) != QC_OK)
		elog(ERROR, "a staged message is malformed");
	twin_check_pusher(dedup, &message, id);
	if (dedup->op < qlog_stage.nspilled)
		pfree(unconstify(uint8 *, op.frames));
}

void
qlog_twin_delete_changed(void)
{
	for (uint32 i = 0; i < qlog_stage.dedups.count; i++)
	{
		QlogDedup	dedup;
		QcDedupTwin twin;
		QlogFinish	request;

		if (!qlog_twin_get_replacer(i, &dedup))
			continue;
		CHECK_FOR_INTERRUPTS();
		qlog_lock_state();
		qlog_dedup_twin(&dedup, &twin);
		qlog_unlock_state();
		if (twin.verdict == QC_DEDUP_VOID || qlog_stage_newest_finish(dedup.queue, twin.cell.id) == NULL)
			continue;
		qlog_twin_check_replacer(&dedup, twin.cell.id);
		request = *qlog_stage_newest_finish(dedup.queue, twin.cell.id);
		request.group = QLOG_ALL_GROUPS;
		request.due = QLOG_DELETE;
		request.whole = true;
		qlog_stage_finish(&request);
	}
}
