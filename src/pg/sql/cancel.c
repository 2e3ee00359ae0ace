/*
 * cancel.c
 *		queue_cancel and queue_cancel_delayed: withdrawing messages that no consumer holds.
 *
 * Both take effect at once, because a waiting message might be delivered before the transaction
 * ends. Messages are found and read without the state lock. Whether they can still be cancelled is
 * decided in the hold that logs the entry.
 */
#include "postgres.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "utils/uuid.h"

#include "pg/base/report.h"
#include "pg/base/times.h"
#include "pg/base/uuid.h"
#include "pg/catalog/acl.h"
#include "pg/catalog/lookup.h"
#include "pg/log/append.h"
#include "pg/log/flush.h"
#include "pg/log/heartbeat.h"
#include "pg/message/delayed.h"
#include "pg/message/finish.h"
#include "pg/scan/backlog.h"
#include "pg/shared/gate.h"
#include "pg/shared/shmem.h"
#include "pg/trace/capture.h"
#include "pg/xact/claims.h"
#include "pg/xact/dedup.h"

#include "core/delivery/delay.h"
#include "core/delivery/discard.h"
#include "core/delivery/finish.h"
#include "core/delivery/flight.h"
#include "core/delivery/locked.h"
#include "core/delivery/side_queue.h"
#include "core/state/succession.h"

/* Arguments. */
enum
{
	ARG_QUEUE,
	ARG_MESSAGE_ID,
	ARG_PARTITION = ARG_MESSAGE_ID	/* of queue_cancel_delayed */
};

PG_FUNCTION_INFO_V1(queue_cancel);
PG_FUNCTION_INFO_V1(queue_cancel_delayed);

/* A message that is to be cancelled. */
typedef struct CancelItem
{
	QcCancel	effect;
	int64		pushed_at;		/* see qc_discard_may_cancel */
	bool		traced;
	uint64		dedup_partition;	/* scope of its dedup id, or 0 without one */
	uint8		hash[QC_HASH_SIZE];
	uint8		id[QC_ID_SIZE];
} CancelItem;

/* One call, and the messages of its next entry. */
typedef struct Cancel
{
	QlogQueue	queue;
	uint64		seq;			/* seq of the last entry, or 0 */
	QcError		refused;		/* the queue is being replaced, or its gaps fill its share */
	QcClaimant	claimant;		/* set if another transaction had locked a message */
	const QlogBacklogRow *postponed;	/* if set, the only item is for this row's group alone */
	uint32		n;
	CancelItem	items[QLOG_DELAYED_SLICE];
} Cancel;

/*
 * Add a message to the next entry. `target` is the partition that it was pushed to, and `message`
 * is NULL if it is damaged.
 */
static void
cancel_add(Cancel *cancel, const QlogLocation *loc, uint64 target, const QcMessage *message)
{
	CancelItem *item = &cancel->items[cancel->n++];

	Assert(cancel->n <= lengthof(cancel->items));
	item->effect = (QcCancel) {.side = loc->partition, .position = loc->position};
	item->pushed_at = PG_INT64_MAX;
	item->dedup_partition = 0;
	memset(item->id, 0, QC_ID_SIZE);
	item->traced = message != NULL && qlog_trace_samples(qlog_trace_every(&cancel->queue), message->id);
	if (message == NULL)
		return;
	memcpy(item->id, message->id, QC_ID_SIZE);
	qlog_finish_check_pusher(&cancel->queue, message, "cancel");
	if (message->dedup_len == 0)
		return;
	item->dedup_partition = target;
	qc_frame_hash(message, item->hash);
}

/*
 * Read a delayed message and add it if it has this id, or if id is NULL. A damaged message is
 * always added, since its id cannot be checked. No lock is held.
 */
static void
cancel_add_delayed(Cancel *cancel, const QlogLocation *loc, uint64 target, const uint8 *id)
{
	QcMessage	message;
	int64		created_at;
	QcError		err;
	QcStatus	status = qlog_fetch_try(loc, &message, &created_at, &err);

	if (qlog_fetch_lost(status))
		cancel_add(cancel, loc, target, NULL);
	else if (status != QC_OK && status != QC_NOTFOUND)
		qlog_report(ERROR, &err, "could not read a message");
	else if (status == QC_OK && (id == NULL || memcmp(message.id, id, QC_ID_SIZE) == 0))
		cancel_add(cancel, loc, target, &message);
}

/*
 * Encode the end of a postponed message. Returns the number of effects, or 0 if it is not postponed any more. Other groups
 * that have not finished it keep it, and its dedup id. The caller holds the state lock exclusively.
 */
static uint32
cancel_put_postponed(const Cancel *cancel, QcPartition *partition, CancelItem *item, QcWriter *w)
{
	QcPass		pass = {.group = cancel->postponed->ref.group};
	QcHolders	found;
	bool		waits = false;

	qc_finish_holders(qlog_state, partition, item->effect.position, &found);
	for (const QcHolder *holder = found.holders; holder < found.holders + found.n; holder++)
		waits |= holder->group->id == pass.group && holder->flight != NULL && qc_flight_postponed(holder->flight, qlog_now());
	if (waits && found.n == 1)
		qc_effect_put(w, QC_EFFECT_CANCEL, &item->effect, 0);
	else if (waits)
	{
		qc_effect_put(w, QC_EFFECT_PASS, &pass, 1);
		qc_effect_put_item(w, QC_EFFECT_PASS, &(QcPassItem) {.partition = partition->id, .first = item->effect.position, .count = 1});
		qc_effect_put(w, QC_EFFECT_REMOVED, &(QcRemoved) {cancel->queue.id, QC_REMOVAL_CANCEL, 1}, 0);
		item->dedup_partition = 0;
		item->traced = false;
	}
	return !waits ? 0 : found.n == 1 ? 1 : 2;
}

/*
 * Keep and encode the messages that can still be cancelled, and return the number of effects.
 * The queue is checked because a shared log also holds messages of other queues. The caller holds
 * the state lock exclusively.
 */
static uint32
cancel_put(void *context, QcWriter *w)
{
	Cancel	   *cancel = context;
	uint32		n = 0;
	uint32		neffects = 0;

	qc_assert_exclusive(qlog_state);
	if (qc_succession_check(qlog_state, cancel->queue.id, &cancel->refused) != QC_OK)
		return 0;
	for (uint32 i = 0; i < cancel->n; i++)
	{
		CancelItem	item = cancel->items[i];
		QcPartition *partition = qc_partition_by_id(qlog_state, item.effect.side);
		const QcClaim *claim = qc_claim_foreign(qlog_state, item.effect.side, item.effect.position, 1, QLOG_MY_BACKEND);

		if (claim != NULL)
			cancel->claimant = claim->owner;
		if (claim != NULL || qlog_stage_deletes(cancel->queue.id, item.id) || partition == NULL || QC_AT(qlog_state, QcQueue, partition->queue)->id != cancel->queue.id ||
			(cancel->postponed == NULL && !qc_discard_may_cancel(qlog_state, item.effect.side, item.effect.position, item.pushed_at)))
			continue;
		if (qc_discard_check_share(qlog_state, partition, item.effect.position, &cancel->refused) != QC_OK)
			return 0;

		/* Our own lock outlasts the message, and must not keep pops from those behind it. */
		if (qc_claimed(qlog_state, item.effect.side, item.effect.position))
			qc_locked_reconsider(qlog_state, partition, item.effect.position);
		if (cancel->postponed == NULL)
			qc_effect_put(w, QC_EFFECT_CANCEL, &item.effect, 0);
		else if ((neffects = cancel_put_postponed(cancel, partition, &item, w)) == 0)
			continue;
		cancel->items[n++] = item;
	}
	cancel->n = n;
	return cancel->postponed != NULL ? neffects : n;
}

/*
 * Free the dedup id of a cancelled message. The entry is made durable first, so that no crash
 * keeps both it and its successor. A standby gets them in order, so it need not be waited for yet.
 */
static void
cancel_forget_dedup(const Cancel *cancel, const CancelItem *item)
{
	qlog_flush(cancel->seq);
	qlog_dedup_forget(item->dedup_partition, item->hash, item->id, cancel->queue.options.value[QC_OPT_DEDUP_WINDOW]);
}

static void
cancel_trace(const Cancel *cancel, const CancelItem *item)
{
	QcMessage	message = {0};

	memcpy(message.id, item->id, QC_ID_SIZE);
	qlog_trace_message((QcTraceEvent) {.kind = QC_TRACE_CANCELLED, .queue = cancel->queue.id}, &message);
}

/*
 * Log the entry and return how many messages it cancelled. At most one may lie in an ordinary
 * partition, where it needs a range. The entry is dependent, because a message may be free only
 * through an ack whose commit record is not flushed yet. Takes the state lock.
 */
static uint32
cancel_submit(Cancel *cancel)
{
	QcCancel	effect = {0};
	size_t		pass_bytes = qc_effect_size(QC_EFFECT_PASS, &(QcPass) {0}, 1) + qc_effect_size(QC_EFFECT_REMOVED, &(QcRemoved) {0}, 0);
	QlogSmallEntry entry = {.encode = cancel_put, .context = cancel,.needs.npending = 1, .dependent = true,
		.max_bytes = cancel->postponed != NULL ? pass_bytes : cancel->n * qc_effect_size(QC_EFFECT_CANCEL, &effect, 0),
		.uses = &cancel->items[0].effect.side, .nuses = cancel->n, .use_stride = sizeof(cancel->items[0])};
	uint32		n;

	if (cancel->n == 0)
		return 0;
	qlog_heartbeat_await(&cancel->queue.options, cancel->seq == 0);
	qc_error_clear(&cancel->refused);
	(void) qlog_log_small(&entry);
	if (cancel->refused.code != QC_OK)
		qlog_report(ERROR, &cancel->refused, "could not log queue work");
	cancel->seq = Max(cancel->seq, entry.seq);
	for (n = 0; n < cancel->n; n++)
	{
		if (cancel->items[n].traced)
			cancel_trace(cancel, &cancel->items[n]);
		if (cancel->items[n].dedup_partition != 0)
			cancel_forget_dedup(cancel, &cancel->items[n]);
	}
	cancel->n = 0;
	return n;
}

/*
 * Find the first delayed message at or above a position whose id has this hash. Takes the state
 * lock, shared.
 */
static bool
cancel_find_delayed(const Cancel *cancel, uint32 hash, uint64 from, QlogLocation *loc, uint64 *target)
{
	QcQueue    *queue;
	QcPartition *side;
	QcSideItem *item;
	QcRef		hint = 0;

	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, cancel->queue.id);
	side = queue == NULL ? NULL : qc_delay_side(qlog_state, queue);
	item = side == NULL ? NULL : qc_side_by_hash(qlog_state, side, hash, from);
	if (item != NULL)
	{
		*target = item->target;
		qlog_locate(side, item->position, 0, NULL, loc);
	}
	qlog_unlock_state();
	if (item != NULL)
		qlog_delayed_locate(loc, &hint);
	return item != NULL;
}

/*
 * Cancel the message if it waits in the delay side queue. The side queue knows only 32 bits of
 * each id, so candidates are read.
 */
static bool
cancel_in_side(Cancel *cancel, const uint8 *id)
{
	QlogLocation loc;
	uint64		target;

	for (uint64 from = 0; cancel_find_delayed(cancel, qc_id_hash(id), from, &loc, &target);
		 from = loc.position + 1)
	{
		qlog_write(qlog_newest_seq());
		cancel_add_delayed(cancel, &loc, target, id);
		if (cancel_submit(cancel) > 0)
			return true;
	}
	return false;
}

/* Cancel the first copy of the message that waits in an ordinary partition. */
static bool
cancel_in_partition(Cancel *cancel, const uint8 *id)
{
	List	   *copies = qlog_copies(cancel->queue.id, cancel->queue.log, id);
	ListCell   *cell;

	foreach(cell, copies)
	{
		const QlogCopy *copy = lfirst(cell);
		QcMessage	message;
		int64		pushed_at;

		if (copy->target != copy->loc.partition || !qlog_fetch_if_there(&copy->loc, &message, &pushed_at))
			continue;
		cancel_add(cancel, &copy->loc, copy->target, &message);
		cancel->items[cancel->n - 1].pushed_at = qlog_told(pushed_at);
		if (cancel_submit(cancel) > 0)
			return true;
	}
	return false;
}

/* Cancel the delayed messages that have kept their places in the partitions, and return their number. */
static int64
cancel_postponed(Cancel *cancel, QlogName only)
{
	QlogBacklogFilter filter = {.states = QLOG_STATE_BIT(QLOG_STATE_DELAYED), .partitions = {only.text !=NULL, 1, &only},
		.by_position = true, .high = PG_INT64_MAX - 1, .listing = true};
	QlogListed	listed;
	QlogBacklog *scan = qlog_list_get(cancel->queue.id, &listed) ? qlog_backlog_begin(&listed, &filter) : NULL;
	QlogLocation counted = {0};
	int64		n = 0;

	while (scan != NULL && (cancel->postponed = qlog_backlog_next(scan)) != NULL)
	{
		const QlogBacklogRow *row = cancel->postponed;

		cancel_add(cancel, &row->loc, row->loc.partition, row->lost ? NULL : &row->message);
		if (cancel_submit(cancel) == 0)
			continue;

		/* The rows of one message for several groups follow each other. */
		n += row->loc.partition != counted.partition || row->loc.position != counted.position;
		counted = row->loc;
	}
	return n;
}

/* Wait for a transaction that had locked a message. Returns false if none was met. */
static bool
cancel_await_claimant(Cancel *cancel)
{
	if (cancel->claimant.backend == 0)
		return false;
	qlog_claimant_await(cancel->claimant);
	cancel->claimant.backend = 0;
	return true;
}

/*
 * Cancel one message durably, and return whether that was still possible. The side queue is
 * searched first, because messages move only from there to their partitions.
 */
Datum
queue_cancel(PG_FUNCTION_ARGS)
{
	Cancel	   *cancel = palloc0(sizeof(Cancel));
	const uint8 *id;

	qlog_enter("queue_cancel()");
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	qlog_require(fcinfo, ARG_MESSAGE_ID, "message_id");
	qlog_queue_get(qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE)), QLOG_PUSH, &cancel->queue);
	id = PG_GETARG_UUID_P(ARG_MESSAGE_ID)->data;
	while (cancel->queue.own ||
		   (!cancel_in_side(cancel, id) && !cancel_in_partition(cancel, id)))
	{
		qlog_queue_check_replaced(&cancel->queue);
		if (!cancel_await_claimant(cancel))
			PG_RETURN_BOOL(false);
	}
	qlog_append_flush(cancel->seq);
	PG_RETURN_BOOL(true);
}

/*
 * Cancel the delayed messages of a queue or partition, and return their number. Logs one entry per
 * slice of the side queue and per postponed message, and syncs once at the end.
 */
Datum
queue_cancel_delayed(PG_FUNCTION_ARGS)
{
	Cancel	   *cancel = palloc0(sizeof(Cancel));
	QlogName	only = {NULL, 0};
	QlogDelayedWalk *walk;
	int64		cancelled = 0;

	qlog_enter("queue_cancel_delayed()");
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	if (!PG_ARGISNULL(ARG_PARTITION))
		only = qlog_partition_name(PG_GETARG_DATUM(ARG_PARTITION));
	qlog_queue_get(qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE)), QLOG_MANAGE, &cancel->queue);
	do
	{
		walk = qlog_delayed_begin_in(cancel->queue.id, only);
		while (qlog_delayed_next(walk))
		{
			for (uint32 i = 0; i < walk->n; i++)
			{
				const QlogDelayed *delayed = &walk->messages[i];

				CHECK_FOR_INTERRUPTS();
				cancel_add_delayed(cancel, &delayed->loc, delayed->target, NULL);
			}
			cancelled += cancel_submit(cancel);
		}
		cancelled += cancel_postponed(cancel, only);
	} while (cancel_await_claimant(cancel));
	if (cancelled > 0)
		qlog_append_flush(cancel->seq);
	qlog_queue_check_replaced(&cancel->queue);
	PG_RETURN_INT64(cancelled);
}
