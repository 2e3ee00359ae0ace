/*
 * claims.h
 *		The current transaction's locks on messages (core/state/claim.h), and waiting for those of others.
 *
 * A wait goes through PostgreSQL's lock manager, so it obeys lock_timeout and cancels, and the deadlock
 * detector sees it. The lock that it asks for is the owner's virtual transaction id, which costs the owner
 * nothing. A subtransaction takes an xid instead, as it does to lock a row, because only that ends with it.
 */
#ifndef QLOG_XACT_CLAIMS_H
#define QLOG_XACT_CLAIMS_H

#include "pg/base/compat.h"

#include "core/state/claim.h"

/* Return the owner for the claims of the current subtransaction. No lock may be held. */
extern QcClaimant qlog_claimant(void);

/* Claim a position that nobody claims. Returns NULL if the state memory is full. The caller holds the state lock exclusively. */
extern QcClaim *qlog_claim(QcClaimant owner, uint64 partition, uint64 position);

/* At PRE_COMMIT, hand the claims of subtransactions to the transaction. Takes the state lock in short holds. */
extern void qlog_claims_pre_commit(void);

/* Wait until the owner's claims have ended. No lock may be held. */
extern void qlog_claimant_await(QcClaimant owner);

/* Find another transaction that claims any of these positions, or return false. Takes the state lock, shared. */
extern bool qlog_claims_find(uint64 partition, uint64 first, uint64 count, QcClaimant *owner);

/*
 * Wait before an answer or a commit. Meanwhile the n leases do not expire, nor do those that the
 * transaction has answered before. Afterwards their time begins anew. No lock may be held.
 */
extern void qlog_claimant_await_answering(QcClaimant owner, const uint64 *leases, uint32 n);

/* Return the process id of an owner's backend, or 0 if it has left. No lock may be held. */
extern int	qlog_claimant_pid(QcClaimant owner);

/* Return the microseconds since a claim was taken. */
extern int64 qlog_claim_age(const QcClaim *claim);

/* Raise 40001 if the transaction has one snapshot: a message that it changes was changed by another one first. */
extern void qlog_refuse_concurrent_change(void);

static inline bool
qlog_claim_is_mine(const QcClaim *claim)
{
	return claim->owner.backend == QLOG_MY_BACKEND;
}

#endif							/* QLOG_XACT_CLAIMS_H */
