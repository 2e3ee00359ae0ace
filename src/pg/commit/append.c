/*
 * append.c
 *		Credit, lock, sequence, fill and settle: the steps of every entry.
 *
 * A process is in a critical section from sequencing an entry until it has filled it, because an
 * entry that has a seq and is never filled would hold up every flush.
 */
#include "pg/commit/append.h"

#include "miscadmin.h"
#include "storage/ipc.h"

#include "pg/base/orphan.h"
#include "pg/base/report.h"
#include "pg/base/settings.h"
#include "pg/base/stop.h"
#include "pg/base/times.h"
#include "pg/commit/dependency.h"
#include "pg/commit/flush.h"
#include "pg/commit/room.h"
#include "pg/shared/open_files.h"
#include "pg/shared/prefault.h"

/* The newest entry of this process. */
static uint64 last_seq;

void
qlog_append_flush_if_leaving(void)
{
	if (pg_atomic_read_u32(&qlog_shared->leaving) != 0 && qc_ring_durable(qlog_ring) < last_seq)
		qlog_flush(last_seq);
}

static void
append_flush_at_exit(int code, Datum arg)
{
	(void) code;
	(void) arg;
	qlog_append_flush_if_leaving();
}

/*
 * Before its first entry a process provides for its own exit and for the death of the postmaster.
 */
static void
append_register(void)
{
	static bool registered = false;

	if (registered)
		return;
	registered = true;
	before_shmem_exit(append_flush_at_exit, 0);
	qlog_orphan_watch();
}

/* QcAlloc over a memory context. */
static void *
append_alloc(void *context, size_t size)
{
	return MemoryContextAllocExtended(context, size, MCXT_ALLOC_HUGE | MCXT_ALLOC_NO_OOM);
}

QcStatus
qlog_plan_build(QcPlan *plan, const QcOp *ops, size_t nops, uint64 xid, uint16 flags, QcError *err)
{
	return qc_plan_build(plan, ops, nops, xid, flags, qlog_segment_bytes(), append_alloc,
						 CurrentMemoryContext, err);
}

/*
 * Ask for the plan's credit until it is granted or refused. If a log or the ring lacks room, make
 * room without the state lock and ask again. A plan that adds nothing to the queues may draw on
 * the disk reserve.
 *
 * On QC_OK the state lock is held and the ring has room for the entry.  Otherwise nothing is held.
 */
static QcStatus
append_credit(QcPlan *plan, QcError *err)
{
	Assert(!plan->credited && plan->seq == 0);
	Assert(!qlog_holds_state());
	append_register();
	qlog_prefault_state((uint64) plan->neffects + plan->needs.nindex + plan->needs.nitems +
						plan->needs.nside_items + plan->needs.nflights);
	for (;;)
	{
		QcLack		lack;
		QcExtend	extend;
		QcStatus	status;

		CHECK_FOR_INTERRUPTS();
		qlog_lock_state();
		status = qc_plan_credit(qlog_state, qlog_ring, plan, qlog_segment_bytes(), &lack, &extend,
								err);
		if (status == QC_OK)
			return QC_OK;
		qlog_unlock_state();
		if (status != QC_BUSY)
			return status;
		if (lack == QC_LACK_LOG)
			status = qlog_extend(&extend, !plan->grows, err);
		else
			status = qlog_write_noerror(qlog_newest_seq(), err) ? QC_OK : err->code;
		if (status != QC_OK)
			return status;
	}
}

QcStatus
qlog_append_try_begin(QcPlan *plan, QcError *err)
{
	QcStatus	status;

	qc_plan_touch(qlog_ring, plan);
	status = append_credit(plan, err);
	if (status == QC_OK)
		START_CRIT_SECTION();
	return status;
}

void
qlog_append_begin(QcPlan *plan)
{
	QcError		err;

	qc_error_clear(&err);
	if (qlog_append_try_begin(plan, &err) != QC_OK)
		qlog_report(ERROR, &err, "could not log queue work");
}

QcStatus
qlog_append_try_prepare(QcPlan *plan, QcError *err)
{
	QcStatus	status = append_credit(plan, err);

	if (status == QC_OK)
		qlog_unlock_state();
	return status;
}

void
qlog_append_prepare(QcPlan *plan)
{
	QcError		err;

	qc_error_clear(&err);
	if (qlog_append_try_prepare(plan, &err) != QC_OK)
		qlog_report(ERROR, &err, "could not log queue work");
}

/* A credit includes no room in the ring, so write the ring out until the entry fits. */
void
qlog_append_resume(const QcPlan *plan)
{
	Assert(plan->credited);
	START_CRIT_SECTION();
	qc_plan_touch(qlog_ring, plan);
	qlog_lock_state();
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
qlog_append_cancel(QcPlan *plan)
{
	if (!plan->credited)
		return;
	qlog_lock_state();
	qc_plan_uncredit(qlog_state, plan);
	qlog_unlock_state();
}

void
qlog_append_sequence(QcPlan *plan)
{
	Assert(CritSectionCount > 0 && qlog_holds_state_exclusive());
	qc_plan_sequence(qlog_state, qlog_ring, plan, qlog_segment_bytes(), qlog_now(),
					 qlog_monotonic());
}

/*
 * Copy a sequenced entry into the ring, or a big one straight into the files. Runs in a critical
 * section, without the state lock.
 */
static void
append_fill(QcPlan *plan)
{
	QcError		err;

	Assert(CritSectionCount > 0 && !qlog_holds_state());
	qc_error_clear(&err);
	QLOG_STOP("after-reserve");
	if (qc_plan_fill(qlog_state, qlog_ring, plan, qlog_files(), &err) != QC_OK)
		qlog_report(PANIC, &err, "could not write to the log");
	qlog_filled();
	QLOG_STOP("after-fill");
	last_seq = plan->seq;

	/* The checkpointer worker rests while nothing is logged. */
	if (pg_atomic_read_u32(&qlog_shared->resting) != 0 &&
		pg_atomic_exchange_u32(&qlog_shared->resting, 0) != 0)
		qlog_worker_wake(QLOG_WORKER_CHECKPOINTER);
}

/*
 * Leave the state lock and the critical section. No process writes an entry out before it is
 * filled, so a dependent entry cannot reach the disk ahead of the WAL that is flushed here.
 */
static uint64
append_end(QcPlan *plan, bool dependent)
{
	Assert(CritSectionCount > 0 && plan->credited == (plan->seq == 0));
	Assert(qlog_holds_state_exclusive());
	if (plan->seq == 0)
		qc_plan_uncredit(qlog_state, plan);
	qlog_unlock_state();
	if (plan->seq != 0)
	{
		if (dependent)
			qlog_dependency_flush_wal();
		append_fill(plan);
	}
	END_CRIT_SECTION();
	return plan->seq;
}

uint64
qlog_append_end(QcPlan *plan)
{
	return append_end(plan, false);
}

uint64
qlog_append_end_dependent(QcPlan *plan)
{
	return append_end(plan, true);
}

uint64
qlog_append(QcPlan *plan)
{
	if (plan->credited)
		qlog_append_resume(plan);
	else
		qlog_append_begin(plan);
	qlog_append_sequence(plan);
	return qlog_append_end(plan);
}

void
qlog_settle(QcRef unsettled, bool committed, uint64 lsn)
{
	qlog_lock_state();
	if (committed && lsn != 0)
		qlog_dependency_visible_joint(lsn);
	qc_settle(qlog_state, QC_AT(qlog_state, QcUnsettled, unsettled), committed, lsn, qlog_monotonic());
	qlog_unlock_state();
}

/*
 * Without a sync the entry becomes visible before it is durable, and its consumers must know
 * (dependency.h).
 */
void
qlog_settle_queue_only(const QcPlan *plan, bool sync)
{
	Assert(plan->xid == 0 && plan->unsettled != 0);
	if (sync && qlog_flush_settling(plan->seq, plan->unsettled))
		return;
	qlog_lock_state();
	if (!sync)
		qlog_dependency_visible_loose(plan->seq);
	qc_settle(qlog_state, QC_AT(qlog_state, QcUnsettled, plan->unsettled), true, 0, qlog_monotonic());
	qlog_unlock_state();
}
