/*
 * block.c
 *		Finding, making and removing blocks (block.h).
 *
 * The blocks of all owners are in one tree, ordered by owner and position, so that the many
 * partitions without blocks need no room for a root.
 */
#include "core/state/block.h"

#include <stddef.h>

#include "core/state/steps.h"
#include "core/state/tree.h"

_Static_assert(sizeof(QcRowBlock) <= 64, "row block");

/* Compare the beginning of a block with a position of an owner, like strcmp. */
static int
block_compare_with(const QcRowBlock *block, QcRef owner, uint64_t position)
{
	if (block->span.owner != owner)
		return block->span.owner < owner ? -1 : 1;
	return (block->span.first > position) - (block->span.first < position);
}

static int
block_compare(const QcState *st, QcRef a, QcRef b)
{
	const QcRowSpan *span = &QC_AT(st, QcRowBlock, b)->span;

	return block_compare_with(QC_AT(st, QcRowBlock, a), span->owner, span->first);
}

/* The key has two parts, so block_find takes the place of qc_tree_seek. */
static const QcTreeKind block_tree = {offsetof(QcRowBlock, tree), block_compare, NULL};

/*
 * Return the block that spans the position, or NULL if the owner's own row does. Unless `end` is
 * NULL, it receives the end of that span.
 */
static QcRowBlock *
block_find(const QcState *st, QcRef owner, uint64_t position, uint64_t *end)
{
	QcRowBlock *found = NULL;
	uint64_t	next = UINT64_MAX;

	qc_assert_locked(st);
	for (QcRef ref = st->blocks; ref != 0;)
	{
		QcRowBlock *block = QC_AT(st, QcRowBlock, ref);
		bool		above = block_compare_with(block, owner, position) > 0;

		qc_step(st);
		if (block->span.owner == owner && above)
			next = block->span.first;
		else if (block->span.owner == owner)
			found = block;
		ref = above ? block->tree.left : block->tree.right;
	}
	if (end != NULL)
		*end = next;
	return found;
}

QcRowSpan
qc_block_span(const QcState *st, QcClass class, QcRef ref)
{
	QcRowSpan	span = {ref, class, 0, UINT64_MAX};

	if (class == QC_CLASS_ROW_BLOCK)
		return QC_AT(st, QcRowBlock, ref)->span;
	qc_assert(class == QC_CLASS_CURSOR || class == QC_CLASS_PARTITION);

	/* If a partition has no ranges, the end makes no difference. */
	if (class == QC_CLASS_CURSOR ? QC_AT(st, QcCursor, ref)->nblocks > 0 :
		QC_AT(st, QcPartition, ref)->aborted.head != 0)
		(void) block_find(st, ref, 0, &span.end);
	return span;
}

QcRowBlock *
qc_block_make(QcState *st, QcClass class, QcRef owner, uint64_t first, bool credited)
{
	QcRef		ref = qc_mem_take(&st->mem, QC_CLASS_ROW_BLOCK, credited);
	QcRowBlock *block = QC_AT(st, QcRowBlock, ref);
	QcRowBlock *previous;
	QcRef		partition = owner;

	qc_assert_exclusive(st);
	if (block == NULL)
		return NULL;
	block->span = (QcRowSpan) {owner, class, first, 0};
	previous = block_find(st, owner, first, &block->span.end);
	qc_assert(first > (previous == NULL ? 0 : previous->span.first));
	if (previous != NULL)
		previous->span.end = first;
	if (class == QC_CLASS_CURSOR)
	{
		QcCursor   *cursor = QC_AT(st, QcCursor, owner);

		cursor->nblocks++;
		partition = cursor->partition;
		block->group_id = QC_AT(st, QcGroup, cursor->group)->id;
	}
	block->partition_id = QC_AT(st, QcPartition, partition)->id;
	(void) qc_tree_insert(st, &block_tree, &st->blocks, ref);
	return block;
}

void
qc_block_unlink(QcState *st, QcRowBlock *block)
{
	QcRowBlock *previous = block_find(st, block->span.owner, block->span.first - 1, NULL);

	qc_assert_exclusive(st);
	if (previous != NULL)
		previous->span.end = block->span.end;
	if (block->span.class == QC_CLASS_CURSOR)
		QC_AT(st, QcCursor, block->span.owner)->nblocks--;
	qc_tree_remove(st, &block_tree, &st->blocks, QC_REF(st, block));
	st->recent_block = 0;
}

bool
qc_block_sweep(QcState *st, QcRef owner, uint32_t *budget)
{
	QcRowBlock *block;

	for (; (block = block_find(st, owner, UINT64_MAX, NULL)) != NULL && *budget > 0; (*budget)--)
	{
		qc_block_unlink(st, block);
		qc_free_row(st, QC_CLASS_ROW_BLOCK, QC_REF(st, block), &block->dirty);
	}
	return block == NULL;
}

bool
qc_block_any(const QcState *st, QcRef owner)
{
	return block_find(st, owner, UINT64_MAX, NULL) != NULL;
}

void
qc_block_touch(QcState *st, QcRef owner, uint64_t position)
{
	QcRowBlock *block = QC_AT(st, QcRowBlock, st->recent_block);

	/* The messages of a batch are mostly neighbors, so a search is rarely needed. */
	if (block == NULL || block->span.owner != owner || position < block->span.first ||
		position >= block->span.end)
		block = block_find(st, owner, position, NULL);
	if (block == NULL)
		return;
	st->recent_block = QC_REF(st, block);
	qc_mark_dirty(st, QC_CLASS_ROW_BLOCK, st->recent_block, &block->dirty);
}
