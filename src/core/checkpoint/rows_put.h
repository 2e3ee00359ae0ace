/*
 * rows_put.h
 *		Encoding single checkpoint rows, for rows.c.
 *
 * All functions need the state lock and leave the state unchanged. If the batch overflows, its
 * writer only sets `full`, which the caller must check.
 */
#ifndef QC_CHECKPOINT_ROWS_PUT_H
#define QC_CHECKPOINT_ROWS_PUT_H

#include "core/state/state.h"

/* Append the row of the state as a whole. */
extern void qc_rows_put_mark(QcState *st, QcWriter *batch);

/* Append the row of a live object. */
extern void qc_rows_put(QcState *st, QcWriter *batch, QcClass class, QcRef ref);

/* Append the deletion of an object's row. The object may be live or deleted. */
extern void qc_rows_put_deletion(QcState *st, QcWriter *batch, QcClass class, QcRef ref);

/*
 * Encode the key of a name row into QC_NAME_KEY_MAX bytes, and return its length. The partition's id is
 * its last eight bytes. This needs no lock.
 */
extern uint16_t qc_row_name_key(uint8_t *key, uint64_t queue, QcStr name, uint64_t partition);

#endif							/* QC_CHECKPOINT_ROWS_PUT_H */
