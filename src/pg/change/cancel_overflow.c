/*
 * cancel_overflow.c
 *		Removing delayed messages without locking them (cancel_overflow.h).
 *
 * Whether a message is still delayed is decided in the hold of the state lock that logs its removal.
 */
#include "pg/change/cancel_overflow.h"

#include "miscadmin.h"

#include "pg/base/settings.h"
#include "pg/base/times.h"
#include "pg/catalog/lookup.h"
#include "pg/change/finish_capture.h"
#include "pg/log/append.h"
#include "pg/log/heartbeat.h"
#include "pg/shared/shmem.h"
#include "pg/xact/claims.h"
#include "pg/xact/stage_finish.h"

#include "core/delivery/delay.h"
#include "core/delivery/finish.h"
#include "core/delivery/flight.h"
#include "core/delivery/locked.h"

#define SLICE			256		/* messages of a side queue in one entry */
#define RUN_MESSAGES	200		/* adjacent messages that share an item of the commit's entry */
#define RESERVE_RUNS	(QLOG_URGENT_CLAIMS / 4)	/* so many fit into the reserve of a full
													 * memory */
#define RUN_LOG_BYTES	64		/* an item in an effect of its own */

/* A run's lock, its item, and its part of an entry. */
#define RUN_MEMORY		(QC_BYTES_PENDING + QC_BYTES_UNSETTLED_ITEM + QC_BYTES_UNSETTLED)

/* The requests of one entry: some for the same side queue, or one for a postponed message. */
typedef struct Slice
{
	const QlogFinish *requests;
	uint32		n;
	QcClaimant	locker;			/* set if another transaction has locked one of the messages */
} Slice;

/* A transaction's effects may fill half a log file. Half of that is left for its other work. */
bool
qlog_cancel_has_room(void)
{
	uint64		runs = (uint64) qlog_stage.nclaims + qlog_stage.nfinishes / RUN_MESSAGES;
	int64		headroom;

	if (runs < RESERVE_RUNS)
		return true;
	qlog_lock_state_shared();
	headroom = qc_mem_headroom(&qlog_state->mem);
	qlog_unlock_state();
	return (int64) runs * RUN_MEMORY < headroom && runs * RUN_LOG_BYTES < qlog_segment_bytes() / 4;
}

/*
 * Encode the end of a message for the request's group, if that has postponed it. Other groups that have not
 * finished it keep it. Returns the number of effects. The caller holds the state lock exclusively.
 */
static uint32
overflow_put_postponed(const QlogFinish *request, QcPartition *partition, QcWriter *w)
{
	QcHolders	found;
	const QcHolder *waiting = NULL;

	qc_finish_holders(qlog_state, partition, request->position, &found);
	for (const QcHolder *holder = found.holders; holder < found.holders + found.n; holder++)
	{
		if (holder->group->id == request->group && holder->flight != NULL && qc_flight_postponed(holder->flight, qlog_now()))
			waiting = holder;
	}
	if (waiting == NULL)
		return 0;
	qlog_finish_capture(request, partition, waiting, true);
	if (found.n == 1)
	{
		qc_effect_put(w, QC_EFFECT_CANCEL, &(QcCancel) {.side = partition->id, .position = request->position}, 0);
		return 1;
	}
	qc_effect_put(w, QC_EFFECT_PASS, &(QcPass) {.group = request->group}, 1);
	qc_effect_put_item(w, QC_EFFECT_PASS, &(QcPassItem) {.partition = partition->id, .first = request->position, .count = 1});
	qc_effect_put(w, QC_EFFECT_REMOVED, &(QcRemoved) {request->queue, QC_REMOVAL_CANCEL, 1}, 0);
	return 2;
}

/* Encode the removals that are still possible, and return the number of effects. The caller holds the state lock exclusively. */
static uint32
overflow_put(void *context, QcWriter *w)
{
	Slice	   *slice = context;
	QcPartition *partition = qc_partition_by_id(qlog_state, slice->requests->partition);
	uint32		neffects = 0;

	qc_assert_exclusive(qlog_state);
	for (const QlogFinish *request = slice->requests; partition != NULL && request < slice->requests + slice->n; request++)
	{
		const QcClaim *claim = qc_claim_find(qlog_state, partition->id, request->position, 1);

		if (claim != NULL && !qlog_claim_is_mine(claim))
		{
			slice->locker = claim->owner;
			continue;
		}

		/* Our own lock outlasts the message, and must not keep pops from those behind it. */
		if (claim != NULL)
			qc_locked_reconsider(qlog_state, partition, request->position);
		if (partition->side == QC_SIDE_NONE)
			neffects += overflow_put_postponed(request, partition, w);
		else if (qc_delay_waits(qlog_state, partition->id, request->position))
		{
			QcHolders	found;

			qc_finish_holders(qlog_state, partition, request->position, &found);
			qlog_finish_capture_all(request, NULL, partition, &found, NULL);
			qc_effect_put(w, QC_EFFECT_CANCEL, &(QcCancel) {.side = partition->id, .position = request->position}, 0);
			neffects++;
		}
	}
	return neffects;
}

/*
 * Log the removals of a slice, and raise *seq to their entry. The entry is dependent, because a message may be
 * free only through an ack whose commit record is not flushed yet. Takes the state lock.
 */
static void
overflow_log(Slice *slice, uint64 *seq)
{
	size_t		cancel_bytes = qc_effect_size(QC_EFFECT_CANCEL, &(QcCancel) {0}, 0);
	size_t		pass_bytes = qc_effect_size(QC_EFFECT_PASS, &(QcPass) {0}, 1) + qc_effect_size(QC_EFFECT_REMOVED, &(QcRemoved) {0}, 0);
	QlogQueue	queue;

	/* The transaction may have dropped the queue. */
	if (!qlog_queue_by_id(slice->requests->queue, &queue))
		return;
	for (;;)
	{
		QlogSmallEntry entry = {.encode = overflow_put, .context = slice,.needs.npending = 1, .dependent = true,
			.max_bytes = Max(pass_bytes, slice->n * cancel_bytes),
			.uses = &slice->requests->partition, .nuses = 1, .use_stride = sizeof(QlogFinish)};

		CHECK_FOR_INTERRUPTS();
		slice->locker.backend = 0;
		qlog_heartbeat_await(&queue.options, *seq == 0);
		(void) qlog_log_small(&entry);
		qlog_capture_publish();
		*seq = Max(*seq, entry.seq);
		if (slice->locker.backend == 0)
			return;
		qlog_claimant_await_answering(slice->locker, NULL, 0);
	}
}

/* Can the request after the slice share its entry? Only a request in a side queue is for all groups, and takes no range. */
static bool
overflow_may_grow(const Slice *slice)
{
	const QlogFinish *next = slice->requests + slice->n;

	return slice->n < SLICE && next < qlog_stage.finishes + qlog_stage.nfinishes && next->unlocked &&
		next->group == QLOG_ALL_GROUPS && next->partition == slice->requests->partition;
}

void
qlog_cancel_overflow(void)
{
	uint64		seq = 0;

	for (uint32 at = 0; at < qlog_stage.nfinishes;)
	{
		Slice		slice = {.requests = &qlog_stage.finishes[at], .n = 1};

		if (slice.requests->unlocked)
		{
			while (overflow_may_grow(&slice))
				slice.n++;
			overflow_log(&slice, &seq);
		}
		at += slice.n;
	}
	if (seq != 0)
		qlog_append_flush(seq);
}
