/*
 * delegate.c
 *		Waiting for an errand, and serving those of others (delegate.h).
 *
 * A process offers its errand only while it spins. If its entry were sequenced during its sleep,
 * every later commit would wait for it to wake up and fill the entry.
 *
 * Every spin is bounded and ends in an ordinary wait for the lock. So the death of a holder or of
 * the postmaster is handled as in any other such wait (pg/base/orphan.h).
 */
#include "pg/commit/delegate.h"

#include "miscadmin.h"
#include "storage/proc.h"
#include "storage/s_lock.h"

#include "pg/base/compat.h"
#include "pg/base/settings.h"
#include "pg/base/stop.h"
#include "pg/base/times.h"

#include "core/commit/errand.h"

#define OFFER_SPINS_MAX 256		/* the longest pause between two tries of the lock */
#define OFFER_TRIES		5		/* as many as qlog_acquire_state makes */
#define CROWD			4		/* so many posted errands show that many cores are pushing */
#define CROWD_TRIES		12		/* enough to outlast a hold that serves a crowd */
#define ANSWER_SPINS	2000	/* enough for a holder to serve all slots */

static QcErrands *errands;

Size
qlog_delegate_size(void)
{
	return sizeof(QcErrands) + PG_CACHE_LINE_SIZE;
}

void
qlog_delegate_init(void *block, bool fresh)
{
	errands = (QcErrands *) CACHELINEALIGN(block);
	if (fresh)
		memset(errands, 0, sizeof(QcErrands));
}

static bool
delegate_try_lock(void)
{
	if (!LWLockConditionalAcquire(&qlog_shared->state_lock, LW_EXCLUSIVE))
		return false;
	qlog_meter_begin(QC_LOCKED_EXCLUSIVE, __FILE__, __func__);
	return true;
}

/* A debug build posts every other push even if the lock is free, so that all tests take both ways. */
static bool
delegate_is_forced(void)
{
#ifdef QLOG_DEBUG
	static uint32 pushes;

	return pushes++ % 2 == 0;
#else
	return false;
#endif
}

void
qlog_delegate_serve(void)
{
	uint64		taken = qc_errands_take(errands);

	Assert(CritSectionCount > 0 && qlog_holds_state_exclusive());
	if (taken == 0)
		return;
	QLOG_STOP("errands-taken");
	qc_errands_serve(errands, taken, qlog_state, qlog_ring, qlog_segment_bytes(), qlog_now(), qlog_monotonic());
}

/* Spin until the errand is over. Returns false if the spins ran out first. */
static bool
delegate_spin(uint32 slot, int spins)
{
	for (; spins > 0 && !qc_errand_is_over(errands, slot); spins--)
		pg_spin_delay();
	return spins > 0;
}

/* Wait until the errand is over or we have the state lock. Returns true in the second case. */
static bool
delegate_wait(uint32 slot)
{
	for (int i = 0; i < OFFER_TRIES || (i < CROWD_TRIES && qc_errands_posted(errands) >= CROWD); i++)
	{
		if (delegate_spin(slot, Min(16 << i, OFFER_SPINS_MAX)))
			return false;
		if (delegate_try_lock())
			return true;
	}
	if (!qc_errand_withdraw(errands, slot) && delegate_spin(slot, ANSWER_SPINS))
		return false;
	qlog_lock_state();
	return true;
}

bool
qlog_delegate_or_lock(QcPlan *plan)
{
	uint32		slot = QC_ERRANDS;
	bool		locked;
	bool		done;

	Assert(!qlog_holds_state() && plan->credited && CritSectionCount > 0);

	/* A replicating server would decline most errands. The holder checks again, under the lock. */
	if (qc_errand_suits(plan) && !qlog_state->replicating)
	{
		if (!delegate_is_forced() && delegate_try_lock())
			return false;
		slot = qc_errand_post(errands, (uint32) QLOG_PROC_NUMBER(), plan);
	}
	if (slot == QC_ERRANDS)
	{
		qlog_lock_state();
		return false;
	}
	QLOG_STOP("errand-posted");
	locked = delegate_wait(slot);
	if (locked && !qc_errand_is_over(errands, slot))
		qlog_delegate_serve();
	done = qc_errand_collect(errands, slot, qlog_ring, plan);
	if (done && locked)
		qlog_unlock_state();
	else if (!done && !locked)
		qlog_lock_state();
	return done;
}
