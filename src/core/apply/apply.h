/*
 * apply.h
 *		The state machine: how effects are applied and entries are settled.
 *
 * Live transactions and replay both go through qc_apply_effect, in seq order, holding the state
 * lock exclusively. The result is deterministic, because the entry's created_at serves as the
 * clock. A live caller has credits for all objects (qc_plan_credit), so it cannot run out of
 * memory. Recovery has none, and checks the result.
 *
 * Effects that depend on the entry's outcome are attached to its QcUnsettled. Others act at once:
 * deliver, pop_commit, release, nack, renew, decision, confirm, epoch, a start position that a pop
 * has found, the objects of an auto-create, and dead letters of messages that no consumer holds.
 *
 * Most entries may be settled in any order. Those that change groups, seek, purge or delete may not, since
 * a group's position depends on earlier pushes and deliveries. They are joint entries whose commit
 * logs its own decision (QcPlan.ordered). That decision settles them, so a replay settles them at
 * the same seq.
 */
#ifndef QC_APPLY_APPLY_H
#define QC_APPLY_APPLY_H

#include "core/format/effect.h"
#include "core/state/state.h"

/* The context that all effects of one entry share. */
typedef struct QcApply
{
	uint64_t	seq;
	uint64_t	xid;
	int64_t		created_at;
	int64_t		monotonic;		/* now */
	uint32_t	owner;			/* deliver: backend that owns the lease while its transaction is
								 * open */
	bool		recovering;		/* leases of unknown fate and unknown partitions are tolerated */
	bool		immediate;		/* settle at once */
	bool		fleeting;		/* small and soon settled: its row is not marked as dirty until a
								 * checkpoint meets it, so it can usually be freed at once */
	uint32_t	pid;			/* of the backend, for views */
	QcRef		unsettled;		/* the entry's QcUnsettled; 0 if it is immediate */
} QcApply;

/*
 * Begin an entry: advance st->seq and, unless the entry is immediate, make its QcUnsettled.
 * Returns false if the state memory is full, which only happens in recovery.
 */
extern bool qc_apply_begin(QcState *st, QcApply *apply);

/*
 * Apply one effect. Recovery gets QC_FULL if the state memory is too small. QC_DAMAGED means that
 * the effect does not fit the state, for instance by naming an unknown object: our own code cannot
 * have written such an entry.
 */
extern QcStatus qc_apply_effect(QcState *st, const QcApply *apply, const QcEffect *effect,
								QcError *err);

/*
 * Settle an entry. If it committed, its messages become visible and its answers final. Otherwise
 * its positions become aborted ranges and its leases go on. `lsn` is the end of the commit record,
 * or 0 for a queue-only entry. A joint entry then waits in QcState.decided until its decision is
 * logged; any other is freed.
 */
extern void qc_settle(QcState *st, QcUnsettled *unsettled, bool committed, uint64_t lsn,
					  int64_t monotonic);

/*
 * Settle an item that concerns an answer, a side queue or a queue's definition. Items for groups,
 * purges and receipts are ignored, because qc_settle handles them in passes of their own.
 * Immediate entries call this directly.
 */
extern void qc_settle_item(QcState *st, const QcUnsettledItem *item, bool committed,
						   int64_t monotonic);

/* Does the entry alter a queue, change groups, seek, purge, delete or reschedule (core/commit/order.h)? */
extern bool qc_unsettled_is_ordered(const QcState *st, const QcUnsettled *unsettled);

/* Is it ordered for another reason than a delete or a reschedule? */
extern bool qc_unsettled_is_administrative(const QcState *st, const QcUnsettled *unsettled);

/*
 * Reverse an entry's lists, which grow at their heads. Partitions then become ready, and groups
 * change, in the order of the transaction's calls.
 */
extern void qc_unsettled_turn(QcState *st, QcUnsettled *unsettled);

/* Insert a decided joint entry, which must be in no list, into QcState.decided by seq. */
extern void qc_unsettled_list_decided(QcState *st, QcUnsettled *unsettled);

/* Free a settled entry that is queue-only or whose decision has been logged. */
extern void qc_unsettled_forget(QcState *st, QcUnsettled *unsettled);

/*
 * Encode one decision effect for up to max decided entries, oldest first. A committed entry
 * qualifies only if the WAL is flushed up to its LSN. Examines at most 2 * max entries, and
 * returns the number encoded; with 0 nothing is written.
 */
extern uint32_t qc_unsettled_decisions(QcState *st, uint32_t timeline, uint64_t flushed, uint32_t max,
									   QcWriter *w);

#endif							/* QC_APPLY_APPLY_H */
