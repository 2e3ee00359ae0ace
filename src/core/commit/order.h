/*
 * order.h
 *		The decision of an ordered entry, which is logged as part of its commit.
 *
 * A joint entry is ordered if it alters a queue, changes groups, seeks, purges or finishes messages. Settling it does
 * not commute with pushes and deliveries (core/apply/apply.h). The committing backend
 * (pg/log/commit.c) therefore logs the decision itself, in a second entry whose credit it took
 * beforehand. Applying the second entry settles the first in the same hold of the state lock, and
 * every replay does the same at the same seq.
 *
 * If the server goes down before the decision is durable, recovery decides the entry like any
 * joint entry, at the first lost seq after it or else last (core/recover/restore.c). That may
 * not be the same place, so the commit is not reported until the decision is durable.
 *
 * The second entry also has a purge effect for each purge. It lists the undecided entries that the
 * purge must leave alone, which are known only now.
 */
#ifndef QC_COMMIT_ORDER_H
#define QC_COMMIT_ORDER_H

#include "core/commit/plan.h"

/*
 * The most bytes that the effects of an ordered plan's decision can take, if up to `transactions`
 * transactions commit at the same time. Needs no lock.
 */
extern size_t qc_order_size(const QcPlan *plan, uint32_t transactions);

/*
 * Encode the effects of the decision, and return their number. The plan's transaction has
 * committed, and lsn is the end of its flushed commit record. The caller holds the state lock
 * until the effects are applied.
 */
extern uint32_t qc_order_put(QcState *st, const QcPlan *plan, uint32_t timeline, uint64_t lsn,
							 QcWriter *w);

/*
 * Must the decision be durable before the commit is reported? Not if the entry only deletes and
 * reschedules on a server that replicates. The decision is then in the WAL before all later work, so
 * whatever survives a crash without it came before it. Needs no lock.
 */
extern bool qc_order_needs_sync(const QcState *st, const QcPlan *plan);

/* How far qc_order_ahead has come; all zero at first. */
typedef struct QcOrderAhead
{
	QcRef		done;			/* last item of the entry that is dealt with */
	uint64_t	partition;		/* for the next item, so are the partitions up to this id */
	uint64_t	group;			/* in the next partition, so are the groups with a lower id */
	uint64_t	position;		/* so are this group's flights below this position */
	uint64_t	end;			/* the cursor's fetch at the first visit; 0 before that */
	bool		visits_all;		/* the item is for a whole queue, which had many flights */
} QcOrderAhead;

/*
 * Free up to `budget` of the flights that the purges and seeks of a committed entry are about to
 * free, so that its decision is a short hold. Returns true if there may be more. lsn is the end of
 * the flushed commit record. Needs the exclusive state lock.
 *
 * The flights that the purge of a queue keeps are sifted on the way (core/delivery/dormant.h).
 *
 * Nothing is logged. A replay frees the same flights at the decision, and a checkpoint in between
 * holds the unsettled entry, which recovery then settles as committed. A pop must not find a gap in
 * an ordered partition, so it delivers nothing until the decision. Retention must not log the freed
 * messages as finished, so it waits for the decision too.
 */
extern bool qc_order_ahead(QcState *st, const QcUnsettled *unsettled, uint64_t lsn, QcOrderAhead *ahead, uint32_t budget);

#endif							/* QC_COMMIT_ORDER_H */
