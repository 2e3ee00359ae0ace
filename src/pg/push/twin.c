/*
 * twin.c
 *		The earlier message with a push's dedup id (twin.h).
 */
#include "pg/push/twin.h"

#include "miscadmin.h"
#include "utils/acl.h"

#include "pg/base/report.h"
#include "pg/base/times.h"
#include "pg/base/uuid.h"
#include "pg/capture/capture.h"
#include "pg/catalog/lookup.h"
#include "pg/files/sleepers.h"
#include "pg/log/flush.h"
#include "pg/shared/consumers.h"
#include "pg/shared/shmem.h"
#include "pg/xact/calls.h"
#include "pg/xact/job.h"
#include "pg/xact/xact_leases.h"

#include "core/delivery/lease.h"
#include "core/state/range.h"

/*
 * Look at a twin, and return false if it has been finished or moved since its lookup. Dead letters and
 * the messages of other queues count as finished.
 */
static bool
twin_look(uint64 queue, const QcDedupCell *twin, QlogCopy *copy)
{
	qlog_copy_init(copy, queue, twin->partition, twin->position, twin->id);
	return qlog_copy_look(copy) && copy->side != QC_SIDE_DEAD && (copy->n > 0 || copy->arrival == QLOG_UNDECIDED);
}

/* Is a twin that twin_look has refused finished, so that only a window has kept its id? Takes the state lock, shared. */
static bool
twin_is_outlived(const QlogCopy *copy)
{
	const QcPartition *partition;
	bool		outlived;

	qlog_lock_state_shared();
	partition = qlog_rouse_id(copy->loc.partition);
	outlived = partition != NULL && partition->side == QC_SIDE_NONE && QC_AT(qlog_state, QcQueue, partition->queue)->id == copy->queue &&
		!qc_options_until_done(&QC_AT(qlog_state, QcQueue, partition->queue)->options) &&
		!qc_range_undone(qlog_state, partition, copy->loc.position);
	qlog_unlock_state();
	return outlived;
}

/* Read what only the record knows. A message that is lost for good counts as expired, since no pop will return it either. */
static void
twin_read(QlogCopy *copy)
{
	QcMessage	message;
	int64		created_at;
	QcError		err;
	QcStatus	status;

	qlog_write(qlog_newest_seq());
	qlog_fetch_prepare_single(&copy->loc);
	status = qlog_fetch_try(&copy->loc, &message, &created_at, &err);
	if (status == QC_OK)
		qlog_copy_describe(copy, &message);
	else if (status != QC_NOTFOUND && !qlog_fetch_lost(status))
		qlog_report(ERROR, &err, "could not read a message");
	else
		copy->expired = status != QC_NOTFOUND;
}

/* Does a purge of this transaction take the copy from all groups? It leaves what has come since its call. */
static bool
twin_is_purged(const QlogCopy *copy)
{
	const QcPartition *partition;
	bool		is_purged;

	if (copy->side == QC_SIDE_DELAY || !qlog_stage_purges(copy->queue, copy->loc.partition))
		return false;
	qlog_lock_state_shared();
	partition = qlog_rouse_id(copy->loc.partition);
	is_purged = partition == NULL || copy->loc.position < qlog_open_calls_purge_below(partition);
	for (uint32 i = 0; partition != NULL && i < copy->n; i++)
		is_purged &= qlog_open_calls_purge_takes(partition, (uint32) copy->holders[i].group, copy->loc.position);
	qlog_unlock_state();
	return is_purged;
}

/* Will no group get this copy of a message any more? */
static bool
twin_copy_is_spent(const QlogCopy *copy)
{
	bool		wanted = copy->arrival == QLOG_UNDECIDED;

	for (const QlogHolder *holder = copy->holders; holder < copy->holders + copy->n; holder++)
	{
		if ((copy->only != QLOG_ALL_GROUPS && copy->only != holder->group) || !qlog_copy_stays(copy, holder))
			continue;
		if (holder->lease != 0 || ((holder->state == QLOG_STATE_DELAYED || holder->state == QLOG_STATE_PAUSED) && !copy->expired))
			return false;
		wanted = true;
	}
	return !wanted || copy->expired || twin_is_purged(copy);
}

/*
 * Is the twin the very job that pushes, and beyond its window? Handlers and runners acknowledge only after the job's function, so
 * a job that schedules its next run could not free its id first. A runner's job is known by the mark and by who has popped it.
 * Takes the state lock.
 */
static bool
twin_is_own_job(const QlogCopy *copy)
{
	bool		is_job = false;

	for (const QlogHolder *holder = copy->holders; holder < copy->holders + copy->n && !is_job; holder++)
	{
		const QcLease *lease;

		if (holder->lease == 0 || (holder->lease_owner != (uint32) MyProcPid && !OidIsValid(qlog_job_role())))
			continue;
		qlog_lock_state();
		lease = qc_lease_by_id(qlog_state, holder->lease);
		is_job = lease != NULL && !qc_options_until_done(&QC_AT(qlog_state, QcQueue, lease->queue)->options) &&
			(lease->owner == (uint32) MyProcPid || lease->consumer == qlog_consumer_number(qlog_now()));
		qlog_unlock_state();
	}
	return is_job;
}

/*
 * Beyond the window, leave out a default group that has never finished a message while there are other groups. An application
 * that reads only named groups would otherwise never get the id back. Takes the state lock, shared.
 */
static void
twin_forget_unread_default(QlogCopy *copy)
{
	const QlogHolder *holder = copy->ngroups > 1 ? qlog_copy_holder(copy, QC_DEFAULT_GROUP) : NULL;
	const QcQueue *queue;
	const QcGroup *group;
	bool		is_unread;

	if (holder == NULL || holder->group != QC_DEFAULT_GROUP || holder->state != QLOG_STATE_READY)
		return;
	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, copy->queue);
	group = queue == NULL ? NULL : qc_group_by_id(qlog_state, queue, QC_DEFAULT_GROUP);
	is_unread = group != NULL && group->acked == 0 && group->nflights == 0 && !qc_options_until_done(&queue->options);
	qlog_unlock_state();
	if (is_unread)
		copy->holders[holder - copy->holders] = copy->holders[--copy->n];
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
	QlogCopy	copy;
	List	   *copies;
	bool		spent;

	if (!twin_look(queue, twin, &copy))
		return twin_is_outlived(&copy) || qlog_stage_deletes(queue, twin->id);
	if (twin_is_own_job(&copy))
		return true;
	twin_read(&copy);
	if (copy.only == QLOG_ALL_GROUPS)
		twin_forget_unread_default(&copy);
	spent = twin_copy_is_spent(&copy);
	if (!spent || copy.only == QLOG_ALL_GROUPS)
		return spent;
	copies = qlog_copies(queue, copy.loc.location.log, twin->id);
	for (int i = 0; spent && i < list_length(copies); i++)
		spent = ((const QlogCopy *) list_nth(copies, i))->n == 0 || twin_copy_is_spent(list_nth(copies, i));
	list_free_deep(copies);
	return spent;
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
			 errhint("Replace it as the role that pushed it, or as a role that also has the privilege pop or manage. "
					 "If several roles push, as through a trigger, push from a SECURITY DEFINER function whose owner "
					 "has one of these privileges. That also works after a restore has changed the OIDs of the roles.")));
}

void
qlog_twin_replace_own(QlogDedup *dedup, const QcMessage *message)
{
	const QlogDedup *own = qlog_stage_find_dedup(dedup);
	QlogFinish	request = {.queue = dedup->queue, .due = QLOG_DELETE, .group = QLOG_ALL_GROUPS, .whole = true};
	QlogQueue	queue;

	if (own == NULL)
		return;
	memcpy(request.id, own->id, QC_ID_SIZE);
	twin_check_pusher(dedup, message, request.id);
	qlog_stage_finish(&request);
	if (qlog_queue_by_id(dedup->queue, &queue))
		qlog_capture_own_push(QC_PAST_REPLACED, qlog_recording(queue.id, queue.log, &queue.options), request.id, qc_past_dedup_of_hash(dedup->hash));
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

void
qlog_twin_of_replacer(const QlogDedup *dedup, QcDedupTwin *twin)
{
	QcDedupPassed passed;

	qlog_dedup_pass_spent(dedup, qlog_twin_is_spent, &passed);
	qlog_lock_state();
	qlog_dedup_twin(dedup, &passed, twin);
	qlog_unlock_state();
}

uint32
qlog_twin_addressee(const QlogDedup *dedup, const QcDedupPassed *passed)
{
	QcDedupTwin twin = {.verdict = QC_DEDUP_VOID};
	QlogCopy	copy;

	qlog_lock_state();
	if (qlog_dedup_may_be_routed(dedup->queue))
		qlog_dedup_twin(dedup, passed, &twin);
	qlog_unlock_state();
	if (twin.verdict != QC_DEDUP_TAKEN || !twin_look(dedup->queue, &twin.cell, &copy))
		return 0;
	twin_read(&copy);
	if (copy.only == QLOG_NO_SUCH_GROUP)
		return PG_UINT32_MAX;
	return copy.only == QLOG_ALL_GROUPS ? 0 : (uint32) copy.only + 1;
}

/* If the twin moves meanwhile, its copy has a new cell. An unsettled entry waits for no other transaction. */
bool
qlog_twin_find_replaced(const QlogDedup *dedup, QlogCopy *copy)
{
	QlogPause	pause = {0};

	for (;;)
	{
		QcDedupTwin twin;

		CHECK_FOR_INTERRUPTS();
		qlog_twin_of_replacer(dedup, &twin);
		if (twin.verdict == QC_DEDUP_UNSETTLED)
		{
			qlog_pause_for_commit(&pause);
			continue;
		}
		if (twin.verdict != QC_DEDUP_TAKEN || (twin.cell.partition == copy->loc.partition && twin.cell.position == copy->loc.position))
			return false;
		if (!twin_look(dedup->queue, &twin.cell, copy))
			continue;
		for (uint32 i = 0; i < copy->n; i++)
		{
			if ((copy->holders[i].lease != 0 || copy->holders[i].state == QLOG_STATE_PAUSED) &&
				qlog_stage_newest_finish(dedup->queue, twin.cell.id) == NULL)
				return false;
		}
		qlog_twin_check_replacer(dedup, twin.cell.id);
		twin_read(copy);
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

bool
qlog_twin_stays_paused(uint64 queue, const QcDedupCell *twin, QlogCopy *copy)
{
	if (!twin_look(queue, twin, copy))
		return false;
	for (const QlogHolder *holder = copy->holders; holder < copy->holders + copy->n; holder++)
	{
		int64		due;

		if (holder->state == QLOG_STATE_PAUSED && qlog_copy_fate(queue, copy->id, &copy->loc, holder, qlog_stage_finishes(), &due) == QLOG_UNTOUCHED)
			return true;
	}
	return false;
}

void
qlog_twin_delete_changed(void)
{
	for (uint32 i = 0; i < qlog_stage.dedups.count; i++)
	{
		QlogDedup	dedup;
		QcDedupTwin twin;
		QlogFinish	request;
		QlogCopy	copy;

		if (!qlog_twin_get_replacer(i, &dedup))
			continue;
		CHECK_FOR_INTERRUPTS();
		qlog_twin_of_replacer(&dedup, &twin);
		if (twin.verdict == QC_DEDUP_VOID || qlog_stage_newest_finish(dedup.queue, twin.cell.id) == NULL)
			continue;
		request = *qlog_stage_newest_finish(dedup.queue, twin.cell.id);

		/* The pause of its key would end with it. */
		if (request.due == QC_NEVER || (twin.verdict == QC_DEDUP_TAKEN && qlog_twin_stays_paused(dedup.queue, &twin.cell, &copy)))
			continue;
		qlog_twin_check_replacer(&dedup, twin.cell.id);
		request.is_replaced |= request.due != QLOG_DELETE || request.dies;
		request.addressee = request.addressed && request.group != QLOG_ALL_GROUPS ? request.group + 1 : 0;
		request.group = QLOG_ALL_GROUPS;
		request.due = QLOG_DELETE;
		request.dies = false;
		request.whole = true;
		qlog_stage_finish(&request);
	}
}
