/*
 * put_back.c
 *		Shrinking a large lease in slices (put_back.h).
 */
#include "pg/xact/put_back.h"

#include "miscadmin.h"

#include "pg/base/stop.h"
#include "pg/capture/flights.h"
#include "pg/log/append.h"
#include "pg/shared/prefault.h"

#include "core/delivery/flight.h"

#define EFFECT_BYTES (64 + QC_SLICE_RUNS * sizeof(QcPutBackItem))
#define SLICE_MESSAGES_MIN (QC_SLICE_RUNS / 2 - 1)	/* if each is in a partition of its own */

static uint8 buffer[QC_SMALL_BUFFER(EFFECT_BYTES)];

/* At worst each message is an item. The last slice borrows the largest size before it knows its own. */
void
qlog_put_back_plan_room(QcSmallPlan *room, uint32 messages)
{
	QcPutBack	effect = {0};

	qc_plan_small(room, buffer, EFFECT_BYTES);
	room->log_bytes += (messages / SLICE_MESSAGES_MIN + 1) *
		QC_SMALL_BUFFER(qc_effect_size(QC_EFFECT_PUT_BACK, &effect, SLICE_MESSAGES_MIN));
}

/* Encode the next slice and count its messages, or return false. The caller holds the state lock. */
static bool
put_back_encode(QlogPutBack *work, QcSmallPlan *small)
{
	QcPutBackItem items[QC_SLICE_RUNS];
	const QcLease *lease = qc_lease_by_id(qlog_state, work->effect.lease);
	uint32		n = lease == NULL ? 0 : work->choose(lease, work->context, items);
	QcWriter	w = qc_plan_small_writer(small);

	if (n == 0)
		return false;
	qlog_capture_put_back(lease, work->effect.reason, items, n);
	qc_effect_put(&w, QC_EFFECT_PUT_BACK, &work->effect, n);
	for (uint32 i = 0; i < n; i++)
	{
		qc_effect_put_item(&w, QC_EFFECT_PUT_BACK, &items[i]);
		work->messages += items[i].count;
	}
	qc_plan_small_done(small, &w, 1);
	return true;
}

QcStatus
qlog_put_back(QlogPutBack *work, QcError *err)
{
	for (;;)
	{
		QcSmallPlan small;
		QcStatus	status;

		qlog_prefault_state(QC_SLICE_MESSAGES);
		qc_plan_small(&small, buffer, EFFECT_BYTES);
		if (work->lender != NULL)
		{
			qc_plan_small_borrow(qlog_ring, &small, work->lender);
			qlog_append_resume(&small.plan);
		}
		else if ((status = qlog_append_try_begin(&small.plan, err)) != QC_OK)
			return status;
		if (put_back_encode(work, &small))
		{
			if (work->lender != NULL)
				qc_plan_small_pass(&small, work->lender, small.log_bytes - QC_RECORD_HEADER_SIZE - small.plan.payload_len);
			qlog_append_sequence(&small.plan);
		}
		if (qlog_append_end(&small.plan) == 0)
			return QC_OK;
		qlog_capture_publish();
		QLOG_STOP("put-back-between-slices");
		qlog_yield_state();
	}
}

/*
 * A QlogSliceChooser for the messages behind the QcPutBackItem at context, in an ordered partition.
 * It stops once a slice would reach any other message or a pinned one, and leaves the rest to the nack.
 */
static uint32
put_back_choose_behind(const QcLease *lease, const void *context, QcPutBackItem *items)
{
	const QcPutBackItem *from = context;
	const QcPartition *partition = qc_resident_by_id(qlog_state, from->partition);
	QcCursor   *cursor = partition == NULL ? NULL : qc_cursor_of(qlog_state, partition, QC_AT(qlog_state, QcGroup, lease->group));
	const QcFlight *first = cursor == NULL ? NULL : qc_cursor_seek(qlog_state, cursor, from->first);
	uint32		n;

	if (first == NULL || first->lease != QC_REF(qlog_state, lease) || qc_lease_expiring(lease))
		return 0;
	n = qc_lease_slice(qlog_state, first, items);
	for (uint32 i = 0; i < n; i++)
	{
		QcAckItem	range = {.partition = items[i].partition, .first = items[i].first, .count = items[i].count};

		if (range.partition != from->partition || range.first <= first->position || qc_lease_pinner(qlog_state, lease, range) != 0)
			return 0;
	}
	return n;
}

uint32
qlog_put_back_behind(const QcPutBack *effect, uint64 partition, uint64 position)
{
	QcPutBackItem from = {.partition = partition, .first = position};
	QcPutBackItem items[QC_SLICE_RUNS];
	QcSmallPlan room;
	QlogPutBack work = {.effect = *effect, .choose = put_back_choose_behind, .context = &from, .lender = &room};
	const QcLease *lease;
	uint32		held;

	qlog_lock_state_shared();
	lease = qc_lease_by_id(qlog_state, effect->lease);
	held = lease != NULL && put_back_choose_behind(lease, &from, items) > 0 ? lease->nflights : 0;
	qlog_unlock_state();
	if (held == 0)
		return 0;
	qlog_put_back_plan_room(&room, held);
	qlog_append_prepare(&room.plan);

	/* No abort knows of this credit, so an interrupt between two slices would lose it. */
	HOLD_INTERRUPTS();
	(void) qlog_put_back(&work, NULL);
	qlog_append_cancel(&room.plan);
	RESUME_INTERRUPTS();
	return work.messages;
}
