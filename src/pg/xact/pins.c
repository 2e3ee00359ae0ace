/*
 * pins.c
 *		Pinning the messages that a transaction answers (pins.h).
 */
#include "pg/xact/pins.h"

#include "miscadmin.h"

#include "pg/base/times.h"
#include "pg/log/append.h"
#include "pg/xact/claims.h"
#include "pg/xact/dedup.h"
#include "pg/xact/parts.h"
#include "pg/xact/stage_answer.h"
#include "pg/xact/xact_leases.h"

#include "core/delivery/lease.h"
#include "core/state/walk.h"

#define PIN_MESSAGES 8			/* messages of a range that cost as much as finding it */

/* So many of qlog_stage.done, from the first on, may have pins of this transaction. */
static uint32 npinned;

/* Order QlogDone by lease, partition and position. */
static int
xact_compare_done(const void *a, const void *b)
{
	const QlogDone *x = a;
	const QlogDone *y = b;

	if (x->lease != y->lease)
		return x->lease < y->lease ? -1 : 1;
	if (x->partition != y->partition)
		return x->partition < y->partition ? -1 : 1;
	return x->first < y->first ? -1 : x->first > y->first;
}

static void
xact_raise_lease_lost(void)
{
	ereport(ERROR,
			(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
			 errmsg("a lease was lost before the transaction committed"),
			 errdetail("Messages that the transaction acknowledged have expired, were given back, or were acknowledged, deleted or rescheduled by another transaction."),
			 errhint("Retry the transaction with a new queue_pop().")));
}

static QcAckItem
xact_range_of(const QlogDone *done)
{
	return (QcAckItem) {.partition = done->partition, .first = done->first, .count = done->count};
}

/*
 * Pin the answered range with this number, so that its lease cannot expire and nobody else can answer
 * it until this transaction ends. Returns QC_BUSY if the transaction *other has pinned a message,
 * QC_EXISTS if another has locked one, and QC_NOTFOUND if one is lost. The caller holds the state
 * lock exclusively.
 */
static QcStatus
xact_pin_range(uint32 number, VirtualTransactionId *other)
{
	const QlogDone *done = &qlog_stage.done[number];
	QcLease    *lease = qc_lease_by_id(qlog_state, done->lease);
	uint32		pinner;
	QcStatus	status;

	Assert(qlog_holds_state_exclusive());
	if (lease == NULL || QC_AT(qlog_state, QcQueue, lease->queue)->state == QC_QUEUE_DEAD ||
		(lease->owner != 0 && lease->owner != (uint32) MyProcPid) || qc_lease_expiring(lease))
		return QC_NOTFOUND;
	if (qc_claim_foreign(qlog_state, done->partition, done->first, done->count, QLOG_MY_BACKEND) != NULL)
		return QC_EXISTS;
	npinned = number + 1;
	status = qc_lease_pin(qlog_state, lease, xact_range_of(done), QLOG_MY_PINNER, &pinner);
	if (status == QC_BUSY)
		*other = qlog_pinner_transaction(pinner);
	return status;
}

void
qlog_pins_release(void)
{
	uint32		work = 0;

	if (npinned == 0)
		return;
	qlog_lock_state();
	for (const QlogDone *done = qlog_stage.done; done < qlog_stage.done + npinned; done++)
	{
		QcLease    *lease;

		if (work >= QC_WALK_SLICE)
		{
			qlog_next_slice();
			work = 0;
		}
		work += 1 + done->count / PIN_MESSAGES;
		lease = qc_lease_by_id(qlog_state, done->lease);
		if (lease != NULL)
			qc_lease_unpin(qlog_state, lease, xact_range_of(done), QLOG_MY_PINNER, qlog_monotonic());
	}
	qlog_unlock_state();
	npinned = 0;
}

void
qlog_pins_await_lockers(void)
{
	for (const QlogDone *done = qlog_stage.done; done < qlog_stage.done + qlog_stage.ndone && qlog_state->claims != 0; done++)
	{
		QcClaimant	owner;

		while (qlog_claims_find(done->partition, done->first, done->count, &owner))
			qlog_claimant_await_answering(owner, NULL, 0);
	}
}

/*
 * Check and pin every message that the transaction answers, in short holds of the state lock. Raises
 * 40001 if one is lost. If another commit has pinned one, wait for its outcome, because it may fail.
 * All transactions pin in ascending order, so these waits cannot form a cycle. With `tries`, return
 * false instead of raising or waiting. A transaction with dedup ids gets false if it meets a lock.
 */
static bool
xact_pin_leases(QcPlan *plan, bool tries)
{
	uint32		ndone = qlog_stage.ndone;
	QlogDone   *done = qlog_stage.done;
	uint32		at = 0;

	if (ndone == 0 || npinned > 0)
		return true;
	qlog_stage_prefault_removals(ndone);
	qlog_stage_unindex(0);
	qsort(done, ndone, sizeof(QlogDone), xact_compare_done);
	while (at < ndone)
	{
		QcStatus	status = QC_OK;
		VirtualTransactionId other = {0};
		uint32		work = 0;

		qlog_lock_state();
		while (at < ndone && work < QC_WALK_SLICE && (status = xact_pin_range(at, &other)) == QC_OK)
			work += 1 + done[at++].count / PIN_MESSAGES;

		/* Reserve now to save a lock acquisition, unless the checkpointer is throttling writers. */
		if (at == ndone && plan != NULL && plan->xid == 0 && work + plan->neffects < QC_WALK_SLICE &&
			pg_atomic_read_u32(&qlog_shared->brake_ms) == 0)
			(void) qlog_append_prepare_in_passing(plan);
		qlog_unlock_state();
		if (status != QC_OK && tries)
			return false;
		if (status == QC_BUSY)
			(void) VirtualXactLock(other, true);
		else if (status == QC_EXISTS)
		{
			/* The locker may want our messages, so the pins are given back. */
			qlog_pins_release();
			if (qlog_stage.dedups.count > 0)
				return false;
			qlog_pins_await_lockers();
			at = 0;
		}
		else if (status != QC_OK)
			xact_raise_lease_lost();
		if (at < ndone)
			qlog_yield_state();
	}
	return true;
}

void
qlog_pins_take(QcPlan *plan)
{
	(void) xact_pin_leases(plan, false);
}

bool
qlog_pins_try(void)
{
	if (xact_pin_leases(NULL, true))
		return true;
	qlog_pins_release();
	return false;
}

/* The locker may want the dedup ids that the commit has claimed, and the deadlock detector sees no wait for these. */
bool
qlog_pins_take_with_ids(void)
{
	if (xact_pin_leases(NULL, false))
		return true;
	qlog_dedup_give_back();
	qlog_parts_admit_purges();
	qlog_pins_await_lockers();
	qlog_parts_exclude_purges_before_dedup();
	return false;
}

void
qlog_pins_forget(void)
{
	npinned = 0;
}
