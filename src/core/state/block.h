/*
 * block.h
 *		Blocks: the further checkpoint rows of a cursor with many flights, or of a partition with
 *		many ranges.
 *
 * The cursor or partition is the owner, and its flights or ranges are the members. The position of
 * a range is its first one. The owner's row holds the members below its first block, and the row
 * of a block holds those from the block's first position up to the next block. Every block has its
 * own dirty mark, so a checkpoint writes only the blocks that have changed.
 *
 * Only the checkpoint makes blocks, when it meets a row with too many members, and it removes
 * those that it finds empty. Most owners have none. Applying an entry never allocates a block. If
 * there is no memory for one, the row just stays large.
 *
 * Invariant: a row that is not dirty was last dumped with exactly the members now in its span.
 * The caller holds the state lock, exclusively for changes.
 */
#ifndef QC_STATE_BLOCK_H
#define QC_STATE_BLOCK_H

#include "core/state/state.h"

/* The positions [first, end) of an owner, whose members share one row. */
typedef struct QcRowSpan
{
	QcRef		owner;
	QcClass		class;			/* of the owner: CURSOR or PARTITION */
	uint64_t	first;
	uint64_t	end;			/* UINT64_MAX in the owner's last row */
} QcRowSpan;

/* A block. It keeps the ids for its key, because a deleted block may outlive its owner. */
typedef struct QcRowBlock
{
	QcRowSpan	span;
	uint64_t	partition_id;
	uint64_t	group_id;		/* only if the owner is a cursor */
	QcDirty		dirty;
	QcTreeLink	tree;			/* in QcState.blocks */
} QcRowBlock;

/* Return the span of the row of a live cursor, partition or block. */
extern QcRowSpan qc_block_span(const QcState *st, QcClass class, QcRef ref);

/*
 * Begin a new block at `first`, where none of this owner begins yet. The caller must make both the
 * block and the row before it dirty. Returns NULL if memory is full, which a credit rules out.
 */
extern QcRowBlock *qc_block_make(QcState *st, QcClass class, QcRef owner, uint64_t first,
								 bool credited);

/* Give the span of an empty block to the row before it. The caller frees the block. */
extern void qc_block_unlink(QcState *st, QcRowBlock *block);

/*
 * Delete blocks within *budget, and return true if none is left. The owner must have no members
 * and be about to be freed, so that no new block gets the key of a deleted one.
 */
extern bool qc_block_sweep(QcState *st, QcRef owner, uint32_t *budget);

/* Does the owner have a block? */
extern bool qc_block_any(const QcState *st, QcRef owner);

/* If one of the owner's blocks spans the position, make it dirty. */
extern void qc_block_touch(QcState *st, QcRef owner, uint64_t position);

/* Call this in every hold that adds or frees the flight, or changes one of its stored fields. */
static inline void
qc_dirty_flight(QcState *st, QcCursor *cursor, const QcFlight *flight)
{
	qc_dirty_cursor(st, cursor);
	if (cursor->nblocks > 0)
		qc_block_touch(st, flight->cursor, flight->position);
}

#endif							/* QC_STATE_BLOCK_H */
