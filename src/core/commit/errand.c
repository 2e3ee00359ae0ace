/*
 * errand.c
 *		Posting, serving and collecting errands (errand.h). test/spin/errands.pml is their model.
 */
#include "core/commit/errand.h"

#include <assert.h>

#include "core/state/travel.h"

#define SLOT_TRIES 16

_Static_assert(sizeof(QcErrand) == QC_CACHE_LINE, "an errand is one cache line");

/* The values of QcErrand.state. */
enum
{
	ERRAND_FREE,
	ERRAND_WAITING,
	ERRAND_DONE,
	ERRAND_NOT_DONE
};

/* Claim a free slot, or return QC_ERRANDS. A server may have far more processes than slots. */
static uint32_t
errand_claim_slot(QcErrands *all, uint32_t hint)
{
	for (uint32_t i = 0; i < SLOT_TRIES; i++)
	{
		uint32_t	slot = (hint + i) % QC_ERRANDS;
		_Atomic uint32_t *state = &all->errands[slot].state;
		uint32_t	expected = ERRAND_FREE;

		if (atomic_load_explicit(state, memory_order_relaxed) == ERRAND_FREE &&
			atomic_compare_exchange_strong(state, &expected, ERRAND_WAITING))
			return slot;
	}
	return QC_ERRANDS;
}

uint32_t
qc_errand_post(QcErrands *all, uint32_t hint, const QcPlan *plan)
{
	const QcPlanAppend *append = &plan->appends[0];
	uint32_t	slot = errand_claim_slot(all, hint);

	qc_assert(qc_errand_suits(plan) && plan->credited && plan->seq == 0);
	qc_assert(plan->nrecords == 1 && plan->nlogs == 1 && plan->ring_need <= UINT32_MAX);
	if (slot == QC_ERRANDS)
		return slot;
	all->errands[slot].request = (QcErrandRequest)
	{
		.partition = append->partition, .log = append->log, .count = append->count, .size = plan->records[0].size,
		.log_bytes = (uint32_t) plan->log_bytes[0], .nparts = plan->nparts, .pid = plan->pid,
		.ncursors = plan->needs.ncursors, .ring_need = (uint32_t) plan->ring_need,
		.stocked = plan->stocked, .refills = plan->refills
	};

	/* This publishes the request to the exchange in qc_errands_take. */
	atomic_fetch_or(&all->posted, UINT64_C(1) << slot);
	return slot;
}

uint32_t
qc_errands_posted(QcErrands *all)
{
	return (uint32_t) __builtin_popcountll(atomic_load_explicit(&all->posted, memory_order_relaxed));
}

bool
qc_errand_withdraw(QcErrands *all, uint32_t slot)
{
	uint64_t	bit = UINT64_C(1) << slot;

	if ((atomic_fetch_and(&all->posted, ~bit) & bit) == 0)
		return false;
	atomic_store_explicit(&all->errands[slot].state, ERRAND_NOT_DONE, memory_order_relaxed);
	return true;
}

bool
qc_errand_is_over(QcErrands *all, uint32_t slot)
{
	return atomic_load_explicit(&all->errands[slot].state, memory_order_acquire) != ERRAND_WAITING;
}

bool
qc_errand_collect(QcErrands *all, uint32_t slot, QcRing *ring, QcPlan *plan)
{
	QcErrand   *errand = &all->errands[slot];
	uint32_t	state = atomic_load_explicit(&errand->state, memory_order_acquire);

	assert(state == ERRAND_DONE || state == ERRAND_NOT_DONE);
	if (state == ERRAND_DONE)
	{
		plan->seq = errand->result.seq;
		plan->epoch = errand->result.epoch;
		plan->appends[0].first = errand->result.first;
		plan->created_at = errand->result.created_at;
		plan->entry = (QcRingEntry *) ((uint8_t *) ring + errand->result.entry);
		plan->unsettled = errand->result.unsettled;
		plan->log_bytes[0] -= plan->records[0].size;
		plan->credited = false;
	}
	atomic_store_explicit(&errand->state, ERRAND_FREE, memory_order_release);
	return state == ERRAND_DONE;
}

/* Copy a request into a plan that stands in for the owner's. */
static void
errand_unpack(const QcErrandRequest *r, QcPlan *plan)
{
	qc_assert(plan->solo && !plan->travels);
	plan->appends[0].partition = r->partition;
	plan->appends[0].log = r->log;
	plan->appends[0].count = plan->records[0].count = r->count;
	plan->records[0].size = r->size;
	plan->log_bytes[0] = r->log_bytes;
	plan->nparts = r->nparts;
	plan->pid = r->pid;
	plan->needs.ncursors = r->ncursors;
	plan->ring_need = r->ring_need;
	plan->stocked = r->stocked;
	plan->refills = r->refills;
	plan->credited = true;
}

/* Can the plan be sequenced without its owner? Its credit pins the queue, so the partition exists. */
static bool
errand_is_possible(QcState *st, const QcRing *ring, const QcPlan *plan)
{
	const QcPartition *partition = qc_partition_by_id(st, plan->appends[0].partition);

	return qc_plan_has_room(ring, plan) && !qc_queue_travels(st, QC_AT(st, QcQueue, partition->queue));
}

uint64_t
qc_errands_take(QcErrands *all)
{
	uint64_t	taken;

	if (atomic_load_explicit(&all->posted, memory_order_relaxed) == 0)
		return 0;
	taken = atomic_exchange(&all->posted, 0);
	for (uint64_t rest = taken; rest != 0; rest &= rest - 1)
		__builtin_prefetch(&all->errands[__builtin_ctzll(rest)]);
	return taken;
}

void
qc_errands_serve(QcErrands *all, uint64_t taken, QcState *st, QcRing *ring,
				 uint64_t segment_size, int64_t now, int64_t monotonic)
{
	QcPlanAppend append = {.nrecords = 1};
	QcPlanRecord record = {0};
	uint64_t	log_bytes;
	QcPlan		plan = {.solo = true, .nlogs = 1, .logs = &append.log, .nappends = 1, .appends = &append,
		.nrecords = 1, .records = &record, .log_bytes = &log_bytes, .needs = {.nindex = 1, .npending = 1}};

	qc_assert_exclusive(st);
	for (; taken != 0; taken &= taken - 1)
	{
		QcErrand   *errand = &all->errands[__builtin_ctzll(taken)];

		qc_assert(atomic_load_explicit(&errand->state, memory_order_relaxed) == ERRAND_WAITING);
		errand_unpack(&errand->request, &plan);
		if (!errand_is_possible(st, ring, &plan))
		{
			atomic_store_explicit(&errand->state, ERRAND_NOT_DONE, memory_order_release);
			continue;
		}
		qc_plan_sequence(st, ring, &plan, segment_size, now, monotonic);
		errand->result = (QcErrandResult)
		{
			.seq = plan.seq, .epoch = plan.epoch, .first = append.first, .created_at = plan.created_at,
			.entry = (uint64_t) ((uint8_t *) plan.entry - (uint8_t *) ring), .unsettled = plan.unsettled
		};

		/* This publishes the result, and the entry's header in the ring, to qc_errand_collect. */
		atomic_store_explicit(&errand->state, ERRAND_DONE, memory_order_release);
	}
}
