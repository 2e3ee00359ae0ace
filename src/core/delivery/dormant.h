/*
 * dormant.h
 *		Keeping postponed messages through a purge without visiting them at its decision.
 *
 * A flight is dormant while it is postponed and waits for its timer, and each group counts these.
 * A purge keeps the flights that are postponed beyond its time. Those are nearly the same, but a
 * timer may fire late, or between that time and the decision. So a large purge first sifts all
 * flights, in slices, until exactly the ones that it keeps are dormant. Their timers are held back
 * meanwhile. Its decision then knows the new counts, and can leave their partitions stale (purge.h).
 *
 * The caller holds the state lock, exclusively for changes.
 */
#ifndef QC_DELIVERY_DORMANT_H
#define QC_DELIVERY_DORMANT_H

#include "core/state/state.h"

#define QC_DORMANT_HELD_US INT64_C(100000)	/* after which a timer that is held back tries again */

/* The flights of a cursor that have no lease, as a purge at some time sees them. */
typedef struct QcDormantCount
{
	uint32_t	dormant;
	uint32_t	kept;
	uint32_t	misfits;		/* one of these, but not both */
} QcDormantCount;

/* This visits all flights of the cursor. */
extern QcDormantCount qc_dormant_count(const QcState *st, const QcCursor *cursor, int64_t time);

/* Let no flight of the cursor be dormant unless it is postponed beyond `time`. */
extern void qc_dormant_end_overdue(QcState *st, QcCursor *cursor, int64_t time);

/* Begin to sift for a committed purge. Each flight of the queue must be sifted or freed before the decision. */
extern void qc_dormant_begin_sift(QcState *st, const QcQueue *queue, int64_t time);

/* Sift one flight of a partition that is not stale. The caller refreshes the cursor. */
extern void qc_dormant_sift(QcState *st, QcCursor *cursor, QcFlight *flight);

#endif							/* QC_DELIVERY_DORMANT_H */
