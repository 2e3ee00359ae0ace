/*
 * copies.c
 *		Finding the copies of a message, and looking at them (copies.h).
 */
#include "pg/group/copies.h"

#include "access/xlog.h"
#include "miscadmin.h"
#include "storage/procarray.h"

#include "pg/base/times.h"
#include "pg/files/sleepers.h"
#include "pg/group/progress.h"
#include "pg/read/search.h"
#include "pg/group/ttl.h"
#include "pg/shared/shmem.h"
#include "pg/shared/wall_offset.h"
#include "pg/xact/stage_answer.h"
#include "pg/xact/xact_leases.h"

#include "core/delivery/attempt.h"
#include "core/delivery/flight.h"
#include "core/delivery/letters.h"
#include "core/delivery/locked.h"
#include "core/delivery/purge.h"
#include "core/delivery/side_queue.h"
#include "core/state/range.h"

/* ---- one copy ---- */

/*
 * Unless it is a retry, a flight counts as ready or delayed, as it does for the consumers.
 * `wall_offset` is the wall clock minus the monotonic one.
 */
void
qlog_holder_describe(QlogHolder *holder, uint64 group, const QcFlight *flight, int64 wall_offset)
{
	const QcLease *lease = flight == NULL ? NULL : QC_AT(qlog_state, QcLease, flight->lease);
	uint64		time = 0;

	*holder = (QlogHolder) {.group = group, .state = QLOG_STATE_READY, .visible_at = QLOG_SINCE_PUSH, .not_before = PG_INT64_MIN};
	if (flight == NULL)
		return;
	holder->attempt = flight->attempt;
	holder->failure = qlog_failure_of(flight);
	holder->state = qc_flight_retries(flight) ? QLOG_STATE_RETRYING : QLOG_STATE_READY;
	if (lease != NULL)
	{
		holder->state = QLOG_STATE_LEASED;
		holder->lease = lease->id;
		holder->lease_owner = lease->owner;
		holder->pinner = flight->pinner;
		holder->withdrawn = qc_flight_is_withdrawn(qlog_state, flight);
		holder->leased_at = lease->leased_at;
		holder->lease_us = lease->lease_us;
		holder->visible_at = lease->owner != 0 ? 0 : lease->deadline + wall_offset;
		time = lease->id + (uint64) lease->deadline;
	}
	else if (flight->state == QC_FLIGHT_EXHAUSTED)
	{
		holder->state = QLOG_STATE_RETRYING;
		holder->visible_at = 0;
		time = 1;
	}

	/* A flight that waits without a time of its own is only parked or withheld. */
	else if (flight->state == QC_FLIGHT_WAITING && !qc_flight_parked(flight) && flight->due != 0)
	{
		holder->state = qc_flight_is_paused(flight) ? QLOG_STATE_PAUSED : qc_flight_retries(flight) ? QLOG_STATE_RETRYING : QLOG_STATE_DELAYED;
		holder->visible_at = flight->due;
		time = (uint64) flight->due;
	}

	/*
	 * pgmq's vt stays at the end of the last read. A checkpoint does not store that time once it
	 * has passed.
	 */
	else if (flight->attempt > 0 && flight->due > 0 &&
			 qc_queue_numbered(QC_AT(qlog_state, QcQueue, QC_AT(qlog_state, QcGroup, QC_AT(qlog_state, QcCursor, flight->cursor)->group)->queue)))
		holder->visible_at = flight->due;

	/* This is 0 for a flight that was only offered, as for a message without one. */
	holder->version = (uint32) qc_hash_id(qc_hash_id(time) + flight->attempt);
}

void
qlog_copy_init(QlogCopy *copy, uint64 queue, uint64 partition, uint64 position, const uint8 *id)
{
	memset(copy, 0, offsetof(QlogCopy, holders));
	copy->queue = queue;
	copy->loc.partition = partition;
	copy->loc.position = position;
	copy->only = QLOG_ALL_GROUPS;
	memcpy(copy->id, id, QC_ID_SIZE);
}

void
qlog_copy_describe(QlogCopy *copy, const QcMessage *message)
{
	const QcQueue *queue;
	const QcGroup *group;

	copy->seq = qlog_fetch_seq();
	copy->created_at = qlog_fetch_created_at();
	copy->expired = qlog_ttl_is_over(message);
	copy->imported = (message->flags & QC_FRAME_IMPORTED) != 0;
	copy->dedup = message->dedup_len > 0;
	if (copy->dedup)
		qc_frame_hash(message, copy->hash);
	if (!qc_message_has_group(message))
		return;
	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, copy->queue);
	group = queue == NULL ? NULL : qc_group_by_name(qlog_state, queue, (const char *) message->group, message->group_len);
	copy->only = group == NULL ? QLOG_NO_SUCH_GROUP : group->id;
	qlog_unlock_state();
}

/* Is the copy's entry unsettled? If so, note it. Otherwise *aborted tells whether the partition has yet to learn of its rollback. */
static bool
copies_is_undecided(QlogCopy *copy, const QcPartition *partition, bool *aborted)
{
	const QcPending *pending = copy->loc.position < partition->stable ? NULL : QC_AT(qlog_state, QcPending, partition->pending.head);
	const QcUnsettled *entry;

	while (pending != NULL && copy->loc.position - pending->first >= pending->count)
		pending = QC_AT(qlog_state, QcPending, pending->of_partition.next);
	*aborted = pending != NULL && pending->settled == QC_PENDING_ABORTED;
	if (pending == NULL || pending->settled != 0)
		return false;
	entry = qc_unsettled_by_seq(qlog_state, pending->seq);
	copy->falls_due = entry != NULL && entry->moved;
	copy->xid = entry == NULL ? InvalidTransactionId : (TransactionId) entry->xid;
	return true;
}

/* Decide copy->arrival, and return the item of a delayed message. */
static const QcSideItem *
copies_find_arrival(QlogCopy *copy, const QcPartition *partition)
{
	uint64		position = copy->loc.position;
	const QcSideItem *item = NULL;
	bool		aborted;

	if (copies_is_undecided(copy, partition, &aborted))
		copy->arrival = QLOG_UNDECIDED;
	else if (partition->side == QC_SIDE_DELAY)
	{
		item = qc_side_find(qlog_state, partition, position);
		copy->arrival = item != NULL && item->state == QC_SIDE_ITEM_LIVE ? QLOG_ARRIVED : QLOG_ABSENT;
	}
	else if (partition->side == QC_SIDE_DEAD)
		copy->arrival = qc_letters_has(qlog_state, partition, position) ? QLOG_ARRIVED : QLOG_ABSENT;
	else if (!aborted && position >= qc_partition_start(qlog_state, partition) && position < partition->next &&
			 qc_skip_aborted(qlog_state, partition, position) == position)
		copy->arrival = position < partition->stable ? QLOG_ARRIVED : QLOG_BEHIND;
	return item;
}

/* Add the group as a holder of a delayed message or a dead letter, if that waits for it. NULL stands for the groups to come. */
static void
copies_add_side_holder(QlogCopy *copy, const QcPartition *partition, const QcSideItem *item, const QcGroup *group)
{
	QlogHolder *holder = &copy->holders[copy->n];
	bool		dead = partition->side == QC_SIDE_DEAD;

	/*
	 * A delayed message waits for every group, but a dead letter only for the one in which it
	 * died.
	 */
	if (copy->arrival != QLOG_ARRIVED || (dead && (group == NULL || group->dead_partition != partition->id)))
		return;
	qlog_holder_describe(holder, group == NULL ? QC_NO_GROUP : group->id, NULL, 0);
	holder->state = dead ? QLOG_STATE_DEAD : QLOG_STATE_DELAYED;
	holder->visible_at = dead ? 0 : (int64) item->origin;
	copy->n++;
}

/* The same for a copy in any partition: add the group unless it has finished the copy. */
static void
copies_add_holder(QlogCopy *copy, const QcPartition *partition, const QcSideItem *item, const QcGroup *group)
{
	QlogHolder *holder = &copy->holders[copy->n];
	uint64		id = group == NULL ? QC_NO_GROUP : group->id;
	QlogGroupProgress progress;
	const QcFlight *flight;

	if (partition->side != QC_SIDE_NONE)
	{
		copies_add_side_holder(copy, partition, item, group);
		return;
	}
	progress = qlog_group_progress(group, partition);
	flight = progress.cursor == NULL ? NULL : qc_cursor_flight(qlog_state, progress.cursor, copy->loc.position);

	/* A seek or a purge has not reached this cursor yet, and will end the flight. */
	if (flight != NULL && progress.stale && !qc_flight_outlives_purge(qlog_state, flight))
		flight = NULL;

	/*
	 * A flight holds even a purged message. Without one, the copy must exist and lie ahead of the
	 * cursor.
	 */
	if (flight == NULL && (copy->arrival < QLOG_BEHIND || copy->loc.position < progress.fetch))
		return;
	qlog_holder_describe(holder, id, flight, flight != NULL && flight->lease != 0 ? qlog_wall_offset() : 0);
	copy->delivered |= flight != NULL;
	if (progress.by_time)
		holder->not_before = progress.time;
	copy->n++;
}

/* A shared log also holds messages of other queues. */
QcPartition *
qlog_copy_look_locked(QlogCopy *copy)
{
	QcPartition *partition = qlog_rouse_id(copy->loc.partition);
	const QcQueue *queue = partition == NULL ? NULL : QC_AT(qlog_state, QcQueue, partition->queue);
	const QcSideItem *item;

	copy->arrival = QLOG_ABSENT;
	copy->delivered = false;
	copy->n = 0;
	if (queue == NULL || queue->id != copy->queue || queue->state == QC_QUEUE_DEAD)
		return NULL;
	item = copies_find_arrival(copy, partition);
	copy->side = partition->side;
	copy->target = partition->side == QC_SIDE_NONE ? partition->id : item != NULL ? item->target : 0;
	copy->ngroups = queue->ngroups;
	copy->loc.location.log = queue->log_id;
	for (const QcGroup *group = QC_AT(qlog_state, QcGroup, queue->groups); group != NULL && copy->n < QC_GROUPS_MAX;
		 group = QC_AT(qlog_state, QcGroup, group->next))
	{
		/* The other groups only pass over a message that is for one group, so they do not count. */
		if (group->state == QC_GROUP_LIVE && (copy->only == QLOG_ALL_GROUPS || copy->only == group->id))
			copies_add_holder(copy, partition, item, group);
	}
	if (queue->ngroups == 0 && copy->only == QLOG_ALL_GROUPS)
		copies_add_holder(copy, partition, item, NULL);
	return partition;
}

/* This also locates the record, unless that is known. */
bool
qlog_copy_look(QlogCopy *copy)
{
	QcPartition *partition;
	QcRef		hint = 0;

	qlog_lock_state_shared();
	partition = qlog_copy_look_locked(copy);
	if (partition != NULL && copy->loc.location.file == 0)
		qlog_locate(partition, copy->loc.position, 0, &hint, &copy->loc);
	qlog_unlock_state();
	return partition != NULL;
}

void
qlog_copy_read(QlogCopy *copy)
{
	QcMessage	message;
	int64		created_at;

	if (qlog_copy_look(copy) && copy->n > 0 && qlog_fetch_if_there(&copy->loc, &message, &created_at))
		qlog_copy_describe(copy, &message);
}

const QlogHolder *
qlog_copy_holder(const QlogCopy *copy, uint64 group)
{
	for (uint32 i = 0; i < copy->n; i++)
	{
		if (group == QLOG_ALL_GROUPS || copy->holders[i].group == group)
			return &copy->holders[i];
	}
	return NULL;
}

/* ---- all copies ---- */

/* One search. */
typedef struct Lookup
{
	uint64		queue;
	List	   *copies;
} Lookup;

/* QlogSearchVisit: note a copy unless it is known, and go on. */
static bool
copies_note(void *context, const QlogLocation *loc, const QcMessage *message)
{
	Lookup	   *lookup = context;
	QlogCopy   *copy;
	ListCell   *cell;

	foreach(cell, lookup->copies)
	{
		copy = lfirst(cell);
		if (copy->loc.partition == loc->partition && copy->loc.position == loc->position)
			return false;
	}
	copy = palloc(sizeof(QlogCopy));
	qlog_copy_init(copy, lookup->queue, loc->partition, loc->position, message->id);
	copy->loc = *loc;
	qlog_copy_describe(copy, message);
	lookup->copies = lappend(lookup->copies, copy);
	return false;
}

static int
copies_compare(const ListCell *a, const ListCell *b)
{
	const QlogCopy *x = lfirst(a);
	const QlogCopy *y = lfirst(b);

	return (x->seq > y->seq) - (x->seq < y->seq);
}

/*
 * That is so for a moment when a message falls due, and between the parts of a large commit. A standby has
 * settled what its snapshot sees (F6), and may pause before it settles more.
 */
bool
qlog_copy_is_in_transit(const QlogCopy *copy)
{
	return copy->arrival == QLOG_UNDECIDED &&
		(copy->falls_due || (TransactionIdIsValid(copy->xid) && !RecoveryInProgress() && !TransactionIdIsInProgress(copy->xid)));
}

/* Look at all copies in one hold, so that a move shows in both of its places or in neither. */
static void
copies_look(List *copies)
{
	QlogPause	pause = {0};
	ListCell   *cell;

	list_sort(copies, copies_compare);
	for (;;)
	{
		bool		in_transit = false;

		qlog_lock_state_shared();
		foreach(cell, copies)
			(void) qlog_copy_look_locked(lfirst(cell));
		qlog_unlock_state();
		foreach(cell, copies)
			in_transit |= qlog_copy_is_in_transit(lfirst(cell));
		if (!in_transit)
			return;
		qlog_pause_for_commit(&pause);
	}
}

/* A copy that some group has finished may have moved between the search and the look. So search until nothing new turns up. */
static List *
copies_find(uint64 queue, uint64 log, const uint8 *id, uint64 number)
{
	Lookup		lookup = {queue, NIL};

	for (int known = 0;; known = list_length(lookup.copies))
	{
		const QlogCopy *newest;

		if (id != NULL)
			(void) qlog_search(log, id, copies_note, &lookup);
		else
			(void) qlog_search_number(log, number, copies_note, &lookup);
		if (list_length(lookup.copies) == known)
			return lookup.copies;
		copies_look(lookup.copies);
		newest = llast(lookup.copies);
		if (newest->n >= Max(newest->ngroups, 1) || !qlog_copies_may_move(queue))
			return lookup.copies;
	}
}

List *
qlog_copies(uint64 queue, uint64 log, const uint8 *id)
{
	return copies_find(queue, log, id, 0);
}

List *
qlog_copies_numbered(uint64 queue, uint64 log, uint64 number)
{
	return copies_find(queue, log, NULL, number);
}

bool
qlog_copies_may_move(uint64 id)
{
	const QcQueue *queue;
	bool		may;

	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, id);
	may = queue != NULL && queue->delay_partition != 0;
	for (const QcGroup *group = queue == NULL ? NULL : QC_AT(qlog_state, QcGroup, queue->groups); group != NULL && !may;
		 group = QC_AT(qlog_state, QcGroup, group->next))
		may = group->dead_partition != 0;
	qlog_unlock_state();
	return may;
}

/* ---- the current transaction ---- */

/* An ack overrides every request, and so does a reject unless the request came after it. */
QlogFate
qlog_copy_fate(uint64 queue, const uint8 *id, const QlogLocation *loc, const QlogHolder *holder, uint32 before, int64 *due)
{
	const QlogFinish *request;

	if (holder->lease != 0 && qlog_stage_is_done(holder->lease, loc->partition, loc->position))
	{
		const QlogDone *reject = qlog_stage_find_reject(holder->lease, loc->partition, loc->position);

		if (reject == NULL)
			return QLOG_ENDED;
		if (!qlog_stage_overrides_reject(reject, before))
			return QLOG_REJECTED;
	}
	if (holder->state == QLOG_STATE_DEAD)
		return qlog_stage_is_taken(loc->partition, loc->position) ? QLOG_ENDED : QLOG_UNTOUCHED;
	if (before == 0 || (request = qlog_stage_find_finish_before(queue, id, loc->partition, loc->position, holder->group, before)) == NULL)
		return QLOG_UNTOUCHED;
	*due = request->due;
	if (request->dies)
		return QLOG_KILLED;
	return *due == QLOG_DELETE ? QLOG_ENDED : QLOG_RESCHEDULED;
}

bool
qlog_copy_stays(const QlogCopy *copy, const QlogHolder *holder)
{
	int64		due;

	return holder->state != QLOG_STATE_DEAD &&
		qlog_copy_fate(copy->queue, copy->id, &copy->loc, holder, qlog_stage_finishes(), &due) <= QLOG_RESCHEDULED;
}
