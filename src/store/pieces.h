/*
 * pieces.h
 *		The stored form of a delta (deltas.h), and the list of all deltas in memory.
 *
 * A delta is: u32 length of its batch, u32 length of the zstd frame or 0 if it is not compressed, and then the
 * frame or the batch. It is cut into pieces of QS_PIECE_BYTES, of which only the last may be shorter.
 *
 * Each piece is a row. Its key is QS_PIECE_KIND, the complement of the delta's number as u64, and the number of
 * the piece from 0 as u32, both big-endian. The numbers of a store's deltas are consecutive. The complement puts
 * the newest delta into the page with the row of sums, which each transaction writes anyway.
 */
#ifndef QS_PIECES_H
#define QS_PIECES_H

#include "store/store.h"

#define QS_PIECE_KIND		1
#define QS_PIECE_KEY		13
#define QS_PIECE_BYTES		4072	/* fills one page of LMDB, so that no run of free pages is
									 * needed */
#define QS_DELTAS_MAX		(UINT64_C(64) << 20)	/* the most that the batches of a store's
													 * deltas add up to */

/* One delta as it is stored. */
typedef struct QsDelta
{
	uint8_t    *bytes;			/* from malloc */
	uint32_t	size;
	uint32_t	len;			/* of its batch */
} QsDelta;

/* The deltas of a store. All zeros is an empty list. */
typedef struct QsDeltas
{
	QsDelta    *list;			/* oldest first */
	uint32_t	n;
	uint32_t	cap;
	uint64_t	first;			/* the number of the oldest, or of the next if there is none */
	uint64_t	size;			/* the sums over the list */
	uint64_t	len;
	uint32_t	missing;		/* while pieces are collected: the bytes that the last delta still
								 * lacks */
} QsDeltas;

/* Make a delta of a batch, and add it to the list as the newest. */
extern QcStatus qs_pieces_pack(QsDeltas *deltas, const uint8_t *batch, uint32_t len, QcError *err);

/* Write the batch of a delta to `out`, which has room for delta->len bytes. */
extern QcStatus qs_pieces_unpack(const QsDelta *delta, uint8_t *out, QcError *err);

/* Return the bytes that qs_pieces_put adds to a batch. */
extern size_t qs_pieces_batch_size(const QsDelta *delta, uint8_t op);

/* Add an operation to a batch for each piece of the i-th delta. `op` is QC_BATCH_PUT or QC_BATCH_DELETE. */
extern void qs_pieces_put(const QsDeltas *deltas, uint32_t i, uint8_t op, QcWriter *batch);

/*
 * Fill an empty list from all pieces of a store, in the order of their keys. The first function is a QsVisitor whose
 * context is the list. Both return QC_DAMAGED if the pieces do not fit together, and the list must then be freed.
 */
extern QcStatus qs_pieces_collect(void *deltas, const uint8_t *key, size_t key_len, const uint8_t *value, size_t value_len,
								  QcError *err);
extern QcStatus qs_pieces_collected(QsDeltas *deltas, QcError *err);

/* Take the n oldest deltas off the list, the newest one, or all of them. */
extern void qs_pieces_drop_oldest(QsDeltas *deltas, uint32_t n);
extern void qs_pieces_drop_newest(QsDeltas *deltas);
extern void qs_pieces_free(QsDeltas *deltas);

/* Return the error for deltas that are not as they were written. */
extern QcStatus qs_pieces_damaged(QcError *err);

#endif							/* QS_PIECES_H */
