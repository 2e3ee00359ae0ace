/*
 * claim.c
 *		Claims on messages (claim.h): disjoint runs of positions, in one tree for all partitions.
 */
#include "core/state/claim.h"

#include <stddef.h>

#include "core/state/share.h"
#include "core/state/steps.h"
#include "core/state/tree.h"

_Static_assert(sizeof(QcClaim) <= sizeof(QcAbortedRange), "a claim is an object of the class PENDING");

static int
claim_compare(const QcState *st, QcRef a, QcRef b)
{
	const QcClaim *x = QC_AT(st, QcClaim, a);
	const QcClaim *y = QC_AT(st, QcClaim, b);

	if (x->partition != y->partition)
		return x->partition < y->partition ? -1 : 1;
	return (x->first > y->first) - (x->first < y->first);
}

/* The key has two parts, so the searches descend the tree themselves. */
static const QcTreeKind claim_tree = {offsetof(QcClaim, tree), claim_compare, NULL};

QcClaim *
qc_claim_from(const QcState *st, uint64_t partition, uint64_t position)
{
	QcClaim    *found = NULL;

	qc_assert_locked(st);
	for (QcClaim *claim = QC_AT(st, QcClaim, st->claims); claim != NULL;)
	{
		bool		below = claim->partition < partition ||
			(claim->partition == partition && claim->first + claim->count <= position);

		qc_step(st);
		if (!below)
			found = claim;
		claim = QC_AT(st, QcClaim, below ? claim->tree.right : claim->tree.left);
	}
	return found;
}

uint64_t
qc_claim_last_end(const QcState *st, uint64_t partition, uint64_t end)
{
	uint64_t	last = 0;

	qc_assert_locked(st);
	for (const QcClaim *claim = QC_AT(st, QcClaim, st->claims); claim != NULL;)
	{
		bool		below = claim->partition < partition || (claim->partition == partition && claim->first < end);

		if (below && claim->partition == partition)
			last = claim->first + claim->count;
		claim = QC_AT(st, QcClaim, below ? claim->tree.right : claim->tree.left);
	}
	return last;
}

QcClaim *
qc_claim_find(const QcState *st, uint64_t partition, uint64_t first, uint64_t count)
{
	QcClaim    *found = qc_claim_from(st, partition, first);

	return found != NULL && found->partition == partition && found->first < first + count ? found : NULL;
}

const QcClaim *
qc_claim_foreign(const QcState *st, uint64_t partition, uint64_t first, uint64_t count, uint32_t backend)
{
	for (uint64_t end = first + count; st->claims != 0 && first < end;)
	{
		const QcClaim *claim = qc_claim_find(st, partition, first, end - first);

		if (claim == NULL || claim->owner.backend != backend)
			return claim;
		first = claim->first + claim->count;
	}
	return NULL;
}

/* Return the claim on this position if its owner may extend it, or else NULL. */
static QcClaim *
claim_to_extend(const QcState *st, QcClaimant owner, uint64_t partition, uint64_t position)
{
	QcClaim    *claim = qc_claim_find(st, partition, position, 1);

	/* Each subtransaction has claims of its own, so that its rollback frees whole ones. */
	return claim != NULL && claim->owner.backend == owner.backend && claim->owner.has_xid == owner.has_xid &&
		claim->owner.transaction == owner.transaction && claim->count < UINT32_MAX ? claim : NULL;
}

static bool
claim_any_in(const QcState *st, uint64_t partition)
{
	return qc_claim_find(st, partition, 0, UINT64_MAX) != NULL;
}

QcClaim *
qc_claim_add(QcState *st, QcRef *chain, QcClaimant owner, uint64_t partition, uint64_t position, QcUrgency urgency)
{
	QcClaim    *claim = position == 0 ? NULL : claim_to_extend(st, owner, partition, position - 1);
	bool		first;

	qc_assert_exclusive(st);
	qc_assert(owner.backend != 0 && !qc_claimed(st, partition, position));
	if (claim == NULL && (claim = claim_to_extend(st, owner, partition, position + 1)) != NULL)
		claim->first--;
	if (claim != NULL)
	{
		claim->count++;
		return claim;
	}
	first = !claim_any_in(st, partition);

	/* An urgent claim belongs to a small transaction, which must get through beside a large one. */
	if (first && urgency > QC_URGENCY_EMPTIES && st->claimed_partitions >= qc_mem_usable(&st->mem) / 4 * 3 / QC_SHARE_PARTITION)
		return NULL;
	if (!qc_mem_credit(&st->mem, QC_CLASS_PENDING, 1, urgency))
		return NULL;
	claim = QC_AT(st, QcClaim, qc_mem_alloc_credited(&st->mem, QC_CLASS_PENDING));
	*claim = (QcClaim) {.next = *chain, .owner = owner, .partition = partition, .first = position, .count = 1};
	*chain = QC_REF(st, claim);
	(void) qc_tree_insert(st, &claim_tree, &st->claims, *chain);
	st->claimed_partitions += first;
	return claim;
}

bool
qc_claim_credit_timer(QcState *st, QcClaim *claim)
{
	qc_assert_exclusive(st);
	if (!qc_mem_credit(&st->mem, QC_CLASS_TIMER, 1, QC_URGENCY_LAST_RESORT))
		return false;
	claim->timers++;
	return true;
}

void
qc_claim_spend_timer(QcState *st, uint64_t partition, uint64_t position)
{
	QcClaim    *claim = qc_claim_find(st, partition, position, 1);

	qc_assert_exclusive(st);
	if (claim == NULL || claim->timers == 0)
		return;
	claim->timers--;
	qc_mem_uncredit(&st->mem, QC_CLASS_TIMER, 1);
}

void
qc_claim_free(QcState *st, QcRef *chain)
{
	QcRef		ref = *chain;
	const QcClaim *claim = QC_AT(st, QcClaim, ref);

	qc_assert_exclusive(st);
	*chain = claim->next;
	qc_mem_uncredit(&st->mem, QC_CLASS_TIMER, claim->timers);
	qc_tree_remove(st, &claim_tree, &st->claims, ref);
	st->claimed_partitions -= !claim_any_in(st, claim->partition);
	qc_mem_free(&st->mem, QC_CLASS_PENDING, ref);
}
