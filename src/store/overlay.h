/*
 * overlay.h
 *		The sum of some deltas (deltas.h): the last operation on each key, in the order of the keys.
 *
 * A fold writes an overlay into the rows, and qs_read lays one over them.
 */
#ifndef QS_OVERLAY_H
#define QS_OVERLAY_H

#include "store/pieces.h"

/* An operation of an overlay. */
typedef struct QsOverlayOp
{
	uint64_t	head;			/* the beginning of its key, which decides most comparisons */
	const uint8_t *bytes;		/* as in a batch */
} QsOverlayOp;

/* All zeros is an empty overlay. */
typedef struct QsOverlay
{
	uint8_t    *batches;		/* of the deltas, oldest first */
	QsOverlayOp *ops;
	size_t		nops;
	size_t		next;			/* the first operation that has not been written or visited */
} QsOverlay;

/* Return the first eight bytes of a key as a number. Keys with different heads sort as these do. */
extern uint64_t qs_key_head(const uint8_t *key, size_t len);

/* Return the bytes of a valid operation of a batch. */
static inline size_t
qs_op_size(const uint8_t *op)
{
	return QC_BATCH_OP_SIZE(qc_load_u16(op + 1), qc_load_u32(op + 3));
}

/* Fill an empty overlay from a list of deltas. It stays empty after an error, which is QC_DAMAGED or QC_FULL. */
extern QcStatus qs_overlay_make(QsOverlay *overlay, const QsDeltas *deltas, QcError *err);
extern void qs_overlay_free(QsOverlay *overlay);

/* The implementation of qs_read. */
extern QcStatus qs_overlay_read(QsStore *store, QsVisitor visit, void *context, QcError *err);

#endif							/* QS_OVERLAY_H */
