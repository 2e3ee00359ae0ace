/*
 * order.h
 *		The decision of an entry that changes groups, seeks or purges, logged with its commit.
 *
 * Settling such an entry does not commute with pushes and deliveries (core/apply/apply.h).	So the commit of its transaction
 * logs the decision itself, in an entry of its own for which it took the credit before; applying that entry is what
 * settles the first one, in the same hold of the state lock, and every replay does the same at the same seq.  When the
 * server goes down before it is durable, recovery decides as for every joint entry, and settles it at the end, behind what
 * others have committed meanwhile; so nobody is told of the commit before.
 *
 * A purge is told what it spares by a purge effect in that entry, since only now it is known which entries are not
 * decided.
 */
#ifndef QC_COMMIT_ORDER_H
#define QC_COMMIT_ORDER_H

#include "core/commit/plan.h"

/* Size of the effects that an ordered plan's decision may need; transactions: as many as may be committing at a time. */
extern size_t qc_order_size(const QcPlan *plan, uint32_t transactions);

/*
 * Encode them: the plan's transaction has committed, lsn is the end of its commit record, which is flushed.  Returns their
 * number.  State lock, held until they are applied.
 */
extern uint32_t qc_order_put(QcState *st, const QcPlan *plan, uint32_t timeline, uint64_t lsn,
							 QcWriter *w);

/* How far qc_order_ahead has come; all zero at first. */
typedef struct QcOrderAhead
{
	QcRef		done;			/* last item of the entry that is dealt with */
	uint64_t	group;			/* for the next item, so are the groups with a lower id */
	uint64_t	position;		/* and the slots of this group below this position */
	uint64_t	end;			/* its fetch when its turn came; 0 = it has not come */
} QcOrderAhead;

/*
 * Free up to `budget` of the slots that the purges and seeks of a committed entry are about to free, so that its decision is a
 * short hold.  Returns true if there may be more.  lsn is the end of the commit record, which is flushed.  State lock.
 *
 * Nothing is logged.  A replay frees the same slots at the decision, and a checkpoint in between holds the open entry, which
 * recovery then settles as committed.  Ordered partitions are left alone: a pop must not find a gap in them, and they do not
 * gather more slots than one batch.
 */
extern bool qc_order_ahead(QcState *st, const QcUnsettled *unsettled, uint64_t lsn, QcOrderAhead *ahead, uint32_t budget);

#endif							/* QC_COMMIT_ORDER_H */
