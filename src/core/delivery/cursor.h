/*
 * cursor.h
 *		Cursors, the progress of one consumer group in one partition: made, cleared and freed.
 *
 * All functions need the state lock.
 */
#ifndef QC_DELIVERY_CURSOR_H
#define QC_DELIVERY_CURSOR_H

#include "core/state/state.h"

/* Finish a message that has become a dead letter or was dropped, even if a lease holds it. */
extern void qc_cursor_dead(QcState *st, QcCursor *cursor, uint64_t position);

/*
 * Make a cursor for a group in a partition; the caller sets `fetch`. Returns 0 if memory is full.
 */
extern QcRef qc_cursor_create(QcState *st, QcPartition *partition, QcGroup *group, bool credited);

/* Free all flights below `end`, including leased ones. A lease that becomes empty stays until it expires. */
extern void qc_cursor_clear(QcState *st, QcCursor *cursor, uint64_t end);

/*
 * Finish positions [first, first + count), whichever lease holds them. Recovery needs this if the
 * delivery itself was lost. Lower positions that were never delivered become flights that can be
 * taken again. Returns false and sets QcState.effect_lost if the state memory is full.
 */
extern bool qc_cursor_done(QcState *st, QcCursor *cursor, uint64_t first, uint32_t count);

/*
 * Free the flights of positions that hold no message after all, because their entry was undone in
 * recovery or a repair gave them up. Leases that become empty end.
 */
extern void qc_cursor_void(QcState *st, QcCursor *cursor, uint64_t first, uint32_t count);

/*
 * Free up to *budget flights of a cursor that goes away, and count them off; true if none is left.
 * Emptied leases end.
 */
extern bool qc_cursor_sweep(QcState *st, QcCursor *cursor, uint32_t *budget);

/* Free a cursor that qc_cursor_sweep has just found empty. */
extern void qc_cursor_free(QcState *st, QcCursor *cursor);

#endif							/* QC_DELIVERY_CURSOR_H */
