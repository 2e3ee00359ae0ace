/*
 * entry.c
 *		The steps of an entry in our own log, without regard to the WAL.
 */
#include "pg/log/entry.h"

#include "miscadmin.h"
#include "storage/ipc.h"

#include "pg/base/orphan.h"
#include "pg/base/pause.h"
#include "pg/base/report.h"
#include "pg/base/settings.h"
#include "pg/base/stop.h"
#include "pg/base/times.h"
#include "pg/log/dedup_files.h"
#include "pg/log/flush.h"
#include "pg/log/room.h"
#include "pg/files/open_files.h"
#include "pg/shared/prefault.h"
#include "pg/shared/shmem.h"

#include "core/checkpoint/rouse.h"

/* The newest entry of this process. */
static uint64 last_seq;

/* Has entry_register been called? */
static bool registered;

void
qlog_entry_flush_if_leaving(void)
{
	if (pg_atomic_read_u32(&qlog_shared->leaving) != 0 && qc_ring_durable(qlog_ring) < last_seq)
		qlog_flush(last_seq);
}

static void
entry_flush_at_exit(int code, Datum arg)
{
	(void) code;
	(void) arg;
	qlog_entry_flush_if_leaving();
}

/*
 * Before its first entry a process provides for its own exit and for the death of the postmaster.
 * before_shmem_exit would break a PG_ENSURE_ERROR_CLEANUP of our caller, whose entry must stay the newest.
 */
static void
entry_register(void)
{
	if (registered)
		return;
	registered = true;
	on_shmem_exit(entry_flush_at_exit, 0);
	qlog_orphan_watch();
}

/* Give a checkpoint that cannot catch up with the writers some time. The wait is bounded. */
static void
entry_brake(void)
{
	int64		began;

	if (pg_atomic_read_u32(&qlog_shared->brake_ms) == 0)
		return;
	began = qlog_monotonic();
	do
	{
		QLOG_STOP("braked");
		qlog_pause_briefly(1000, QLOG_WAIT_EVENT("QlogCheckpoint"));
		CHECK_FOR_INTERRUPTS();
	} while ((qlog_monotonic() - began) / 1000 < pg_atomic_read_u32(&qlog_shared->brake_ms));
}

/*
 * Load the evicted partitions that a plan needs (`sleepers`) back into shared memory. Other
 * partitions are evicted to make room, and *room keeps track of these attempts.
 *
 * Near the end of a very large transaction, which is logged in several parts, its own partitions
 * fill the queue's share of the memory, and eviction frees nothing. Once that has happened, its
 * later parts use the free memory without trying to evict again.
 */
static QcStatus
entry_rouse(const QcPlan *plan, const QcSleepers *sleepers, QcRoom *room, QcError *err)
{
	static uint64 futile_xid;	/* the last transaction for which eviction was useless */
	bool		was_futile = plan->xid != 0 && plan->xid == futile_xid;
	bool		skip_eviction = was_futile && qc_mem_headroom(&qlog_state->mem) > 0;

	/* With this many failures, qc_rouse does not try to evict. */
	QcRoom		no_eviction = {.urgency = room->urgency, .failures = PG_UINT32_MAX};
	QcStatus	status = qc_rouse(qlog_state, sleepers, skip_eviction ? &no_eviction : room, err);

	/*
	 * Remember if eviction has failed repeatedly. This applies only to pushes whose memory was
	 * checked at the call (forecast.h), and not to bulk moves of messages.
	 */
	if (plan->forecast && !plan->spares_reserve && room->failures > 1)
		futile_xid = plan->xid;
	return status;
}

/*
 * Try for the plan's credit, rousing its partitions and evicting others as needed. The caller holds the
 * state lock exclusively, which may be released meanwhile. A pop takes less instead of waiting for memory.
 * A forecast has admitted the partitions already, so they are roused even if it has erred a little.
 */
static QcStatus
entry_credit_with_room(QcPlan *plan, QcLack *lack, QcExtend *extend, QcError *err)
{
	QcRoom		room = {.urgency = (plan->grows && !plan->forecast) || plan->spares_reserve ? QC_URGENCY_ADDS : QC_URGENCY_LAST_RESORT,
		.waits = plan->needs.nleases + plan->needs.nflights == 0 || plan->effects != NULL};

	for (;;)
	{
		QcStatus	status = qc_plan_credit(qlog_state, qlog_ring, plan, qlog_segment_bytes(), lack, extend, err);
		QcSleepers	sleepers;

		if (*lack == QC_LACK_PARTITIONS)
		{
			(void) qc_plan_sleepers(qlog_state, plan, &sleepers);
			if ((status = entry_rouse(plan, &sleepers, &room, err)) != QC_OK)
				return status;
		}
		else if (*lack == QC_LACK_STATE && !plan->spares_residents && qc_evict_for_room(qlog_state, &room))
			qc_error_clear(err);
		else
			return status;
	}
}

QcStatus
qlog_entry_credit(QcPlan *plan, QcError *err)
{
	Assert(!plan->credited && plan->seq == 0);
	Assert(!qlog_holds_state());
	entry_register();
	entry_brake();
	qlog_prefault_state((uint64) plan->neffects + plan->needs.nindex + plan->needs.nside_items + plan->needs.nflights);
	if (plan->ndedups > 0)
		qlog_prefault_dedups(plan->ndedups);
	if (plan->needs.nside_items > 0)
		qlog_prefault_side_items(plan->needs.nside_items);
	for (;;)
	{
		QcLack		lack;
		QcExtend	extend;
		QcStatus	status;

		CHECK_FOR_INTERRUPTS();
		qlog_lock_state();
		status = entry_credit_with_room(plan, &lack, &extend, err);
		if (status == QC_OK)
			return QC_OK;
		qlog_unlock_state();
		CHECK_FOR_INTERRUPTS();
		if (status != QC_BUSY)
			return status;
		if (lack == QC_LACK_QUEUE)
		{
			/* The transaction that changes the queue may have died with the postmaster. */
			qlog_pause(1, QLOG_PAUSE_WHOLE, QLOG_WAIT_EVENT("QlogOtherCommit"));
			continue;
		}
		if (lack == QC_LACK_LOG)
			status = qlog_extend(&extend, !plan->grows, err);
		else if (lack == QC_LACK_DEDUP)
			status = qlog_dedup_make_room(plan->ndedups, err);
		else
			status = qlog_write_noerror(qlog_newest_seq(), err) ? QC_OK : err->code;
		if (status != QC_OK)
			return status;
	}
}

bool
qlog_entry_credit_in_passing(QcPlan *plan)
{
	QcLack		lack;
	QcExtend	extend;
	QcError		ignored;

	Assert(qlog_holds_state_exclusive());
	return registered &&
		qc_plan_credit(qlog_state, qlog_ring, plan, qlog_segment_bytes(), &lack, &extend, &ignored) == QC_OK;
}

void
qlog_entry_resume(const QcPlan *plan)
{
	Assert(plan->credited);
	START_CRIT_SECTION();
	qc_plan_touch(qlog_ring, plan);
	qlog_lock_state();

	/* A credit includes no room in the ring, so write the ring out until the entry fits. */
	while (!qc_plan_has_room(qlog_ring, plan))
	{
		uint64		seq = qlog_state->seq;
		QcError		err;

		qlog_unlock_state();
		qc_error_clear(&err);
		if (!qlog_write_noerror(seq, &err))
			qlog_report(PANIC, &err, "could not write to the log");
		qlog_lock_state();
	}
}

void
qlog_entry_cancel(QcPlan *plan)
{
	if (!plan->credited)
		return;
	qlog_lock_state();
	qc_plan_uncredit(qlog_state, plan);
	qlog_unlock_state();
}

void
qlog_entry_sequence(QcPlan *plan)
{
	/* This comes first, so that no rate limit dates a delivery before its timestamp. */
	int64		now = qlog_now();

	Assert(CritSectionCount > 0 && qlog_holds_state_exclusive());
	qc_plan_sequence(qlog_state, qlog_ring, plan, qlog_segment_bytes(), now, qlog_monotonic());
}

void
qlog_entry_fill(QcPlan *plan)
{
	QcError		err;

	Assert(CritSectionCount > 0 && !qlog_holds_state());
	qc_error_clear(&err);
	QLOG_STOP("after-reserve");
	if (qc_plan_fill(qlog_state, qlog_ring, plan, qlog_files(), &err) != QC_OK)
		qlog_report(PANIC, &err, "could not write to the log");
	qlog_filled();
	qlog_entry_note_filled(plan);
}

void
qlog_entry_note_filled(const QcPlan *plan)
{
	QLOG_STOP("after-fill");
	last_seq = plan->seq;

	/* The checkpointer worker rests while nothing is logged. */
	if (pg_atomic_read_u32(&qlog_shared->resting) != 0 &&
		pg_atomic_exchange_u32(&qlog_shared->resting, 0) != 0)
		qlog_worker_wake(QLOG_WORKER_CHECKPOINTER);
}
