/*
 * cursor.h
 *		Cursors, the progress of one consumer group in one partition: made, cleared and freed.
 *
 * All functions need the state lock.
 */
#ifndef QC_DELIVERY_CURSOR_H
#define QC_DELIVERY_CURSOR_H

#include "core/state/state.h"

/* The position ends as a dead letter, whatever holds it. */
extern void qc_cursor_dead(QcState *st, QcCursor *cursor, uint64_t position);

/* A new cursor of (partition, group) at the partition's first position; 0 = full. */
extern QcRef qc_cursor_create(QcState *st, QcPartition *partition, QcGroup *group, bool credited);

/* Free all slots, end leases of them without an answer; a lease that holds nothing more stays until its time is over. */
extern void qc_cursor_clear(QcState *st, QcCursor *cursor);

/*
 * Positions [first, first + count) are done for the cursor whatever lease holds them: for recovery, when the
 * delivery itself was lost.  Earlier positions that were never delivered become slots to take again.
 * false = state memory is full.
 */
extern bool qc_cursor_done(QcState *st, QcCursor *cursor, uint64_t first, uint32_t count);

/* Positions that hold no message after all (their entry was undone): end what recovery had delivered of them. */
extern void qc_cursor_void(QcState *st, QcCursor *cursor, uint64_t first, uint32_t count);

/* Free up to *budget slots of a cursor that goes away, and count them off; true if none is left.  Emptied leases end. */
extern bool qc_cursor_sweep(QcState *st, QcCursor *cursor, uint32_t *budget);

/* Free a cursor that qc_cursor_sweep has just found empty. */
extern void qc_cursor_free(QcState *st, QcCursor *cursor);

#endif							/* QC_DELIVERY_CURSOR_H */
