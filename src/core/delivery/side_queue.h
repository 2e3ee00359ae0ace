/*
 * side_queue.h
 *		Side queues: hidden partitions of messages that are dead, or not due yet.
 *
 * A side queue has no cursors.  Each message in it is one QcSideItem, listed by position from the moment its entry is applied;
 * it counts, and can be seen, from the moment that entry is settled.  Entries settle in any order: an item that a later
 * entry takes out before its own entry is settled (recovery only) waits as QC_SIDE_ITEM_GONE for that.
 *
 * Callers: core/apply/apply.c, core/apply/unsettled.c, rows, views.  State lock.
 */
#ifndef QC_DELIVERY_SIDE_H
#define QC_DELIVERY_SIDE_H

#include "core/state/state.h"

/*
 * A new item in state QC_SIDE_ITEM_UNSETTLED at the side queue's end; positions only grow.  The caller fills in the rest.  NULL =
 * state memory is full (never when it was promised).
 */
extern QcSideItem *qc_side_add(QcState *st, QcPartition *side, uint64_t position, bool credited);

/* The partition that a new item is for, or comes from; it stays as long as the item. */
extern void qc_side_aim(QcState *st, QcSideItem *item, uint64_t target);

/* The item at a position of a side queue, in whatever state; NULL = there is none. */
extern QcSideItem *qc_side_find(QcState *st, const QcPartition *side, uint64_t position);

/* Give a new item the hash of its message id (qc_id_hash), once. */
extern void qc_side_set_hash(QcState *st, QcSideItem *item, uint32_t hash);

/* The first live item of a delay side queue with this hash, at or above a position; NULL = there is none.  Takes constant time. */
extern QcSideItem *qc_side_by_hash(QcState *st, const QcPartition *side, uint32_t hash,
								   uint64_t from);

/*
 * One slice of a walk over a side queue: put live items from *position on into `items`, in at most max steps, and return their number,
 * which may be 0.  *position becomes the place to go on from, or QC_SIDE_END.  The side queue may change between two slices.
 */
#define QC_SIDE_END UINT64_MAX
extern uint32_t qc_side_slice(QcState *st, const QcPartition *side, uint64_t *position,
							  QcSideItem **items, uint32_t max);

/* The item's entry is settled: it counts from now on, or it never was. */
extern void qc_side_settle(QcState *st, QcSideItem *item, bool committed);

/* Take a live item out of its side queue; one whose entry is open goes when that is settled. */
extern void qc_side_remove(QcState *st, QcSideItem *item);

/* Take out every item at these positions. */
extern void qc_side_remove_range(QcState *st, QcPartition *side, uint64_t first, uint32_t count);

/*
 * The first item, live or not, at or above a position; NULL = there is none.  hint: an item of the side queue at or below the
 * position, found before, may have gone meanwhile: then the search begins at the side queue's head.
 */
extern QcSideItem *qc_side_seek(QcState *st, QcPartition *side, uint64_t position, QcRef hint);

/* Free up to *budget items of a side queue that goes away; true = none is left. */
extern bool qc_side_sweep(QcState *st, QcPartition *side, uint32_t *budget);

/*
 * Rows have been loaded: give each open item of a dead letter the copy that it stands for; until then its side_item names
 * the side queue.
 */
extern void qc_side_bind(QcState *st, QcUnsettled *unsettled);

#endif							/* QC_DELIVERY_SIDE_H */
