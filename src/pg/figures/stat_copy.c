/*
 * stat_copy.c
 *		Copying the figures for the views out of the state (stat_copy.h).
 */
#include "pg/figures/stat_copy.h"

#include "miscadmin.h"
#include "utils/timestamp.h"

#include "pg/base/settings.h"
#include "pg/base/stop.h"
#include "pg/base/times.h"
#include "pg/shared/prefault.h"
#include "pg/shared/shmem.h"
#include "pg/files/sleepers.h"
#include "pg/shared/wall_offset.h"

#include "core/delivery/back_off.h"
#include "core/delivery/overdue.h"
#include "core/delivery/purge.h"
#include "core/delivery/rate.h"
#include "core/delivery/volume.h"
#include "core/state/band.h"
#include "core/state/group_definition.h"
#include "core/state/walk.h"

const QcQueue *
qlog_stat_copy_name(uint64 id, QlogStatName *name)
{
	const QcQueue *queue = qc_queue_by_id(qlog_state, id);

	qc_assert_locked(qlog_state);
	if (queue == NULL || (queue->state != QC_QUEUE_LIVE && queue->state != QC_QUEUE_DROPPING))
		return NULL;
	name->owner = queue->owner;
	name->flags = queue->flags;
	name->name_len = queue->name_len;
	memcpy(name->name, qc_name_at(qlog_state, queue->name), queue->name_len);
	return queue;
}

/* Copy what is known of a group's consumers and their failures. The caller holds the state lock. */
static void
stat_copy_consumers(const QcGroup *group, QlogStatGroup *row)
{
	const QcPartition *letters = group->dead_partition == 0 ? NULL : qc_resident_by_id(qlog_state, group->dead_partition);
	const QcLease *lease = QC_AT(qlog_state, QcLease, group->leases.head);

	row->last_poll = Max(group->last_poll, group->last_pop);
	row->waiting = group->nlisted;
	row->in_flight = group->nflights;
	row->failures = group->failures;
	row->last_failure = group->last_failure;
	row->was_refused = group->was_refused;
	row->has_held_keys = group->has_held_keys;

	/* Most groups need no clock. */
	row->outage_us = group->refused_since == 0 ? -1 : qc_back_off_duration(group, qlog_now());
	row->back_off_us = group->allowance.backs_off ? Max(qc_rate_until(group) - qlog_monotonic(), 1) : 0;
	row->dead = letters == NULL ? 0 : letters->visible;
	row->last_death = letters == NULL ? 0 : letters->last_push;
	row->leased_since = lease == NULL ? 0 : lease->leased_at;
}

/* Name the option that keeps all messages from a group now, or return NULL. The caller holds the state lock. */
static const char *
stat_reached_limit(const QcGroup *group)
{
	if (qc_group_room(qlog_state, group) == 0)
		return "concurrency_limit";
	if (!group->allowance.throttled || group->allowance.backs_off)
		return NULL;
	return group->allowance.for_partitions ? "partition_rate_limit" : "rate_limit";
}

/* Copy a group's counters. The caller holds the state lock. */
static void
stat_copy_group(const QcGroup *group, QlogStatGroup *row)
{
	qc_assert_locked(qlog_state);
	row->name_len = group->name_len;
	memcpy(row->name, qc_name_at(qlog_state, group->name), group->name_len);
	row->id = group->id;
	row->queue = QC_AT(qlog_state, QcQueue, group->queue)->id;
	row->lag = qc_group_lag(group);
	row->backlog = (QcBacklog) {0};
	qc_view_group(qlog_state, group, &row->backlog);
	row->leased = group->nleased;
	row->acked = group->acked;
	row->redelivered = group->redelivered;
	row->last_pop = group->last_pop;
	row->full = group->nfull;
	row->is_paused = qc_group_is_paused(qlog_state, group);
	row->own_options = qc_group_own_options(qlog_state, group);
	row->options = *qc_group_options(qlog_state, group);
	row->at_limit = stat_reached_limit(group);
	stat_copy_consumers(group, row);
	row->held_up = row->backlog.blocked > 0 || group->nwaiting > 0 || group->lacks != 0 ||
		QC_AT(qlog_state, QcQueue, group->queue)->nappending > 0;
}

/* The first few candidates of a partial search. They have been chosen for different reasons, so each is dated by itself. */
typedef struct StatSample
{
	uint32		n;
	QlogLocation locs[3];
} StatSample;

/* The caller holds the state lock. */
static void
stat_note_sample(StatSample *sample, const QcCandidates *found)
{
	sample->n = Min(found->n, lengthof(sample->locs));
	for (uint32 i = 0; i < sample->n; i++)
	{
		QcView		view = found->views[i];

		qlog_locate(view.partition, view.position, 0, &view.hint, &sample->locs[i]);
	}
}

/* No lock may be held. */
static int64
stat_oldest_of_sample(const StatSample *sample)
{
	int64		oldest = PG_INT64_MAX;

	for (uint32 i = 0; i < sample->n; i++)
	{
		int64		pushed_at;

		if (qlog_fetch_time(&sample->locs[i], &pushed_at))
			oldest = Min(oldest, qlog_told(pushed_at));
	}
	return oldest;
}

int64
qlog_stat_oldest(const QlogStatGroup *row, QlogAgeAllowance *allowance)
{
	const QcGroup *group;
	QcCandidates found;
	StatSample	sample;
	QlogAges	ages;
	int64		oldest;
	int64		of_sample;

	if (row->lag == 0)
		return PG_INT64_MAX;
	qlog_lock_state_shared();
	group = qc_walk_find_group(qlog_state, row->queue, row->id);
	sample.n = ages.n = 0;
	ages.allowance = allowance;
	if (group != NULL)
	{
		qc_view_oldest(qlog_state, group, &found);
		if (found.is_partial)
			stat_note_sample(&sample, &found);

		/* Each priority may add a candidate, and these are too many to be read one by one. */
		if (found.n > sample.n)
			qlog_ages_note(&ages, QLOG_AGE_UNFINISHED, group, &found);
	}
	qlog_unlock_state();
	oldest = qlog_ages_oldest(&ages);
	of_sample = stat_oldest_of_sample(&sample);
	return Min(oldest, of_sample);
}

int64
qlog_stat_oldest_next(uint64 id, QlogAgeAllowance *allowance)
{
	const QcQueue *queue;
	const QcGroup *first;
	QcCandidates found;
	QlogAges	ages;

	found.n = ages.n = 0;
	ages.allowance = allowance;
	found.is_partial = false;
	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, id);
	first = queue == NULL || queue->state == QC_QUEUE_DEAD ? NULL : QC_AT(qlog_state, QcGroup, queue->groups);
	for (const QcGroup *group = first; group != NULL && found.n < QC_GROUPS_MAX;
		 group = QC_AT(qlog_state, QcGroup, group->next))
	{
		if (group->state == QC_GROUP_LIVE)
			found.n += qc_view_next(qlog_state, group, &found.views[found.n]);
	}
	if (first != NULL)
		qlog_ages_note(&ages, QLOG_AGE_NEXT, first, &found);
	qlog_unlock_state();
	return qlog_ages_oldest(&ages);
}

/*
 * Find since when the group's longest-waiting message has been waiting for a consumer. `id` is the
 * queue, and `row` a copy of the group. A message waits from its push, or from the end of its
 * delay or backoff. With `any_message`, find the push of the oldest unfinished message instead.
 *
 * The result's `since` is PG_INT64_MAX if there is no such message. Its other fields count the
 * retries of failed batches and the messages behind them (core/delivery/overdue.h).
 */
QlogStatOverdue
qlog_stat_overdue(uint64 id, const QlogStatGroup *row, bool any_message, QlogAgeAllowance *allowance)
{
	QcOverdue	walk = {.any_message = any_message};
	int64		since = PG_INT64_MAX;
	int64		outranked_since = PG_INT64_MAX;

	/*
	 * Walk over the group's partitions, a slice at a time, so that the state lock is held only
	 * briefly.
	 */
	for (bool more = row->lag > 0; more;)
	{
		const QcGroup *group;
		QcCandidates found;
		QlogAges	ages;
		int64		pushed_at;

		CHECK_FOR_INTERRUPTS();
		ages.n = 0;
		ages.allowance = allowance;
		qlog_lock_state_shared();
		group = qc_walk_find_group(qlog_state, id, row->id);
		more = group != NULL && qc_overdue_step(qlog_state, group, &walk, &found);
		if (group != NULL)
			qlog_ages_note(&ages, any_message ? QLOG_AGE_UNFINISHED : QLOG_AGE_UNDELIVERED, group, &found);
		qlog_unlock_state();

		/* The push time of the slice's oldest message must be read from the log, without the lock. */
		pushed_at = qlog_ages_oldest(&ages);
		since = Min(since, pushed_at);

		/*
		 * A message that is due for another delivery has waited since it fell due. That time is
		 * lost (0) if it lies before the server's start, and then we count from the start.
		 */
		if (walk.has_due)
		{
			int64		due = qlog_told(walk.due != 0 ? walk.due : Max(qlog_shared->serves_since, qlog_unix_us(PgStartTime)));

			since = Min(since, due);
		}
		if (!walk.has_ended_tiers)
			outranked_since = since;
	}
	return (QlogStatOverdue) {since, walk.split, walk.behind_split, walk.awaits_token, walk.awaits_place, since != PG_INT64_MAX && since == outranked_since};
}

uint32
qlog_stat_copy_groups(uint64 id, QlogStatName *name, QlogStatGroup *rows)
{
	const QcQueue *queue;
	uint32		n = 0;

	qlog_lock_state_shared();
	queue = qlog_stat_copy_name(id, name);
	for (const QcGroup *group = queue == NULL ? NULL : QC_AT(qlog_state, QcGroup, queue->groups);
		 group != NULL && n < QC_GROUPS_MAX; group = QC_AT(qlog_state, QcGroup, group->next))
	{
		if (group->state == QC_GROUP_LIVE)
			stat_copy_group(group, &rows[n++]);
	}
	qlog_unlock_state();
	return n;
}

/*
 * Copy a partition, with the obstacle for the group `only`, or with the backlog of all groups if
 * that is NULL. The caller holds the state lock.
 */
static void
stat_copy_partition(const QcQueue *queue, const QcPartition *partition, const QlogStatGroup *only,
					QlogStatPartition *row)
{
	const QcUnsettled *blocker = qc_view_blocker(qlog_state, partition);

	qc_assert_locked(qlog_state);
	row->id = partition->id;
	row->name_len = partition->name_len;
	memcpy(row->name, qc_name_at(qlog_state, partition->name), partition->name_len);
	row->first = qc_partition_start(qlog_state, partition);
	row->next = partition->next;
	row->backlog = (QcBacklog) {0};
	row->block = (QcBlock) {.reason = QC_BLOCK_NONE};
	for (const QcGroup *group = QC_AT(qlog_state, QcGroup, queue->groups); group != NULL;
		 group = QC_AT(qlog_state, QcGroup, group->next))
	{
		if (group->state != QC_GROUP_LIVE)
			continue;
		if (only == NULL)
			qc_view_partition(qlog_state, group, partition, &row->backlog);
		else if (group->id == only->id)
			row->block = qc_view_block(qlog_state, group, partition, qlog_now(), qlog_wall_offset());
	}
	row->bytes = partition->bytes;
	row->last_push = partition->last_push;
	row->blocked = blocker != NULL;
	row->blocker = blocker == NULL ? 0 : blocker->pid;
	row->blocked_since = blocker == NULL ? 0 : blocker->since;
}

/*
 * Return the queue's next partition, or NULL. The search for the obstacles of a group passes over the
 * sleepers, unless the whole group is held up. The caller holds the state lock, which may be released.
 */
static const QcPartition *
stat_next_partition(const QcQueue *queue, uint64 after, const QlogStatGroup *only)
{
	const QcGroup *group = only == NULL ? NULL : qc_group_by_id(qlog_state, queue, only->id);

	if (queue->chunks == 0 || (group != NULL && group->lacks == 0 && !qc_group_at_limit(qlog_state, group) && qc_group_delivers(qlog_state, group)))
		return qc_resident_after(qlog_state, queue, after);
	return qlog_rouse_after(queue->id, after);
}

/*
 * Complete row->block, which says what keeps the consumer group `only` from getting messages of
 * this partition of queue `id`. stat_copy_partition examines only a bounded number of messages,
 * and leaves row->block.next nonzero if there are more. We go on a slice at a time, and take the
 * state lock in shared mode for each slice.
 */
static void
stat_finish_block(uint64 id, const QlogStatGroup *only, QlogStatPartition *row)
{
	while (row->block.next != 0)
	{
		const QcGroup *group;
		const QcPartition *partition;
		const QcCursor *cursor;

		CHECK_FOR_INTERRUPTS();
		qlog_lock_state_shared();
		group = qc_walk_find_group(qlog_state, id, only->id);
		partition = qc_resident_by_id(qlog_state, row->id);
		cursor = group == NULL || partition == NULL ? NULL : qc_cursor_of(qlog_state, partition, group);

		/* If the group or the partition has gone meanwhile, nothing is blocked. */
		if (cursor != NULL)
			qc_view_block_on(qlog_state, cursor, &row->block);
		else
			row->block = (QcBlock) {.reason = QC_BLOCK_NONE};
		qlog_unlock_state();
	}
}

/* Could a pop of the group `only` take from this partition now? The caller holds the state lock. */
static bool
stat_offers_messages(const QcQueue *queue, const QcPartition *partition, const QlogStatGroup *only)
{
	const QcGroup *group = only == NULL || partition == NULL ? NULL : qc_group_by_id(qlog_state, queue, only->id);
	QcBacklog	backlog = {0};

	if (group != NULL && group->state == QC_GROUP_LIVE)
		qc_view_partition(qlog_state, group, partition, &backlog);
	return backlog.ready > 0;
}

/* Add the figures of a band to those of its default partition. Of their obstacles, the one that ends first stands for all. */
static void
stat_add_band(QlogStatPartition *row, const QlogStatPartition *band)
{
	uint64		messages = row->block.messages + band->block.messages;

	row->first += band->first;
	row->next += band->next;
	row->backlog.ready += band->backlog.ready;
	row->backlog.blocked += band->backlog.blocked;
	row->bytes += band->bytes;
	row->last_push = Max(row->last_push, band->last_push);
	if (band->blocked && !row->blocked)
	{
		row->blocked = true;
		row->blocker = band->blocker;
		row->blocked_since = band->blocked_since;
	}
	if (band->block.reason != QC_BLOCK_NONE &&
		(row->block.reason == QC_BLOCK_NONE || (band->block.until != 0 && (row->block.until == 0 || band->block.until < row->block.until))))
		row->block = band->block;
	row->block.messages = messages;
}

/* Users know a default partition and its bands as one, so complete its row. Takes the state lock in shared mode for each band. */
static void
stat_add_bands(uint64 id, const QlogStatGroup *only, QlogStatPartition *row)
{
	QlogStatPartition copy = *row;
	bool		delivers = false;

	for (;;)
	{
		const QcQueue *queue;
		const QcPartition *band = NULL;

		CHECK_FOR_INTERRUPTS();
		qlog_lock_state_shared();
		if ((queue = qc_queue_by_id(qlog_state, id)) != NULL && queue->state != QC_QUEUE_DEAD)
		{
			delivers |= stat_offers_messages(queue, qc_resident_by_id(qlog_state, copy.id), only) && copy.block.reason == QC_BLOCK_NONE;
			if ((band = qc_band_after(qlog_state, queue, copy.id)) != NULL)
				stat_copy_partition(queue, band, only, &copy);
		}
		qlog_unlock_state();
		if (band == NULL)
			break;
		stat_finish_block(id, only, &copy);
		stat_add_band(row, &copy);
	}
	if (delivers)
		row->block = (QcBlock) {.reason = QC_BLOCK_NONE};
}

uint32
qlog_stat_copy_partitions(uint64 id, uint64 after, const QlogStatGroup *only, QlogStatName *name, QlogStatPartition *rows)
{
	const QcQueue *queue;
	const QcPartition *partition = NULL;
	uint64		base = 0;		/* of the queue's bands, if it has some */
	uint32		n = 0;

	qlog_lock_state_shared();
	queue = qlog_stat_copy_name(id, name);
	if (queue != NULL && queue->nbands > 0)
		base = queue->default_partition_id;
	while (queue != NULL && n < QC_WALK_SLICE && (partition = stat_next_partition(queue, after, only)) != NULL && !qc_is_band(partition->id))
	{
		after = partition->id;
		if (partition->side == QC_SIDE_NONE)
			stat_copy_partition(queue, partition, only, &rows[n++]);
	}
	qlog_unlock_state();
	for (uint32 i = 0; i < n; i++)
	{
		stat_finish_block(id, only, &rows[i]);
		if (rows[i].id == base)
			stat_add_bands(id, only, &rows[i]);
	}
	QLOG_STOP("between-partitions");
	return n;
}

/*
 * Note the message that the default group's next pop would take first. The exporters promise that group, so
 * the named ones count only without it. The caller holds the state lock.
 */
static void
stat_note_next_message(const QcQueue *queue, QlogStatQueue *row)
{
	const QcGroup *group = qc_group_default(qlog_state, queue);
	QcView		next;

	qc_assert_locked(qlog_state);
	row->has_next = group != NULL && qc_view_next(qlog_state, group, &next);
	if (row->has_next)
		qlog_locate(next.partition, next.position, 0, &next.hint, &row->next);
	row->named_next_by = 0;
	for (const QcGroup *named = group != NULL ? NULL : QC_AT(qlog_state, QcGroup, queue->groups);
		 named != NULL && row->named_next_by == 0; named = QC_AT(qlog_state, QcGroup, named->next))
	{
		if (named->state == QC_GROUP_LIVE && qc_view_next(qlog_state, named, &next))
			row->named_next_by = next.partition->last_push;
	}
}

/* Copy a queue and the sums over its groups. The caller holds the state lock. */
static void
stat_copy_queue(const QcQueue *queue, QlogStatQueue *row)
{
	const QcLog *log = QC_AT(qlog_state, QcLog, queue->log);

	qc_assert_locked(qlog_state);
	row->queue = *queue;
	memcpy(row->name, qc_name_at(qlog_state, queue->name), queue->name_len);
	row->backlog = (QcBacklog) {0};
	row->depth = qc_view_depth(qlog_state, queue);
	row->leased = row->waiting = row->nwaiters = row->wakeups = 0;
	for (const QcGroup *group = QC_AT(qlog_state, QcGroup, queue->groups); group != NULL;
		 group = QC_AT(qlog_state, QcGroup, group->next))
	{
		qc_view_group(qlog_state, group, &row->backlog);
		row->leased += group->nleased;
		row->waiting += group->nwaiting;
		row->nwaiters += group->nlisted;
		row->wakeups += group->wakeups;
	}
	row->waiting += queue->delayed + qc_view_moving(qlog_state, queue);
	stat_note_next_message(queue, row);
	row->live_bytes = qc_volume_queue(qlog_state, queue);
	row->bytes = log == NULL ? 0 : log->closed_bytes + log->tail;
}

uint32
qlog_stat_copy_queues(const uint64 *ids, uint32 n, QlogStatQueue *rows)
{
	uint32		copied = 0;

	Assert(n <= QC_WALK_SLICE);
	qlog_lock_state_shared();
	for (uint32 i = 0; i < n; i++)
	{
		QcQueue    *queue = qc_queue_by_id(qlog_state, ids[i]);

		if (queue != NULL &&
			(queue->state == QC_QUEUE_LIVE || queue->state == QC_QUEUE_DROPPING))
			stat_copy_queue(queue, &rows[copied++]);
	}
	qlog_unlock_state();
	return copied;
}

/*
 * Copy a lease with the names of its queue, its group and its first partition. The caller holds
 * the state lock.
 */
static void
stat_copy_lease(const QcLease *lease, QlogStatLease *row)
{
	const QcQueue *queue = QC_AT(qlog_state, QcQueue, lease->queue);
	const QcGroup *group = QC_AT(qlog_state, QcGroup, lease->group);
	const QcFlight *flight = QC_AT(qlog_state, QcFlight, lease->flights.head);
	const QlogConsumer *consumer = qlog_consumer_find(lease->consumer);

	qc_assert_locked(qlog_state);
	row->lease = *lease;
	row->consumer = consumer != NULL ? *consumer : (QlogConsumer) {0};
	row->database = queue->database;
	row->queue_id = queue->id;
	row->owner = queue->owner;
	row->flags = queue->flags;
	row->queue_len = queue->name_len;
	memcpy(row->queue, qc_name_at(qlog_state, queue->name), queue->name_len);
	row->group_len = group->name_len;
	memcpy(row->group, qc_name_at(qlog_state, group->name), group->name_len);
	row->partition_len = 0;
	if (flight != NULL)
	{
		const QcPartition *partition = QC_AT(qlog_state, QcPartition,
											 QC_AT(qlog_state, QcCursor, flight->cursor)->partition);

		row->partition_len = partition->name_len;
		memcpy(row->partition, qc_name_at(qlog_state, partition->name), partition->name_len);
	}
}

static const QcLease *
stat_next_lease(const QlogStatLeaseWalk *walk, const QcLease *lease)
{
	return QC_AT(qlog_state, QcLease, walk->queue == 0 ? lease->all.next : lease->of_group.next);
}

/*
 * Return the lease after the last surviving lease of the previous hold. If none survives, start
 * over. The caller holds the state lock.
 */
static const QcLease *
stat_resume_lease_walk(const QlogStatLeaseWalk *walk, const QcList *list)
{
	qc_assert_locked(qlog_state);
	for (uint32 i = walk->nlast; i-- > 0;)
	{
		const QcLease *lease = qc_lease_listed(qlog_state, walk->last[i]);

		if (lease != NULL)
			return stat_next_lease(walk, lease);
	}
	return QC_AT(qlog_state, QcLease, list->head);
}

/* Resume the walk in its group, or go on to the next group of its queue that has leases. Needs the state lock. */
static const QcLease *
stat_resume_in_queue(QlogStatLeaseWalk *walk)
{
	const QcQueue *queue = qc_queue_by_id(qlog_state, walk->queue);
	const QcGroup *next = NULL;

	for (const QcGroup *group = queue == NULL ? NULL : QC_AT(qlog_state, QcGroup, queue->groups); group != NULL; group = QC_AT(qlog_state, QcGroup, group->next))
	{
		const QcLease *lease = group->id == walk->group ? stat_resume_lease_walk(walk, &group->leases) : NULL;

		if (lease != NULL)
			return lease;
		if (group->id > walk->group && group->leases.head != 0 && (next == NULL || group->id < next->id))
			next = group;
	}
	if (next == NULL)
		return NULL;
	walk->group = next->id;
	return QC_AT(qlog_state, QcLease, next->leases.head);
}

/* Skip leases that only wait to be freed, after a drop or a seek. Needs the state lock. */
static bool
stat_lease_is_shown(const QcLease *lease)
{
	return QC_AT(qlog_state, QcQueue, lease->queue)->state != QC_QUEUE_DEAD && !qc_lease_gone(qlog_state, lease) && lease->nflights > 0;
}

bool
qlog_stat_copy_lease(uint64 id, QlogStatLease *row)
{
	const QcLease *lease;
	bool		is_shown;

	qlog_lock_state_shared();
	lease = qc_lease_listed(qlog_state, id);
	is_shown = lease != NULL && stat_lease_is_shown(lease);
	if (is_shown)
		stat_copy_lease(lease, row);
	qlog_unlock_state();
	return is_shown;
}

bool
qlog_stat_copy_leases(QlogStatLeaseWalk *walk)
{
	const QcLease *lease;
	uint32		n = 0;

	walk->nrows = 0;
	qlog_prefault_private(walk->rows, QC_WALK_SLICE * sizeof(QlogStatLease));
	qlog_prefault_state(QC_WALK_SLICE);
	qlog_lock_state_shared();
	lease = walk->queue == 0 ? stat_resume_lease_walk(walk, &qlog_state->leases) : stat_resume_in_queue(walk);
	for (; lease != NULL && n < QC_WALK_SLICE; lease = stat_next_lease(walk, lease))
	{
		walk->last[n++] = lease->id;
		if (stat_lease_is_shown(lease))
			stat_copy_lease(lease, &walk->rows[walk->nrows++]);
	}
	qlog_unlock_state();
	walk->nlast = n;
	return n > 0;
}
