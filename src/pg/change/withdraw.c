/*
 * withdraw.c
 *		Choosing and staging withdrawals (withdraw.h).
 */
#include "pg/change/withdraw.h"

#include "pg/base/report.h"
#include "pg/base/times.h"
#include "pg/files/sleepers.h"
#include "pg/log/dedup_files.h"
#include "pg/shared/shmem.h"
#include "pg/xact/claims.h"
#include "pg/xact/stage_answer.h"

#include "core/state/range.h"
#include "core/state/share.h"

/* In the units of pg/xact/parts.h. A position may have a range or a flight to free. */
#define ITEM_WEIGHT		16
#define POSITION_WEIGHT 4
#define EFFECT_WEIGHT	500

/* ---- the dedup id of a deleted message ---- */

/* Is the deleted copy worth a search? Only a message that has died leaves finished copies behind. Takes the state lock. */
static bool
withdraw_may_have_died(const QlogCopy *copy)
{
	QcDedupTwin twin = {.verdict = QC_DEDUP_VOID};
	bool		may;

	/* A push of this transaction can only be a letter that it has redriven. */
	if (copy->loc.partition == 0)
		return qlog_stage.ntaken > 0;
	if (!copy->dedup)
		return false;

	/* A restore brings the dedup id of a redriven message's original, but no sign of its death. */
	if (copy->imported)
		return true;
	qlog_lock_state();
	may = qlog_dedup_may_be_shared(copy->queue);

	/* The group of its letter may have been dropped since. Then the id still names the original. */
	if (!may)
		qlog_dedup_find(qc_dedup_key(qlog_state, copy->target, copy->hash), 0, PG_INT64_MAX, &twin);
	qlog_unlock_state();
	return may || (twin.verdict != QC_DEDUP_VOID && (twin.cell.partition != copy->loc.partition || twin.cell.position != copy->loc.position));
}

static bool
withdraw_is_in_window(const QlogQueue *queue, const QlogCopy *copy)
{
	return qc_id_time(copy->id) >= qlog_now() - qc_options_dedup_window(&queue->options);
}

/* Will any group still wait for one of these copies once the transaction has committed? Dead letters do not count. */
static bool
withdraw_leaves_copy(const List *copies)
{
	ListCell   *cell;

	foreach(cell, copies)
	{
		const QlogCopy *copy = lfirst(cell);

		if (copy->arrival == QLOG_UNDECIDED && copy->side != QC_SIDE_DEAD)
			return true;
		for (uint32 i = 0; i < copy->n; i++)
		{
			if (qlog_copy_stays(copy, &copy->holders[i]))
				return true;
		}
	}
	return false;
}

/* A group that may have finished a message. */
typedef struct Consumer
{
	uint64		group;
	uint64		dead_side;
	int64		start_at;		/* as in QcGroup */
} Consumer;

/*
 * Copy the groups that may have finished this copy's message, and return their number. Returns 0 if the queue has no dedup
 * ids, or only the group for which the message is deleted. Takes the state lock, shared.
 */
static uint32
withdraw_find_consumers(const QlogCopy *copy, Consumer *consumers)
{
	const QcQueue *queue;
	uint32		n = 0;

	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, copy->queue);
	if (queue != NULL && queue->ngroups > 1 && queue->last_dedup != 0)
	{
		for (const QcGroup *group = QC_AT(qlog_state, QcGroup, queue->groups); group != NULL && n < QC_GROUPS_MAX;
			 group = QC_AT(qlog_state, QcGroup, group->next))
		{
			if (group->state == QC_GROUP_LIVE)
				consumers[n++] = (Consumer) {group->id, group->dead_partition, group->start_at};
		}
	}
	qlog_unlock_state();
	return n;
}

/* Was this copy of an ordinary partition rolled back, moved, deleted or withdrawn? Takes the state lock, shared. */
static bool
withdraw_is_undone(const QlogCopy *copy)
{
	const QcPartition *partition;
	bool		is_undone;

	if (copy->arrival != QLOG_ABSENT)
		return false;
	qlog_lock_state_shared();
	partition = qlog_rouse_id(copy->loc.partition);
	is_undone = partition == NULL || qc_range_undone(qlog_state, partition, copy->loc.position);
	qlog_unlock_state();
	return is_undone;
}

/* Has the group got past this copy, or does the transaction acknowledge it for the group? */
static bool
withdraw_is_passed(const QlogCopy *copy, uint64 group)
{
	const QlogHolder *holder = qlog_copy_holder(copy, group);

	if (copy->side != QC_SIDE_NONE || copy->arrival == QLOG_UNDECIDED || withdraw_is_undone(copy))
		return false;
	return holder == NULL ||
		(holder->lease != 0 && qlog_stage_is_done(holder->lease, copy->loc.partition, copy->loc.position) &&
		 qlog_stage_find_reject(holder->lease, copy->loc.partition, copy->loc.position) == NULL);
}

/* Did the group begin at a later seq or time than this copy's? A position in start_at is less than any time. */
static bool
withdraw_began_after(const Consumer *consumer, const QlogCopy *copy)
{
	return consumer->start_at < 0 ? copy->seq < -(uint64) consumer->start_at : copy->created_at < consumer->start_at;
}

/*
 * Has the group finished the message with these copies, oldest first? A group also gets past a copy that dies in it. Its dead
 * letter then follows, or at least the copy that is redriven to it.
 */
static bool
withdraw_has_finished(const Consumer *consumer, const List *copies)
{
	bool		has_finished = false;

	for (int i = 0; i < list_length(copies); i++)
	{
		const QlogCopy *copy = list_nth(copies, i);

		if (copy->loc.partition == consumer->dead_side)
			has_finished = false;
		else if (copy->only == consumer->group)
			has_finished = withdraw_is_passed(copy, consumer->group);
		else if (copy->only == QLOG_ALL_GROUPS && copy->target != 0 && !withdraw_began_after(consumer, copy))
			has_finished |= withdraw_is_passed(copy, consumer->group);
	}
	return has_finished;
}

/* A message without a dedup id gets the answer of its neighbours, so that their ranges join. */
bool
qlog_delete_keeps_id(const QlogQueue *queue, const QlogCopy *deleted)
{
	Consumer	consumers[QC_GROUPS_MAX];
	uint32		n;
	bool		searches;
	bool		keeps = false;
	List	   *copies;

	if (queue->own || qc_options_until_done(&queue->options) || (n = withdraw_find_consumers(deleted, consumers)) == 0)
		return false;
	searches = withdraw_is_in_window(queue, deleted) && withdraw_may_have_died(deleted);
	copies = searches ? qlog_copies(queue->id, queue->log, deleted->id) : list_make1(unconstify(QlogCopy *, deleted));
	for (uint32 i = 0; i < n && !keeps; i++)
		keeps = withdraw_has_finished(&consumers[i], copies);
	if (searches)
		list_free_deep(copies);
	else
		list_free(copies);
	return keeps;
}

void
qlog_withdraw_finished(const QlogQueue *queue, const QlogCopy *deleted)
{
	List	   *copies;
	bool		left;

	/*
	 * A finished copy holds no dedup id if ids end with their messages, or once its window is
	 * over.
	 */
	if (queue->own || qc_options_until_done(&queue->options) || !withdraw_is_in_window(queue, deleted) || !withdraw_may_have_died(deleted))
		return;
	copies = qlog_copies(queue->id, queue->log, deleted->id);
	left = withdraw_leaves_copy(copies);
	for (int i = 0; !left && i < list_length(copies); i++)
	{
		const QlogCopy *copy = list_nth(copies, i);
		QlogFinish	request = {.queue = queue->id, .partition = copy->loc.partition, .position = copy->loc.position,
			.due = QLOG_DELETE, .group = QLOG_ALL_GROUPS, .command = InvalidCommandId, .whole = true, .withdraws = true,
			.frees_flight = deleted->delivered};

		/* A copy of another queue has no target, and one with a request is removed by that. */
		if (!copy->dedup || copy->side != QC_SIDE_NONE || copy->target == 0 ||
			qlog_stage_find_finish(queue->id, copy->id, request.partition, request.position, QLOG_ALL_GROUPS) != NULL)
			continue;
		memcpy(request.id, copy->id, QC_ID_SIZE);
		qlog_stage_finish(&request);
	}
	list_free_deep(copies);
}

/* ---- the effects ---- */

/* A range that joins no other stays in memory, and so counts against the queue's share. Takes the state lock. */
static bool
withdraw_admits_range(QlogWithdrawals *all, const QlogFinish *request)
{
	const QcPartition *partition;
	bool		admits = true;

	qlog_lock_state();
	partition = qlog_rouse_id(request->partition);
	if (partition != NULL && !qc_range_undone(qlog_state, partition, request->position - (request->position > 0)) &&
		!qc_range_undone(qlog_state, partition, request->position + 1))
	{
		QcDemand	demand = {QC_AT(qlog_state, QcQueue, partition->queue), NULL, QC_HOLDS_GAPS, ++all->gaps * QC_BYTES_PENDING};

		admits = qc_share_admits(qlog_state, &demand);
	}
	qlog_unlock_state();
	return admits;
}

void
qlog_withdraw_add(QlogWithdrawals *all, const QlogFinish *request)
{
	QcWithdrawItem *last = all->n == 0 ? NULL : &all->items[all->n - 1];
	bool		continues = last != NULL && last->partition == request->partition && last->first + last->count == request->position;

	if (!continues && !request->frees_flight && !withdraw_admits_range(all, request))
		qlog_report_changes_too_large();
	if (all->queue != request->queue || all->n == QLOG_WITHDRAW_ITEMS || all->weight + ITEM_WEIGHT + POSITION_WEIGHT > EFFECT_WEIGHT)
		qlog_withdraw_stage(all);
	if (!continues || all->n == 0)
	{
		all->items[all->n++] = (QcWithdrawItem) {.partition = request->partition, .first = request->position};
		all->weight += ITEM_WEIGHT;
	}
	all->queue = request->queue;
	all->items[all->n - 1].count++;
	all->weight += POSITION_WEIGHT;
}

void
qlog_withdraw_stage(QlogWithdrawals *all)
{
	if (all->n == 0)
		return;
	qlog_stage_items(0, QC_EFFECT_WITHDRAW, &(QcWithdraw) {all->queue}, all->items, sizeof(all->items[0]), all->n);
	qlog_stage_edit(qlog_stage.nops - 1)->removes = all->weight;
	all->n = all->weight = 0;
}
