/*
 * purge.c
 *		Purging the waiting messages of a partition or of a whole queue (see purge.h).
 */
#include "core/delivery/purge.h"

#include <assert.h>

#include "core/base/mutant.h"
#include "core/delivery/dormant.h"
#include "core/delivery/exempt.h"
#include "core/delivery/flight.h"
#include "core/delivery/ready.h"
#include "core/state/log.h"
#include "core/state/range.h"
#include "core/state/steps.h"
#include "core/state/walk.h"

#define VERDICTS 16

/* Messages of [from, stable): all but the positions of aborted ranges. */
static uint64_t
purge_count_from(const QcState *st, const QcPartition *partition, uint64_t from)
{
	qc_assert(from < partition->stable);
	return partition->stable - from - qc_range_covered(st, partition, from, partition->stable);
}

uint64_t
qc_partition_all(const QcState *st, const QcPartition *partition)
{
	return partition->start >= partition->stable ? 0 :
		purge_count_from(st, partition, partition->start);
}

uint64_t
qc_partition_count(const QcState *st, const QcPartition *partition, uint64_t from)
{
	if (from <= partition->start)
		return partition->visible;
	return from >= partition->stable ? 0 : purge_count_from(st, partition, from);
}

/* Count the messages below `bound` that the cursor has yet to deliver, and that are not visible yet. No lag has them. */
static uint32_t
purge_count_pending(const QcState *st, const QcPartition *partition, const QcCursor *cursor, uint64_t bound)
{
	uint64_t	n = 0;

	for (const QcPending *pending = QC_AT(st, QcPending, partition->pending.head); pending != NULL && pending->first < bound;
		 pending = QC_AT(st, QcPending, pending->of_partition.next))
	{
		uint64_t	from = cursor->fetch > pending->first ? cursor->fetch : pending->first;
		uint64_t	end = pending->first + pending->count;

		if (pending->settled != QC_PENDING_ABORTED && from < end)
			n += end - from - qc_range_covered(st, partition, from, end);
	}
	return (uint32_t) n;
}

/*
 * Raise the partition's start to `bound`, free all flights that are neither leased nor postponed beyond `time`, and move the
 * cursors up. What is exempt from the call stays. The caller has removed the partition from the groups' counts.
 */
static void
purge_drop_below(QcState *st, QcPartition *partition, uint64_t bound, int64_t time, const QcCall *call)
{
	uint64_t	exempt_from = qc_call_bound(st, call, partition->id);

	qc_assert_exclusive(st);
	qc_assert(bound <= partition->next);
	bound = bound < exempt_from ? bound : exempt_from;
	if (partition->start < bound)
		partition->start = bound;
	qc_range_trim(st, partition);
	qc_log_note_removal(st, QC_AT(st, QcQueue, partition->queue));
	partition->visible = qc_partition_all(st, partition);
	for (QcCursor *cursor = QC_AT(st, QcCursor, partition->cursors); cursor != NULL;
		 cursor = QC_AT(st, QcCursor, cursor->next))
	{
		QcGroup    *group = QC_AT(st, QcGroup, cursor->group);

		group->purged_aside += purge_count_pending(st, partition, cursor, bound);
		if (!cursor->sifted && group->state == QC_GROUP_DEAD)
			qc_cursor_drop_waiting(st, cursor, 0, NULL);
		else if (!cursor->sifted)
			qc_cursor_drop_waiting(st, cursor, time, call);
		cursor->purging = cursor->sifted = 0;
		if (cursor->fetch >= partition->start)
			continue;
		cursor->fetch = qc_skip_aborted(st, partition, partition->start);
		qc_dirty_cursor(st, cursor);
	}
	qc_dirty_partition(st, partition);
}

/*
 * Add the partition's unfinished, unleased messages to a group's counts, or subtract them. A purge
 * subtracts before it changes the partition and adds afterwards.
 */
static void
purge_adjust_group(QcState *st, const QcPartition *partition, QcGroup *group, bool add)
{
	QcCursor   *cursor = qc_cursor_of(st, partition, group);
	uint64_t	sign = add ? 1 : UINT64_MAX;
	uint64_t	ready;

	qc_assert(group->queue == partition->queue);
	if (cursor == NULL || cursor->fetch == QC_UNSET)
	{
		if (qc_group_scanning(group))
			group->unscanned += sign * partition->visible;
		return;
	}
	ready = qc_partition_count(st, partition, cursor->fetch) + cursor->nflights - cursor->nleased -
		cursor->nwaiting;
	qc_cursor_add_ready(st, cursor, (int64_t) (sign * ready));
	group->nwaiting += sign * cursor->nwaiting;
}

/* Count what a purge has left in the partition for all groups, and offer it. */
static void
purge_count_rest(QcState *st, QcPartition *partition)
{
	for (QcRef ref = QC_AT(st, QcQueue, partition->queue)->groups; ref != 0; ref = QC_AT(st, QcGroup, ref)->next)
		purge_adjust_group(st, partition, QC_AT(st, QcGroup, ref), true);
	for (QcRef ref = partition->cursors; ref != 0; ref = QC_AT(st, QcCursor, ref)->next)
		qc_cursor_refresh(st, QC_AT(st, QcCursor, ref));
}

/* Note the lags of the queue's live groups, in the order of their list. */
static void
purge_note_lags(const QcState *st, const QcQueue *queue, uint64_t lags[QC_GROUPS_MAX])
{
	uint32_t	n = 0;

	for (const QcGroup *group = QC_AT(st, QcGroup, queue->groups); group != NULL && n < QC_GROUPS_MAX;
		 group = QC_AT(st, QcGroup, group->next))
	{
		if (group->state == QC_GROUP_LIVE)
			lags[n++] = qc_group_lag(group);
	}
}

/* Add to QcGroup.purged_aside what each group has lost since those lags, or take off what it has got back. */
static void
purge_defer_count(QcState *st, const QcQueue *queue, const uint64_t lags[QC_GROUPS_MAX])
{
	uint32_t	n = 0;

	for (QcGroup *group = QC_AT(st, QcGroup, queue->groups); group != NULL && n < QC_GROUPS_MAX; group = QC_AT(st, QcGroup, group->next))
	{
		uint64_t	had;

		if (group->state != QC_GROUP_LIVE)
			continue;

		/* A group that is newer than the purge gets messages that it has never lost. */
		had = lags[n++] + group->purged_aside;
		group->purged_aside = had > qc_group_lag(group) ? (uint32_t) (had - qc_group_lag(group)) : 0;
		qc_dirty_group(st, group);
	}
}

/* Bring a stale partition up to date with a purge that took everything below bound. */
static void
purge_catch_up(QcState *st, QcPartition *partition, uint64_t bound)
{
	QcQueue    *queue = QC_AT(st, QcQueue, partition->queue);
	const QcCall *call = QC_AT(st, QcCall, queue->purge_call);
	bool		exempts = qc_call_exempts_some(st, call, partition->id);
	bool		keeps = exempts;
	uint64_t	lags[QC_GROUPS_MAX];

	qc_assert(qc_partition_stale(st, partition));
	if (exempts)
		purge_note_lags(st, queue, lags);
	partition->purges = queue->purges;
	for (QcCursor *cursor = QC_AT(st, QcCursor, partition->cursors); cursor != NULL;
		 cursor = QC_AT(st, QcCursor, cursor->next))
	{
		QcGroup    *group = QC_AT(st, QcGroup, cursor->group);

		/* The dormant flights have stayed in the group's count, and are counted again below. */
		if (queue->purge_time != 0 && cursor->untried && group->state != QC_GROUP_DEAD)
		{
			group->nwaiting -= cursor->sifted ? cursor->nwaiting - qc_exempt_count_waiting(st, call, cursor) :
				qc_dormant_count(st, cursor, queue->purge_time).dormant;
			keeps = true;
		}

		/* The purge has emptied the lists. */
		cursor->offers_retry = false;
		cursor->is_ready = 0;
		qc_cursor_set_nready(st, cursor, 0);

		/* The link of a throttled cursor is in use for its tree. */
		if (!cursor->throttled)
			cursor->ready.prev = cursor->ready.next = 0;
	}
	purge_drop_below(st, partition, bound, queue->purge_time, exempts ? call : NULL);
	assert(exempts || partition->visible == 0);
	queue->visible += partition->visible;
	if (keeps)
		purge_count_rest(st, partition);
	if (exempts && call->defers_count)
		purge_defer_count(st, queue, lags);
}

void
qc_partition_follow_purge(QcState *st, QcPartition *partition)
{
	purge_catch_up(st, partition, partition->stable);
}

bool
qc_purge_keeps_all(const QcState *st, const QcCursor *cursor)
{
	return cursor->sifted ||
		(cursor->nflights <= QC_WALK_SLICE && qc_dormant_count(st, cursor, 0).dormant == cursor->nflights - cursor->nleased);
}

bool
qc_purge_may_stay_stale(const QcState *st, const QcPartition *partition)
{
	bool		has_dormant = false;

	if (!qc_partition_stale(st, partition) || partition->aborted.head != 0)
		return false;
	for (const QcCursor *cursor = QC_AT(st, QcCursor, partition->cursors); cursor != NULL; cursor = QC_AT(st, QcCursor, cursor->next))
	{
		if (cursor->purging || cursor->nflights > QC_PURGE_LAZY_FLIGHTS || !qc_purge_keeps_all(st, cursor))
			return false;
		has_dormant |= cursor->nwaiting > 0;
	}
	return has_dormant;
}

bool
qc_purge_follow_slice(QcState *st, QcPurgeWalk *walk)
{
	qc_assert_exclusive(st);
	for (uint32_t visited = 0; visited < QC_WALK_SLICE; visited++)
	{
		QcQueue    *queue = qc_queue_after(st, walk->queue);
		QcPartition *partition;
		uint32_t	flights = 0;

		if (queue == NULL)
			return false;
		partition = queue->purges == 0 || queue->state == QC_QUEUE_DEAD ? NULL : qc_resident_after(st, queue, walk->partition);
		if (partition == NULL)
		{
			*walk = (QcPurgeWalk) {.queue = queue->id};
			continue;
		}
		walk->partition = partition->id;
		if (!qc_partition_stale(st, partition))
			continue;
		for (QcRef ref = partition->cursors; ref != 0; ref = QC_AT(st, QcCursor, ref)->next, visited++)
			flights += QC_AT(st, QcCursor, ref)->nflights;
		visited += flights;
		if (flights > 0 && !qc_purge_may_stay_stale(st, partition))
			qc_partition_follow_purge(st, partition);
	}
	return true;
}

void
qc_purge_sift(QcState *st, QcPartition *partition)
{
	qc_assert_exclusive(st);
	for (QcCursor *cursor = QC_AT(st, QcCursor, partition->cursors); cursor != NULL; cursor = QC_AT(st, QcCursor, cursor->next))
	{
		int64_t		time = QC_AT(st, QcGroup, cursor->group)->sifts_for;

		if (time == 0 || cursor->purging || qc_dormant_count(st, cursor, time).misfits == 0)
			continue;
		qc_partition_touch(st, partition);
		for (QcRef ref = cursor->flights.head; ref != 0; ref = QC_AT(st, QcFlight, ref)->of_cursor.next)
			qc_dormant_sift(st, cursor, QC_AT(st, QcFlight, ref));
		qc_cursor_refresh(st, cursor);
	}
}

static bool
purge_is_undecided(const QcUnsettled *unsettled)
{
	return unsettled != NULL && unsettled->xid != 0 && unsettled->decided == 0;
}

/* Does the purge effect list this entry? */
static bool
purge_lists(const QcEffect *purge, uint64_t seq)
{
	for (uint32_t i = 0; i < purge->nitems; i++)
	{
		QcPurgeItem item;

		qc_effect_item(purge, i, &item);
		if (item.seq == seq)
			return true;
	}
	return false;
}

/*
 * Do the entry's messages survive? They do if it belongs to the purging transaction, or if `kept`
 * lists it or parts of its transaction on both sides of it.
 * Without a list, they do if the entry is undecided and not older than the purge.
 */
static bool
purge_keeps_entry(QcState *st, QcPurgeKept kept, uint64_t seq)
{
	const QcUnsettled *entry;
	bool		before = false;
	bool		after = false;

	/* The list comes first, because finding the entry may pass thousands of parts. */
	if (kept.list != NULL && purge_lists(kept.list, seq))
		return true;
	entry = qc_unsettled_by_seq(st, seq);
	if (kept.list == NULL)
		return seq >= kept.from && purge_is_undecided(entry);
	if (entry == NULL || entry->xid == 0)
		return false;
	if (entry->xid == kept.xid)
		return true;
	for (const QcUnsettled *part = QC_AT(st, QcUnsettled, st->unsettled.head); part != NULL;
		 part = QC_AT(st, QcUnsettled, part->all.next))
	{
		if (part->xid != entry->xid || !purge_lists(kept.list, part->seq))
			continue;
		before |= part->seq < seq;
		after |= part->seq > seq;
	}
	return before && after;
}

/* The latest verdicts of one purge. Judging an entry walks over all, and many partitions ask about the same. */
typedef struct PurgeVerdicts
{
	uint64_t	seq[VERDICTS];	/* by its remainder */
	bool		keeps[VERDICTS];
} PurgeVerdicts;

/* Return the position at which the purge stops: that of the first surviving entry, or the end. */
static uint64_t
purge_first_kept(QcState *st, const QcPartition *partition, QcPurgeKept kept, PurgeVerdicts *verdicts)
{
	for (const QcPending *pending = QC_AT(st, QcPending, partition->pending.head);
		 pending != NULL && !QC_MUTATED(QC_MUTANT_PURGE_UNDECIDED); pending = QC_AT(st, QcPending, pending->of_partition.next))
	{
		uint64_t	i = pending->seq % VERDICTS;

		if (verdicts->seq[i] != pending->seq)
			verdicts->keeps[i] = purge_keeps_entry(st, kept, pending->seq);
		verdicts->seq[i] = pending->seq;
		if (verdicts->keeps[i])
			return pending->first;
	}
	return partition->next;
}

/*
 * Update the partitions of the queue in which the purge takes unsettled messages. A lazy update
 * would spare them. The purging transaction keeps all its messages, so it may be of any size.
 */
static void
purge_take_unsettled(QcState *st, const QcQueue *queue, QcPurgeKept kept)
{
	PurgeVerdicts verdicts = {0};

	for (QcUnsettled *unsettled = QC_AT(st, QcUnsettled, st->unsettled.head); unsettled != NULL;
		 unsettled = QC_AT(st, QcUnsettled, unsettled->all.next))
	{
		if (kept.xid != 0 && unsettled->xid == kept.xid)
			continue;
		for (QcRef ref = unsettled->pendings; ref != 0; ref = QC_AT(st, QcPending, ref)->of_unsettled)
		{
			QcPartition *partition = QC_AT(st, QcPartition, QC_AT(st, QcPending, ref)->partition);

			if (partition->queue == QC_REF(st, queue) && qc_partition_stale(st, partition))
				purge_catch_up(st, partition, purge_first_kept(st, partition, kept, &verdicts));
		}
	}
}

/* Return the group's next cursor after `last`, or its first, that may have postponed messages. */
static QcCursor *
purge_next_postponing(const QcState *st, const QcGroup *group, const QcCursor *last)
{
	QcCursor   *cursor;

	while ((cursor = qc_busy_cursor(st, group, last == NULL ? 0 : QC_AT(st, QcPartition, last->partition)->id + 1, false)) != NULL && !cursor->untried)
		last = cursor;
	return cursor;
}

/* Will the cursor keep some flights, and are not all of those without a lease dormant? */
static bool
purge_is_mixed(const QcState *st, const QcCursor *cursor, int64_t time)
{
	QcDormantCount count = qc_dormant_count(st, cursor, time);

	return count.kept > 0 && count.dormant < cursor->nflights - cursor->nleased;
}

/*
 * Before a purge, let only those flights of the group be dormant that it keeps. Returns true if a cursor is mixed.
 * This is the way of a small purge and of a replay at the start. Any other has sifted the flights already.
 */
static bool
purge_judge_dormant(QcState *st, const QcGroup *group, int64_t time)
{
	bool		may_keep = time != 0 && group->postponed_until > time;
	bool		has_mixed = false;

	if ((time != 0 && group->sifts_for == time) || (group->ndormant == 0 && !may_keep))
		return false;
	for (QcCursor *cursor = NULL; (cursor = purge_next_postponing(st, group, cursor)) != NULL;)
	{
		/*
		 * Only the last purge's time is kept, so a partition must first follow an earlier one that
		 * judges otherwise.
		 */
		if (qc_dormant_count(st, cursor, time).misfits > 0)
		{
			qc_partition_touch(st, QC_AT(st, QcPartition, cursor->partition));
			qc_dormant_end_overdue(st, cursor, time);
			cursor->sifted = 0;
		}
		has_mixed = has_mixed || purge_is_mixed(st, cursor, time);
	}
	return has_mixed;
}

/* After that purge, update the partitions of the mixed cursors, because some of the kept flights may be due. */
static void
purge_update_mixed(QcState *st, const QcGroup *group, int64_t time)
{
	for (const QcCursor *cursor = NULL; (cursor = purge_next_postponing(st, group, cursor)) != NULL;)
	{
		if (purge_is_mixed(st, cursor, time))
			qc_partition_touch(st, QC_AT(st, QcPartition, cursor->partition));
	}
}

/* After the purge, count the messages of the group that has lost most. */
static void
purge_count_removed(QcState *st, QcQueue *queue, const uint64_t lags[QC_GROUPS_MAX])
{
	uint64_t	most = 0;
	uint32_t	n = 0;

	for (QcGroup *group = QC_AT(st, QcGroup, queue->groups); group != NULL; group = QC_AT(st, QcGroup, group->next))
	{
		uint64_t	lost = 0;

		if (group->state == QC_GROUP_LIVE && n < QC_GROUPS_MAX)
			lost = lags[n++] + group->purged_aside - qc_group_lag(group);
		if (group->purged_aside > 0)
			qc_dirty_group(st, group);
		group->purged_aside = 0;
		most = lost > most ? lost : most;
	}
	qc_queue_count_removed(st, queue, QC_REMOVAL_PURGE, most);
}

/* Free up to `budget` exemptions of an ended call, and return the rest of the budget. */
static uint32_t
purge_sweep_call(QcState *st, QcCall *call, uint32_t budget)
{
	QcQueue    *queue = qc_queue_by_id(st, call->queue);
	bool		is_last_purge = queue != NULL && queue->purge_call == QC_REF(st, call);
	bool		has_more = true;

	for (; has_more && budget > 0; budget--)
	{
		QcExemption *exemption = qc_exemption_seek(st, call, 0, 0, 0);
		QcPartition *partition = is_last_purge && queue->state != QC_QUEUE_DEAD ? qc_partition_by_id(st, exemption->partition) : NULL;

		if (partition != NULL)
			qc_partition_touch(st, partition);
		has_more = qc_exemption_next(st, call, exemption) != NULL;
		qc_exemption_free(st, call, exemption);
	}
	if (is_last_purge && !has_more)
	{
		uint64_t	lags[QC_GROUPS_MAX] = {0};

		queue->purge_call = 0;
		purge_note_lags(st, queue, lags);
		purge_count_removed(st, queue, lags);
	}
	return budget;
}

bool
qc_purge_sweep(QcState *st, uint32_t budget)
{
	qc_assert_exclusive(st);
	while (st->ended_calls != 0 && budget > 0)
		budget = purge_sweep_call(st, QC_AT(st, QcCall, st->ended_calls), budget);
	return st->ended_calls != 0;
}

/* A queue has the exemptions and the count of only one purge. Little is left here, because qc_order_ahead sweeps first. */
static void
purge_complete_last(QcState *st, const QcQueue *queue)
{
	if (queue->purge_call != 0)
		(void) purge_sweep_call(st, QC_AT(st, QcCall, queue->purge_call), UINT32_MAX);
}

void
qc_purge_queue(QcState *st, QcQueue *queue, QcPurgeKept kept)
{
	uint64_t	lags[QC_GROUPS_MAX] = {0};
	bool		has_mixed = false;
	bool		exempts = kept.call != NULL && kept.call->exemptions != 0;

	qc_assert_exclusive(st);
	purge_complete_last(st, queue);
	purge_note_lags(st, queue, lags);
	for (QcRef ref = queue->groups; ref != 0; ref = QC_AT(st, QcGroup, ref)->next)
		has_mixed |= purge_judge_dormant(st, QC_AT(st, QcGroup, ref), kept.time);
	queue->purge_time = has_mixed || exempts ? kept.time : 0;
	queue->purge_call = exempts ? QC_REF(st, kept.call) : 0;
	for (QcGroup *group = QC_AT(st, QcGroup, queue->groups); group != NULL;
		 group = QC_AT(st, QcGroup, group->next))
	{
		/* Start rules stay, since they place a group among the surviving messages. */
		group->ready.head = group->ready.tail = group->nretrying = 0;
		group->is_watched = 0;
		group->backlogs.head = group->backlogs.tail = 0;
		group->nready = group->noffered = group->unscanned = 0;
		group->nwaiting = group->ndormant;
		group->sifts_for = 0;
		if (group->ndormant > 0)
			queue->purge_time = kept.time;
	}
	queue->visible = 0;
	queue->purges++;
	qc_log_note_removal(st, queue);
	qc_dirty_queue(st, queue);
	if (queue->nappending > 0)
		purge_take_unsettled(st, queue, kept);
	for (QcRef ref = queue->groups; ref != 0 && has_mixed; ref = QC_AT(st, QcGroup, ref)->next)
		purge_update_mixed(st, QC_AT(st, QcGroup, ref), kept.time);
	if (kept.call != NULL)
		qc_call_end(st, kept.call);
	if (!exempts)
	{
		purge_count_removed(st, queue, lags);
		return;
	}

	/* The exempt messages are missing from the lags until their partitions are touched. */
	kept.call->defers_count = true;
	purge_defer_count(st, queue, lags);
	(void) purge_sweep_call(st, kept.call, QC_WALK_SLICE);
}

void
qc_purge_partition(QcState *st, QcPartition *partition, QcPurgeKept kept)
{
	QcQueue    *queue = QC_AT(st, QcQueue, partition->queue);
	uint64_t	lags[QC_GROUPS_MAX] = {0};

	qc_assert_exclusive(st);
	purge_complete_last(st, queue);
	qc_partition_touch(st, partition);
	purge_note_lags(st, queue, lags);
	queue->visible -= partition->visible;
	for (QcRef ref = queue->groups; ref != 0; ref = QC_AT(st, QcGroup, ref)->next)
		purge_adjust_group(st, partition, QC_AT(st, QcGroup, ref), false);
	purge_drop_below(st, partition, purge_first_kept(st, partition, kept, &(PurgeVerdicts) {0}), kept.time, kept.call);
	if (kept.call != NULL)
		qc_call_end(st, kept.call);
	queue->visible += partition->visible;
	purge_count_rest(st, partition);
	purge_count_removed(st, queue, lags);
}

bool
qc_purge_under_way(const QcState *st, const QcPartition *partition)
{
	const QcCursor *cursor = QC_AT(st, QcCursor, partition->cursors);

	while (cursor != NULL && !cursor->purging)
		cursor = QC_AT(st, QcCursor, cursor->next);
	return cursor != NULL;
}

/* Is the entry undecided, with messages in this queue? */
static bool
purge_meets_entry(QcState *st, const QcQueue *queue, const QcUnsettled *unsettled)
{
	QcRef		of_queue = QC_REF(st, queue);
	QcRef		ref = purge_is_undecided(unsettled) ? unsettled->pendings : 0;

	while (ref != 0 &&
		   QC_AT(st, QcPartition, QC_AT(st, QcPending, ref)->partition)->queue != of_queue)
		ref = QC_AT(st, QcPending, ref)->of_unsettled;
	return ref != 0;
}

/* Has the entry's transaction another such entry after it, or before it? */
static bool
purge_meets_other_part(QcState *st, const QcQueue *queue, const QcUnsettled *entry, bool after)
{
	const QcUnsettled *other = entry;

	while ((other = QC_AT(st, QcUnsettled, after ? other->all.next : other->all.prev)) != NULL)
	{
		if (other->xid == entry->xid && purge_meets_entry(st, queue, other))
			return true;
	}
	return false;
}

/*
 * Is this the first or the last such entry of its transaction? A transaction may have any number
 * of parts, but the effect has room for only two. They suffice, because parts are settled from one
 * end, so all parts between them are undecided too.
 */
static bool
purge_must_list(QcState *st, const QcQueue *queue, const QcUnsettled *entry)
{
	return purge_meets_entry(st, queue, entry) &&
		!(purge_meets_other_part(st, queue, entry, false) && purge_meets_other_part(st, queue, entry, true));
}

/*
 * Count the entries that a purge effect lists, and write them unless `w` is NULL. The first and
 * last parts of the purging transaction `xid` are listed without a look at their messages.
 */
static uint32_t
purge_list_entries(QcState *st, const QcQueue *queue, uint64_t xid, QcWriter *w)
{
	const QcUnsettled *last = QC_AT(st, QcUnsettled, st->unsettled.tail);
	bool		first = true;
	uint32_t	n = 0;

	/* The unsettled entries may be thousands of parts that push nothing. */
	if (queue->nappending == 0)
		return 0;
	while (last != NULL && (last->xid != xid || last->pendings == 0))
		last = QC_AT(st, QcUnsettled, last->all.prev);
	for (QcUnsettled *unsettled = QC_AT(st, QcUnsettled, st->unsettled.head); unsettled != NULL;
		 unsettled = QC_AT(st, QcUnsettled, unsettled->all.next))
	{
		QcPurgeItem item = {.seq = unsettled->seq};
		bool		own = xid != 0 && unsettled->xid == xid && unsettled->pendings != 0;

		qc_step(st);
		if (own ? !first && unsettled != last : !purge_must_list(st, queue, unsettled))
			continue;
		first &= !own;
		n++;
		if (w != NULL)
			qc_effect_put_item(w, QC_EFFECT_PURGE, &item);
	}
	return n;
}

/* Has the partition at most two pending appends? A purge effect always has room for so many. */
static bool
purge_has_few_pendings(const QcState *st, const QcPartition *partition)
{
	const QcPending *first = QC_AT(st, QcPending, partition->pending.head);

	return first == NULL || first->of_partition.next == 0 || first->of_partition.next == partition->pending.tail;
}

/*
 * Like purge_list_entries, for the purge of such a partition. It lists every undecided entry with
 * messages there, and so need not walk over the parts of a large transaction.
 */
static uint32_t
purge_list_pendings(const QcState *st, const QcPartition *partition, QcWriter *w)
{
	uint32_t	n = 0;

	for (const QcPending *pending = QC_AT(st, QcPending, partition->pending.head); pending != NULL;
		 pending = QC_AT(st, QcPending, pending->of_partition.next))
	{
		QcPurgeItem item = {.seq = pending->seq};

		if (pending->settled != 0 || !pending->joint)
			continue;
		n++;
		if (w != NULL)
			qc_effect_put_item(w, QC_EFFECT_PURGE, &item);
	}
	return n;
}

void
qc_purge_put(QcState *st, const QcQueue *queue, const QcPurge *purge, QcWriter *w)
{
	const QcUnsettled *request = qc_unsettled_by_seq(st, purge->entry);
	const QcPartition *partition = purge->partition == 0 ? NULL : qc_resident_by_id(st, purge->partition);
	uint64_t	xid = request == NULL ? 0 : request->xid;

	qc_assert_locked(st);
	if (partition != NULL && purge_has_few_pendings(st, partition))
	{
		qc_effect_put(w, QC_EFFECT_PURGE, purge, purge_list_pendings(st, partition, NULL));
		(void) purge_list_pendings(st, partition, w);
		return;
	}
	qc_effect_put(w, QC_EFFECT_PURGE, purge, purge_list_entries(st, queue, xid, NULL));
	(void) purge_list_entries(st, queue, xid, w);
}

/* Count the group's postponed messages. Among many flights, those count too whose timers are just about to fire. */
static uint64_t
purge_count_postponed(const QcState *st, const QcGroup *group, int64_t now)
{
	uint64_t	n = 0;

	if (group->ndormant == 0 || group->nflights > QC_PURGE_MANY_FLIGHTS)
		return group->ndormant;
	for (const QcCursor *cursor = NULL; (cursor = purge_next_postponing(st, group, cursor)) != NULL;)
	{
		for (const QcFlight *flight = QC_AT(st, QcFlight, cursor->flights.head); flight != NULL; flight = QC_AT(st, QcFlight, flight->of_cursor.next))
			n += flight->dormant && qc_flight_postponed(flight, now);
	}
	return n;
}

uint64_t
qc_purge_count_queue(QcState *st, const QcQueue *queue, int64_t now)
{
	uint64_t	most = 0;

	qc_assert_locked(st);
	for (QcGroup *group = QC_AT(st, QcGroup, queue->groups); group != NULL;
		 group = QC_AT(st, QcGroup, group->next))
	{
		uint64_t	n = group->nready + group->nwaiting + group->unscanned - purge_count_postponed(st, group, now);

		if (group->state == QC_GROUP_LIVE && n > most)
			most = n;
	}
	return most;
}

/* Return the queue's live group with the lowest id from this one on, or NULL. */
static const QcGroup *
purge_group_from(const QcState *st, const QcQueue *queue, uint64_t id)
{
	const QcGroup *first = NULL;

	for (const QcGroup *group = QC_AT(st, QcGroup, queue->groups); group != NULL; group = QC_AT(st, QcGroup, group->next))
	{
		if (group->state == QC_GROUP_LIVE && group->id >= id && (first == NULL || group->id < first->id))
			first = group;
	}
	return first;
}

/* Count a slice of the cursor's flights that a purge would take. Returns true if there are more. */
static bool
purge_count_flights(const QcState *st, const QcCursor *cursor, int64_t now, QcPurgeCount *count)
{
	const QcFlight *flight;

	if (!cursor->untried || cursor->nwaiting == 0)
	{
		count->flights = cursor->nflights - cursor->nleased;
		return false;
	}
	flight = qc_cursor_seek(st, cursor, count->position);
	for (int i = 0; flight != NULL && i < QC_PURGE_MANY_FLIGHTS; i++, flight = QC_AT(st, QcFlight, flight->of_cursor.next))
	{
		count->flights += flight->state != QC_FLIGHT_LEASED && !qc_flight_postponed(flight, now);
		count->position = flight->position + 1;
	}
	return flight != NULL;
}

bool
qc_purge_count_partition(QcState *st, QcPartition *partition, int64_t now, QcPurgeCount *count)
{
	const QcGroup *group = purge_group_from(st, QC_AT(st, QcQueue, partition->queue), count->group);
	const QcCursor *cursor;
	uint64_t	n;

	qc_assert_exclusive(st);
	if (group == NULL)
		return false;
	if (group->id != count->group)
		*count = (QcPurgeCount) {.most = count->most, .group = group->id};
	qc_partition_touch(st, partition);
	cursor = qc_cursor_of(st, partition, group);
	if (cursor == NULL || cursor->fetch == QC_UNSET)
		n = qc_group_scanning(group) ? partition->visible : 0;
	else if (purge_count_flights(st, cursor, now, count))
		return true;
	else
		n = qc_partition_count(st, partition, cursor->fetch) + count->flights;
	*count = (QcPurgeCount) {.most = n > count->most ? n : count->most, .group = group->id + 1};
	return purge_group_from(st, QC_AT(st, QcQueue, partition->queue), count->group) != NULL;
}
