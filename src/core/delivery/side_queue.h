/*
 * side_queue.h
 *		Side queues: hidden partitions for dead letters and delayed messages.
 *
 * A side queue has no cursors. Each delayed message is a QcSideItem, which is listed by position
 * when its entry is applied, and becomes visible when that entry is settled. In recovery a later
 * entry may remove an item that is still unsettled; it then stays as QC_SIDE_ITEM_GONE until it is
 * settled. Few dead letters have an item (letters.h), and theirs is live from the beginning.
 *
 * core/apply, the checkpoint's rows and the views call in, holding the state lock.
 */
#ifndef QC_DELIVERY_SIDE_H
#define QC_DELIVERY_SIDE_H

#include "core/state/state.h"

/*
 * Append an unsettled item, whose position must be above all others. The caller fills in the rest.
 * Returns NULL if the state memory is full and there is no credit.
 */
extern QcSideItem *qc_side_add(QcState *st, QcPartition *side, uint64_t position, bool credited);

/* Set the partition that a new item is for or comes from. It may sleep, but retention keeps it. */
extern void qc_side_aim(QcState *st, QcSideItem *item, uint64_t target);

/* Might an item name this partition? In doubt, one does. */
extern bool qc_side_may_aim_at(QcState *st, const QcPartition *partition);

/* The item at a position of a side queue, in whatever state, or NULL if there is none. */
extern QcSideItem *qc_side_find(QcState *st, const QcPartition *side, uint64_t position);

/* Is there an item at or above this position? */
static inline bool
qc_side_reaches(const QcState *st, const QcPartition *side, uint64_t position)
{
	return side->items.tail != 0 && QC_AT(st, QcSideItem, side->items.tail)->position >= position;
}

/* Give a new item the hash of its message id (qc_id_hash), once. */
extern void qc_side_set_hash(QcState *st, QcSideItem *item, uint32_t hash);

/*
 * The first live item of a delay side queue with this hash, at or above a position, or NULL if
 * there is none. Takes constant time.
 */
extern QcSideItem *qc_side_by_hash(QcState *st, const QcPartition *side, uint32_t hash,
								   uint64_t from);

/*
 * One slice of a walk over a side queue: put live items from *position on into `items`, in at most
 * max steps, and return their number, which may be 0. *position becomes the place to go on from,
 * or QC_SIDE_END. The side queue may change between two slices.
 */
#define QC_SIDE_END UINT64_MAX
extern uint32_t qc_side_slice(QcState *st, const QcPartition *side, uint64_t *position,
							  QcSideItem **items, uint32_t max);

/*
 * Make an unsettled item live. Free it instead if it was rolled back or has already been removed.
 */
extern void qc_side_settle(QcState *st, QcSideItem *item, bool committed);

/* Free a live item. An unsettled item is only marked, and freed when its entry is settled. */
extern void qc_side_remove(QcState *st, QcSideItem *item);

/* Take out every item at these positions. */
extern void qc_side_remove_range(QcState *st, QcPartition *side, uint64_t first, uint32_t count);

/*
 * Return the first item in any state at or above a position, or NULL. `hint` is 0 or an item found
 * earlier, at or below the position. If the hint is stale, the search begins at the head.
 */
extern QcSideItem *qc_side_seek(QcState *st, QcPartition *side, uint64_t position, QcRef hint);

/* Free up to *budget items of a side queue that goes away. Returns true if none is left. */
extern bool qc_side_sweep(QcState *st, QcPartition *side, uint32_t *budget);

#endif							/* QC_DELIVERY_SIDE_H */
