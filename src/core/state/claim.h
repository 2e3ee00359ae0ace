/*
 * claim.h
 *		The locks that transactions hold on messages (doc/internals/protocol.md, C17).
 *
 * A claim is such a lock on a run of messages. It lasts from the statement until the transaction's
 * entries are settled. Meanwhile nobody else may take, answer, move or remove these messages, in any
 * consumer group. core/delivery/locked.h lets pops get past them.
 *
 * A claim lets its partition sleep, unless a pop has stopped at it. Pops may do so in all claimed partitions, and
 * a commit needs all of its own, so claims are refused in more partitions than could be resident.
 *
 * Claims are neither logged nor stored: a crash ends their transactions, and a replay only repeats
 * what they have allowed. The caller holds the state lock, exclusively for a change.
 */
#ifndef QC_STATE_CLAIM_H
#define QC_STATE_CLAIM_H

#include "core/state/state.h"

/* The owner of a claim, in the terms in which PostgreSQL's lock manager waits for it. */
typedef struct QcClaimant
{
	uint32_t	transaction;	/* an xid, or else the local part of a virtual one */
	uint32_t	backend:31;		/* never 0 */
	uint32_t	has_xid:1;
} QcClaimant;

/* Consecutive positions of a partition or a side queue. It is an object of the class PENDING. */
typedef struct QcClaim
{
	QcRef		next;			/* the owner's previous claim */
	uint32_t	count;
	uint64_t	partition;		/* id */
	uint64_t	first;
	QcClaimant	owner;
	uint32_t	committing:1;	/* the owner has planned its effects on these messages */
	uint32_t	timers:31;		/* credits that settling may use */
	uint32_t	since_ms;		/* for the views: the low bits of the monotonic clock */
	QcTreeLink	tree;			/* in QcState.claims */
} QcClaim;

/* Return the first claim that ends above this position of the partition, or else the first of a later partition, or NULL. */
extern QcClaim *qc_claim_from(const QcState *st, uint64_t partition, uint64_t position);

/* Return the end of the partition's last claim that begins below `end`, or 0. */
extern uint64_t qc_claim_last_end(const QcState *st, uint64_t partition, uint64_t end);

/* Return the first claim on any of the positions [first, first + count), or NULL. */
extern QcClaim *qc_claim_find(const QcState *st, uint64_t partition, uint64_t first, uint64_t count);

/* The same, but pass over the claims of one backend. */
extern const QcClaim *qc_claim_foreign(const QcState *st, uint64_t partition, uint64_t first, uint64_t count, uint32_t backend);

/*
 * Claim a position that nobody claims, by extending a claim of the same owner if possible. A new one
 * becomes the head of *chain. Returns NULL if the state memory is full.
 */
extern QcClaim *qc_claim_add(QcState *st, QcRef *chain, QcClaimant owner, uint64_t partition, uint64_t position, QcUrgency urgency);

/* Set a timer aside for settling. Returns false if the memory is full. */
extern bool qc_claim_credit_timer(QcState *st, QcClaim *claim);

/* Return one such credit of the position's claim, if there is any, so that the timer can be taken now. */
extern void qc_claim_spend_timer(QcState *st, uint64_t partition, uint64_t position);

/* Free the head of a chain, with its unused credits. Only qc_locked_release also lets the pops go on. */
extern void qc_claim_free(QcState *st, QcRef *chain);

/* Is the position claimed? */
static inline bool
qc_claimed(const QcState *st, uint64_t partition, uint64_t position)
{
	return st->claims != 0 && qc_claim_find(st, partition, position, 1) != NULL;
}

#endif							/* QC_STATE_CLAIM_H */
