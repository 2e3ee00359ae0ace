/*
 * claim.c
 *		Claims on messages (claim.h): disjoint runs of positions, in one tree for all partitions.
 */
#include "core/state/claim.h"

#include <stddef.h>

#include "core/state/sleep.h"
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

/* The key has two parts, so qc_claim_find descends the tree itself. */
static const QcTreeKind claim_tree = {offsetof(QcClaim, tree), claim_compare, NULL};

/* This is the first of the claims that overlap. */
QcClaim *
qc_claim_find(const QcState *st, uint64_t partition, uint64_t first, uint64_t count)
{
	QcClaim    *found = NULL;

	qc_assert_locked(st);
	for (QcClaim *claim = QC_AT(st, QcClaim, st->claims); claim != NULL;)
	{
		bool		below = claim->partition < partition ||
			(claim->partition == partition && claim->first + claim->count <= first);

		qc_step(st);
		if (!below)
			found = claim;
		claim = QC_AT(st, QcClaim, below ? claim->tree.right : claim->tree.left);
	}
	return found != NULL && found->partition == partition && found->first < first + count ? found : NULL;
}

uint32_t
qc_claim_foreign(const QcState *st, uint64_t partition, uint64_t first, uint64_t count, uint32_t own)
{
	for (uint64_t end = first + count; st->claims != 0 && first < end;)
	{
		const QcClaim *claim = qc_claim_find(st, partition, first, end - first);

		if (claim == NULL || claim->xid != own)
			return claim == NULL ? 0 : claim->xid;
		first = claim->first + claim->count;
	}
	return 0;
}

const QcClaim *
qc_claim_withheld(const QcState *st, uint64_t partition, uint64_t first, uint64_t count)
{
	for (uint64_t end = first + count; first < end;)
	{
		const QcClaim *claim = qc_claim_find(st, partition, first, end - first);

		if (claim == NULL || claim->withheld)
			return claim;
		first = claim->first + claim->count;
	}
	return NULL;
}

QcClaim *
qc_claim_add(QcState *st, QcRef *chain, uint32_t xid, uint64_t partition, uint64_t position)
{
	QcClaim    *claim = QC_AT(st, QcClaim, *chain);

	qc_assert_exclusive(st);
	qc_assert(xid != 0 && !qc_claimed(st, partition, position));
	if (claim != NULL && claim->partition == partition && claim->first + claim->count == position &&
		claim->count < UINT32_MAX)
	{
		claim->count++;
		return claim;
	}
	if (!qc_mem_credit(&st->mem, QC_CLASS_PENDING, 1, QC_URGENCY_EMPTIES))
		return NULL;
	claim = QC_AT(st, QcClaim, qc_mem_alloc_credited(&st->mem, QC_CLASS_PENDING));
	*claim = (QcClaim) {.next = *chain, .xid = xid, .partition = partition, .first = position, .count = 1};
	*chain = QC_REF(st, claim);
	(void) qc_tree_insert(st, &claim_tree, &st->claims, *chain);
	qc_sleep_pin(st, partition, true);
	return claim;
}

static uint32_t *
claim_credits(QcClaim *claim, QcClass class)
{
	qc_assert(class == QC_CLASS_PENDING || class == QC_CLASS_TIMER);
	return class == QC_CLASS_PENDING ? &claim->ranges : &claim->timers;
}

bool
qc_claim_credit(QcState *st, QcClaim *claim, QcClass class, uint32_t n, QcUrgency urgency)
{
	qc_assert_exclusive(st);
	if (!qc_mem_credit(&st->mem, class, n, urgency))
		return false;
	*claim_credits(claim, class) += n;
	return true;
}

void
qc_claim_spend(QcState *st, uint64_t partition, uint64_t position, QcClass class)
{
	QcClaim    *claim = qc_claim_find(st, partition, position, 1);

	qc_assert_exclusive(st);
	if (claim == NULL || *claim_credits(claim, class) == 0)
		return;
	(*claim_credits(claim, class))--;
	qc_mem_uncredit(&st->mem, class, 1);
}

bool
qc_claim_release(QcState *st, QcRef *chain, uint32_t budget)
{
	qc_assert_exclusive(st);
	for (; *chain != 0 && budget > 0; budget--)
	{
		QcRef		ref = *chain;
		const QcClaim *claim = QC_AT(st, QcClaim, ref);

		*chain = claim->next;
		qc_mem_uncredit(&st->mem, QC_CLASS_PENDING, claim->ranges);
		qc_mem_uncredit(&st->mem, QC_CLASS_TIMER, claim->timers);
		qc_sleep_pin(st, claim->partition, false);
		qc_tree_remove(st, &claim_tree, &st->claims, ref);
		qc_mem_free(&st->mem, QC_CLASS_PENDING, ref);
	}
	return *chain != 0;
}
