/*
 * claims.c
 *		Taking, ending and awaiting locks on messages (claims.h).
 */
#include "pg/xact/claims.h"

#include "access/xact.h"
#include "storage/ipc.h"
#include "storage/lmgr.h"
#include "storage/procarray.h"
#include "storage/sinvaladt.h"

#include "pg/base/times.h"
#include "pg/shared/shmem.h"
#include "pg/xact/stage.h"

#include "core/delivery/lease.h"
#include "core/state/walk.h"

/* Leases whose answers wait for a lock, besides those that the transaction has staged. */
typedef struct Answering
{
	const uint64 *leases;
	uint32		n;
} Answering;

QcClaimant
qlog_claimant(void)
{
	QcClaimant	owner = {.transaction = QLOG_MY_LXID, .backend = QLOG_MY_BACKEND};

	(void) qlog_stage_enter();
	if (IsSubTransaction())
	{
		owner.transaction = GetCurrentTransactionId();
		owner.has_xid = true;
	}
	return owner;
}

/* Deleting is a way out of a full memory. But a lock lasts long, so many of them must leave room for the other queues. */
QcClaim *
qlog_claim(QcClaimant owner, uint64 partition, uint64 position)
{
	QcRef		newest = qlog_stage.claims;
	QcClaim    *claim = qc_claim_add(qlog_state, &qlog_stage.claims, owner, partition, position,
									 qlog_stage.nclaims < QLOG_URGENT_CLAIMS ? QC_URGENCY_EMPTIES : QC_URGENCY_DELIVERS);

	if (qlog_stage.claims != newest)
	{
		qlog_stage.nclaims++;
		claim->since_ms = (uint32) (qlog_monotonic() / 1000);
	}
	return claim;
}

int64
qlog_claim_age(const QcClaim *claim)
{
	return (int64) ((uint32) (qlog_monotonic() / 1000) - claim->since_ms) * 1000;
}

int
qlog_claimant_pid(QcClaimant owner)
{
	const PGPROC *proc = QLOG_BACKEND_PROC(owner.backend);

	return proc == NULL ? 0 : proc->pid;
}

/* The wait for a subtransaction's xid ends with the commit record, but its claims last until the entries are settled. */
void
qlog_claims_pre_commit(void)
{
	uint32		n = 0;

	if (qlog_stage.claims == 0 || !TransactionIdIsValid(GetTopTransactionIdIfAny()))
		return;
	qlog_lock_state();
	for (QcClaim *claim = QC_AT(qlog_state, QcClaim, qlog_stage.claims); claim != NULL; claim = QC_AT(qlog_state, QcClaim, claim->next))
	{
		claim->owner = (QcClaimant) {.transaction = QLOG_MY_LXID, .backend = QLOG_MY_BACKEND};
		if (++n % QC_WALK_SLICE == 0)
			qlog_next_slice();
	}
	qlog_unlock_state();
}

/* PostgreSQL gives up both locks only after the callbacks that end the claims. */
void
qlog_claimant_await(QcClaimant owner)
{
	Assert(!qlog_holds_state() && owner.backend != QLOG_MY_BACKEND);
	if (owner.has_xid)
		XactLockTableWait(owner.transaction, NULL, NULL, XLTW_None);
	else
		(void) VirtualXactLock(QLOG_VXID(owner.backend, owner.transaction), true);
	CHECK_FOR_INTERRUPTS();
}

bool
qlog_claims_find(uint64 partition, uint64 first, uint64 count, QcClaimant *owner)
{
	const QcClaim *claim;

	qlog_lock_state_shared();
	claim = qc_claim_foreign(qlog_state, partition, first, count, QLOG_MY_BACKEND);
	if (claim != NULL)
		*owner = claim->owner;
	qlog_unlock_state();
	return claim != NULL;
}

/* Stop or restart the clocks of the leases. Takes the state lock in short holds. */
static void
claims_hold_leases(const Answering *answering, bool waits)
{
	qlog_lock_state();
	for (uint32 i = 0; i < answering->n + qlog_stage.ndone; i++)
	{
		QcLease    *lease = qc_lease_by_id(qlog_state, i < answering->n ? answering->leases[i] : qlog_stage.done[i - answering->n].lease);

		if (lease != NULL)
			qc_lease_count_wait(qlog_state, lease, waits, qlog_monotonic());
		if ((i + 1) % QC_WALK_SLICE == 0)
			qlog_next_slice();
	}
	qlog_unlock_state();
}

static void
claims_end_wait(int code, Datum answering)
{
	(void) code;
	claims_hold_leases((const Answering *) DatumGetPointer(answering), false);
}

void
qlog_claimant_await_answering(QcClaimant owner, const uint64 *leases, uint32 n)
{
	Answering	answering = {leases, n};

	claims_hold_leases(&answering, true);
	PG_ENSURE_ERROR_CLEANUP(claims_end_wait, PointerGetDatum(&answering));
	qlog_claimant_await(owner);
	PG_END_ENSURE_ERROR_CLEANUP(claims_end_wait, PointerGetDatum(&answering));
	claims_hold_leases(&answering, false);
}

void
qlog_refuse_concurrent_change(void)
{
	if (IsolationUsesXactSnapshot())
		ereport(ERROR,
				(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
				 errmsg("could not serialize access due to concurrent update"),
				 errdetail("Another transaction has changed or finished the message."),
				 errhint("Retry the transaction.")));
}
