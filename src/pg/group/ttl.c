/*
 * ttl.c
 *		The time to live of messages, as pops enforce it (ttl.h).
 */
#include "pg/group/ttl.h"

#include "miscadmin.h"

#include "pg/log/append.h"
#include "pg/log/flush.h"
#include "pg/capture/flights.h"

#include "core/delivery/finish.h"
#include "core/delivery/flight.h"
#include "core/delivery/lease.h"
#include "core/delivery/pop.h"
#include "core/state/claim.h"
#include "core/state/walk.h"

#define SLICE_FIRST	4			/* messages of a sweep's first slice; each further one has twice as
								 * many */
#define SLICE_MAX	256			/* messages per hold of the state lock */

/* A message that is delivered before its time to live is over. */
typedef struct TtlLiving
{
	uint64		partition;
	uint64		position;
	int64		expires_at;
} TtlLiving;

/* The place of a sweep, and room for one slice. */
typedef struct TtlSweep
{
	const QlogQueue *queue;
	QlogName	group_name;
	uint64		partition;		/* 0 = any */
	QcRun		runs[SLICE_MAX];
	QlogLocation locs[SLICE_MAX];
} TtlSweep;

/* Expired neighbours become one range, up to the size of a slice. */
bool
qlog_ttl_note(QlogTtl *ttl, const QlogLocation *loc, const QcMessage *message)
{
	bool		foreign = !qc_message_is_for(message, ttl->group_name.text, ttl->group_name.len);
	QcExpireItem *last;

	Assert((message->flags & QLOG_TTL_FLAGS) != 0 && ttl->nexpired + ttl->nliving < ttl->max);
	if (ttl->expired == NULL)
	{
		ttl->expired = palloc(ttl->max * sizeof(QcExpireItem));
		ttl->foreign = palloc(ttl->max * sizeof(bool));
		ttl->living = palloc(ttl->max * sizeof(TtlLiving));
	}
	if (!foreign && !qlog_ttl_is_over(message))
	{
		if (message->flags & QC_FRAME_EXPIRES)
			ttl->living[ttl->nliving++] = (TtlLiving) {loc->partition, loc->position, message->expires_at};
		return false;
	}
	if (!foreign)
	{
		QlogLeasedId expired = qlog_leased_id(loc->partition, loc->position, message);

		qlog_shared_ids_note(&expired, 1);
	}
	last = ttl->nexpired == 0 ? NULL : &ttl->expired[ttl->nexpired - 1];
	if (last != NULL && last->partition == loc->partition && last->first + last->count == loc->position &&
		last->count < SLICE_MAX && ttl->foreign[ttl->nexpired - 1] == foreign)
		last->count++;
	else
	{
		ttl->foreign[ttl->nexpired] = foreign;
		ttl->expired[ttl->nexpired++] = (QcExpireItem) {loc->partition, loc->position, 1, 0};
	}
	return true;
}

/*
 * Has a seek moved the group in this partition since the messages were chosen, or is either of
 * them gone? The caller holds the state lock.
 */
static bool
ttl_was_sought(const QlogTtl *ttl, uint64 id)
{
	QcPartition *partition = qc_partition_by_id(qlog_state, id);
	QcGroup    *group = partition == NULL ? NULL :
		qc_group_by_id(qlog_state, QC_AT(qlog_state, QcQueue, partition->queue), ttl->group);
	QcCursor   *cursor = group == NULL ? NULL : qc_cursor_of(qlog_state, partition, group);

	qc_assert_locked(qlog_state);
	return cursor == NULL || cursor->sought > ttl->seq;
}

/* Is the group about to lose a message, or has another pop come first? The caller holds the state lock exclusively. */
static bool
ttl_is_still_ours(const QlogTtl *ttl, QcPartition *partition, uint64 position)
{
	QcHolders	found;

	qc_finish_holders(qlog_state, partition, position, &found);
	for (const QcHolder *holder = found.holders; holder < found.holders + found.n; holder++)
	{
		const QcLease *lease = holder->flight == NULL ? NULL : QC_AT(qlog_state, QcLease, holder->flight->lease);

		if (holder->group->id == ttl->group && (lease == NULL ? 0 : lease->id) == ttl->lease)
			return true;
	}
	return false;
}

/* Record the ends that are about to be logged. The caller holds the state lock exclusively. */
static void
ttl_capture(const QlogTtl *ttl)
{
	QlogEvent	event = {.kind = QC_PAST_EXPIRED, .queue = qlog_recording(ttl->queue->id, ttl->queue->log, &ttl->queue->options),
		.group = qlog_event_str(ttl->group_name.text, ttl->group_name.len)};

	if (!qlog_capture_begin(&event))
		return;
	for (const QcExpireItem *item = ttl->expired; item < ttl->expired + ttl->nexpired; item++)
	{
		QcPartition *partition = qc_resident_by_id(qlog_state, item->partition);

		for (uint64 position = item->first; partition != NULL && position < item->first + item->count; position++)
		{
			if (ttl_is_still_ours(ttl, partition, position))
				qlog_capture_place(partition->id, qlog_event_partition(partition), position, 0);
		}
	}
}

/*
 * Encode the effect that ends the expired messages. Returns 0, so that nothing is logged, if
 * they were chosen without a lease and a seek or a lock has intervened. The caller holds the state lock.
 */
static uint32
ttl_put(void *context, QcWriter *w)
{
	const QlogTtl *ttl = context;
	QcExpire	expire = {.lease = ttl->lease, .group = ttl->group};
	QcEffectKind kind = ttl->foreign[0] ? QC_EFFECT_PASS : QC_EFFECT_EXPIRE;	/* with the same fields */

	Assert(ttl->nexpired > 0);
	qc_effect_put(w, kind, &expire, ttl->nexpired);
	for (uint32 i = 0; i < ttl->nexpired; i++)
	{
		const QcExpireItem *item = &ttl->expired[i];

		if (ttl->lease == 0 && (ttl_was_sought(ttl, item->partition) || qc_claim_find(qlog_state, item->partition, item->first, item->count) != NULL))
			return 0;
		qc_effect_put_item(w, kind, &ttl->expired[i]);
	}
	if (kind == QC_EFFECT_EXPIRE)
		ttl_capture(ttl);
	return 1;
}

/*
 * Log the end of the expired messages. It is in force at once, whatever becomes of the
 * transaction.
 */
static void
ttl_submit(QlogTtl *ttl)
{
	QcExpire	expire = {0};
	QlogSmallEntry entry = {.encode = ttl_put, .context = ttl,
		.max_bytes = qc_effect_size(QC_EFFECT_EXPIRE, &expire, ttl->nexpired),
		.uses = &ttl->expired[0].partition, .nuses = ttl->nexpired, .use_stride = sizeof(ttl->expired[0])};

	(void) qlog_log_small(&entry);
	qlog_capture_publish();
}

/* A large pop may have met many expired messages, so each slice of them gets an entry of its own. */
static void
ttl_submit_slices(const QlogTtl *ttl)
{
	QlogTtl		slice = *ttl;

	for (uint32 at = 0; at < ttl->nexpired; at += slice.nexpired)
	{
		uint32		messages = 0;

		slice.expired = ttl->expired + at;
		slice.foreign = ttl->foreign + at;
		for (slice.nexpired = 0; at + slice.nexpired < ttl->nexpired && messages < SLICE_MAX &&
			 slice.foreign[slice.nexpired] == slice.foreign[0]; slice.nexpired++)
			messages += slice.expired[slice.nexpired].count;
		if (at > 0)
			qlog_yield_state();
		ttl_submit(&slice);
	}
}

/*
 * Store the expiry of n leased messages in their flights, so that none waits beyond it for a
 * retry. Takes the state lock exclusively.
 */
static void
ttl_mark_flights(uint64 lease_id, const TtlLiving *living, uint32 n)
{
	qlog_lock_state();
	for (uint32 i = 0; i < n; i++)
	{
		QcLease    *lease;
		QcPartition *partition;
		QcFlight   *flight = NULL;

		if (i > 0 && i % QC_WALK_SLICE == 0)
			qlog_next_slice();
		lease = qc_lease_by_id(qlog_state, lease_id);
		partition = qc_resident_by_id(qlog_state, living[i].partition);
		if (lease != NULL && partition != NULL)
			flight = qc_lease_flight(qlog_state, lease, partition, living[i].position);
		if (flight != NULL)
			flight->expires_at = living[i].expires_at;
	}
	qlog_unlock_state();
}

void
qlog_ttl_finish(QlogTtl *ttl)
{
	if (ttl->expired == NULL)
		return;
	ttl_submit_slices(ttl);
	if (ttl->lease != 0 && ttl->nliving > 0)
		ttl_mark_flights(ttl->lease, ttl->living, ttl->nliving);
	pfree(ttl->expired);
	pfree(ttl->foreign);
	pfree(ttl->living);
}

/*
 * Locate the messages that a pop of ttl->max would take now, and return their number. The caller
 * holds the state lock exclusively.
 */
static uint32
ttl_locate_next(TtlSweep *sweep, QlogTtl *ttl)
{
	QcPopRequest request = {.batch = ttl->max, .max_partitions = ttl->max, .look = true};
	uint32		nruns;
	uint32		n = 0;

	qc_assert_exclusive(qlog_state);
	ttl->seq = qlog_state->seq;
	request.queue = qc_queue_by_id(qlog_state, sweep->queue->id);
	if (request.queue == NULL || request.queue->state == QC_QUEUE_DEAD || request.queue->damaged)
		return 0;
	request.group = qc_group_by_id(qlog_state, request.queue, ttl->group);
	request.partition = qc_resident_by_id(qlog_state, sweep->partition);
	if (request.group == NULL || (request.partition == NULL && sweep->partition != 0))
		return 0;
	(void) qc_pop_choose(qlog_state, &request, sweep->runs, SLICE_MAX, &nruns);
	for (uint32 i = 0; i < nruns; i++)
	{
		QcPartition *partition = qc_partition_by_id(qlog_state, sweep->runs[i].partition);
		QcCursor   *cursor = qc_cursor_of(qlog_state, partition, request.group);

		for (uint32 k = 0; k < sweep->runs[i].count; k++)
			qlog_locate(partition, sweep->runs[i].first + k, 0, &cursor->hint, &sweep->locs[n++]);
	}
	return n;
}

/*
 * End up to max expired messages. Returns true if some were found and all had expired. An
 * unreadable message is left to the pop. Takes the state lock, and reads after releasing it.
 */
static bool
ttl_sweep_slice(TtlSweep *sweep, uint64 group, uint32 max)
{
	QlogTtl		ttl = {.queue = sweep->queue, .group = group, .group_name = sweep->group_name, .max = max};
	uint32		n;
	bool		expired;

	Assert(max <= SLICE_MAX);
	qlog_lock_state();
	n = ttl_locate_next(sweep, &ttl);
	qlog_unlock_state();
	qlog_write(ttl.seq);
	expired = n > 0;
	for (uint32 i = 0; i < n && expired; i++)
	{
		QcMessage	message;
		int64		created_at;
		QcError		err;

		CHECK_FOR_INTERRUPTS();
		expired = qlog_fetch_try(&sweep->locs[i], &message, &created_at, &err) == QC_OK &&
			(message.flags & QLOG_TTL_FLAGS) != 0 && qlog_ttl_note(&ttl, &sweep->locs[i], &message);
	}
	qlog_ttl_finish(&ttl);
	return expired;
}

/*
 * A long sweep is made durable. Otherwise a later ack could survive it in the WAL, and recovery
 * would need a flight for each message that the sweep had passed.
 */
void
qlog_ttl_sweep(const QlogQueue *queue, uint64 group, QlogName group_name, uint64 partition)
{
	TtlSweep   *sweep = palloc(sizeof(TtlSweep));
	uint32		max = SLICE_FIRST;

	sweep->queue = queue;
	sweep->group_name = group_name;
	sweep->partition = partition;
	while (ttl_sweep_slice(sweep, group, max))
		max = Min(2 * max, SLICE_MAX);
	if (max == SLICE_MAX)
		qlog_flush(qlog_newest_seq());
	pfree(sweep);
}

void
qlog_ttl_check_reschedule(int64 end, int64 due)
{
	/*
	 * To make messages due at once loses none, and must work even if some of them have expired. A
	 * paused message holds its key beyond its time to live.
	 */
	if (end == 0 || due < end || due <= qlog_now() || due == QC_NEVER)
		return;
	ereport(ERROR,
			(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
			 errmsg("cannot reschedule a message beyond its time to live"),
			 errdetail("It expires at %s, so it would never be delivered.", timestamptz_to_str(qlog_timestamptz(end))),
			 errhint("Choose an earlier time, or delete the message and push another in one transaction.")));
}
