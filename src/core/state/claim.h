/*
 * claim.h
 *		Messages that a committing transaction deletes or reschedules (doc/protocol.md, C17).
 *
 * A claim lasts from PRE_COMMIT until the transaction's entries are settled. Meanwhile the message
 * may be delivered, unless it is withheld, and put back. But nobody else may answer, cancel or copy it, because the
 * transaction has promised to be the one that ends it.
 *
 * Claims are neither logged nor stored: a crash ends their transactions, and a replay only repeats
 * what they have allowed. The caller holds the state lock, exclusively for a change.
 */
#ifndef QC_STATE_CLAIM_H
#define QC_STATE_CLAIM_H

#include "core/state/state.h"

/* Consecutive positions of a partition or a delay side queue. It is an object of the class PENDING. */
typedef struct QcClaim
{
	QcRef		next;			/* the owner's previous claim */
	uint32_t	xid;			/* the owner, as PostgreSQL's locks name it */
	uint64_t	partition;		/* id; it stays resident */
	uint64_t	first;
	uint32_t	count;
	uint32_t	ranges;			/* credits that settling may use: for ranges, and for timers */
	uint32_t	timers;
	bool		withheld;		/* a push replaces these messages, so no pop may take them */
	QcTreeLink	tree;			/* in QcState.claims */
} QcClaim;

/* Return a claim on any of the positions [first, first + count), or NULL. */
extern QcClaim *qc_claim_find(const QcState *st, uint64_t partition, uint64_t first, uint64_t count);

/* Return the xid of a transaction other than `own` that claims any of these positions, or 0. */
extern uint32_t qc_claim_foreign(const QcState *st, uint64_t partition, uint64_t first, uint64_t count, uint32_t own);

/* Return the first withheld claim on any of these positions, or NULL. */
extern const QcClaim *qc_claim_withheld(const QcState *st, uint64_t partition, uint64_t first, uint64_t count);

/*
 * Claim a position that nobody claims. *chain is the owner's newest claim, which is extended if
 * possible. Returns NULL if the state memory is full.
 */
extern QcClaim *qc_claim_add(QcState *st, QcRef *chain, uint32_t xid, uint64_t partition, uint64_t position);

/* Set n objects of the class PENDING or TIMER aside for settling. Returns false if the memory is full. */
extern bool qc_claim_credit(QcState *st, QcClaim *claim, QcClass class, uint32_t n, QcUrgency urgency);

/* Return one such credit of the position's claim, if there is any, so that the object can be taken now. */
extern void qc_claim_spend(QcState *st, uint64_t partition, uint64_t position, QcClass class);

/* Free up to `budget` claims of a chain, with their unused credits. Returns true if more remain. */
extern bool qc_claim_release(QcState *st, QcRef *chain, uint32_t budget);

/* Is the position claimed? */
static inline bool
qc_claimed(const QcState *st, uint64_t partition, uint64_t position)
{
	return st->claims != 0 && qc_claim_find(st, partition, position, 1) != NULL;
}

#endif							/* QC_STATE_CLAIM_H */
