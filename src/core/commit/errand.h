/*
 * errand.h
 *		Letting the holder of the state lock sequence the pushes that wait for it.
 *
 * On many cores, most of a hold is spent fetching the state from the cache of the previous holder.
 * So a plain push that finds the lock taken posts an errand, and the holder runs it while the state
 * is still in its own cache. An errand calls the same function under the same lock as its owner
 * would, at a time when the owner is waiting for that lock. It therefore allows no new order.
 *
 * An errand has one bit in the word `posted`. The process that clears the bit decides its fate:
 * either the owner withdraws it, or a holder answers it before releasing the lock. Nobody is
 * obliged to serve errands, so the owner must keep trying to get the lock itself.
 *
 * ProcArrayGroupClearXid has the same purpose, but its followers sleep. An owner here must stay
 * awake, because every later commit waits until it has filled its entry.
 */
#ifndef QC_COMMIT_ERRAND_H
#define QC_COMMIT_ERRAND_H

#include "core/commit/plan.h"

#define QC_ERRANDS 64			/* the bits of QcErrands.posted */

/* The facts of a solo plan that sequencing reads. */
typedef struct QcErrandRequest
{
	uint64_t	partition;
	uint64_t	log;
	uint32_t	count;
	uint32_t	size;			/* of its record */
	uint32_t	log_bytes;		/* this and the rest as in QcPlan */
	uint32_t	nparts;
	uint32_t	pid;
	uint32_t	ncursors;
	uint32_t	ring_need;
	bool		stocked;
	bool		refills;
} QcErrandRequest;

/* The facts that sequencing adds to the plan. */
typedef struct QcErrandResult
{
	uint64_t	seq;
	uint64_t	epoch;
	uint64_t	first;
	int64_t		created_at;
	uint64_t	entry;			/* byte offset from the ring */
	QcRef		unsettled;
} QcErrandResult;

/* One cache line, which carries a request to the holder and the answer back. */
typedef struct QcErrand
{
	_Atomic uint32_t state;
	union
	{
		QcErrandRequest request;
		QcErrandResult result;
		uint8_t		padding[QC_CACHE_LINE - sizeof(uint64_t)];
	};
} QcErrand;

/* The errands of all processes, in shared memory that starts out as zeros. */
typedef struct QcErrands
{
	_Atomic uint64_t posted;
	uint8_t		padding[QC_CACHE_LINE - sizeof(uint64_t)];
	QcErrand	errands[QC_ERRANDS];
} QcErrands;

/* Is the plan a push of one record that needs nothing else from its owner's memory? */
static inline bool
qc_errand_suits(const QcPlan *plan)
{
	return plan->solo && !plan->immediate && plan->flags == 0 && plan->ndedups == 0;
}

/*
 * Post a suitable plan that has its credit, and return its slot. The search begins at `hint`, which
 * may be any number, and returns QC_ERRANDS if it finds no free slot soon. Otherwise the caller must
 * not fail before qc_errand_collect. Needs no lock.
 */
extern uint32_t qc_errand_post(QcErrands *all, uint32_t hint, const QcPlan *plan);

/* Count the errands that are posted and not yet taken. Needs no lock. */
extern uint32_t qc_errands_posted(QcErrands *all);

/* Take the errand back. Returns false if a holder has taken it first. Needs no lock. */
extern bool qc_errand_withdraw(QcErrands *all, uint32_t slot);

/* Has the errand been done, declined or withdrawn? Needs no lock. */
extern bool qc_errand_is_over(QcErrands *all, uint32_t slot);

/*
 * Free the slot of an errand that is over. Returns true if the plan was sequenced, and updates it
 * then. Otherwise the owner must sequence it. Needs no lock.
 */
extern bool qc_errand_collect(QcErrands *all, uint32_t slot, QcRing *ring, QcPlan *plan);

/*
 * Take all posted errands and return their bits, which must be passed to qc_errands_serve in the
 * same exclusive hold of the state lock. Read the clocks in between, so that no message gets a time
 * from before its COMMIT.
 */
extern uint64_t qc_errands_take(QcErrands *all);

/*
 * Answer the taken errands. An errand is declined if the ring lacks room, or if its entry would
 * travel in the WAL. The last arguments are those of qc_plan_sequence.
 */
extern void qc_errands_serve(QcErrands *all, uint64_t taken, QcState *st, QcRing *ring,
							 uint64_t segment_size, int64_t now, int64_t monotonic);

#endif							/* QC_COMMIT_ERRAND_H */
