/*
 * deltas.h
 *		Appending batches to a store, and folding them into its rows later.
 *
 * Each changed row costs a whole page of the tree. So a batch of scattered rows is stored as a *delta*: compressed,
 * in a few rows of its own (pieces.h). The contents of a store are its rows with its deltas laid over them.
 *
 * A *fold* takes all deltas that exist when it begins, and writes the last operation on each key. It does so
 * in slices and in the order of the keys, so it writes each page once. Its last slice deletes those deltas.
 * No slice changes the contents, so a crash may end a fold anywhere.
 *
 * The writer keeps its deltas in memory, as they are stored. A fold therefore mends a piece that was damaged
 * after the writer had written or read it.
 */
#ifndef QS_DELTAS_H
#define QS_DELTAS_H

#include "store/store.h"

/* A slice of this size takes about as long as a large checkpoint. */
#define QS_SLICE_ROWS	16384

/* Read the deltas into memory, unless they are there. The functions that write do so by themselves. */
extern QcStatus qs_deltas_load(QsStore *store, QcError *err);

/* Return the number of deltas, which are the newest batches. That is known after qs_deltas_load or a write has succeeded. */
extern uint32_t qs_unfolded(const QsStore *store);

/* For a visitor of qs_read: does a delta change a key with this prefix? Prefixes with the same first byte must ascend. */
extern bool qs_is_unfolded(QsStore *store, const uint8_t *prefix, size_t len);

/* Is qs_append better for this batch than qs_apply? */
extern bool qs_append_pays(QsStore *store, const void *batch, size_t len);

/*
 * Like qs_apply, but the batch becomes a delta, which qs_read_prefix does not see. Only the operations on keys that
 * begin with `direct_kind` go into the rows, in the same transaction. All calls must name the same kind.
 * If the deltas would exceed their bound, this is qs_apply.
 */
extern QcStatus qs_append(QsStore *store, const void *batch, size_t len, uint8_t direct_kind, QcError *err);

/* Is a fold under way, or did the last qs_append make one worthwhile? */
extern bool qs_fold_is_due(const QsStore *store);

/*
 * Write the next slice of up to so many rows, in one synced transaction. If no fold is under way, one begins.
 * A slice that finds no room is made smaller. After an error, the fold can go on later.
 */
extern QcStatus qs_fold_slice(QsStore *store, uint32_t rows, QcError *err);

#endif							/* QS_DELTAS_H */
