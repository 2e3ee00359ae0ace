/*
 * locked.c
 *		Taking locked messages out of the way of pops, and putting them back (locked.h).
 */
#include "core/delivery/locked.h"

#include <stddef.h>

#include "core/base/mutant.h"
#include "core/delivery/attempt.h"
#include "core/delivery/flight.h"
#include "core/delivery/purge.h"
#include "core/delivery/ready.h"
#include "core/delivery/shortage.h"
#include "core/state/claim.h"
#include "core/state/range.h"
#include "core/state/steps.h"

#define PASS_MAX 250			/* messages that one hold parks or offers */
#define FREE_STEPS 3			/* of a budget, for freeing a claim */

/* Park a flight, and those behind it in the retry list that the pop may not take either. */
static void
locked_park(QcState *st, const QcPopRequest *request, QcCursor *cursor, QcFlight *flight)
{
	uint64_t	partition = QC_AT(st, QcPartition, cursor->partition)->id;

	for (uint32_t n = 0; n < PASS_MAX && flight != NULL && qc_pop_first_locked(st, request, partition, flight->position, 1) == flight->position; n++)
	{
		QcFlight   *next = QC_AT(st, QcFlight, flight->of_lease.next);

		qc_assert(flight->state == QC_FLIGHT_RETRY);
		qc_list_remove(st, &cursor->retry, QC_REF(st, flight), offsetof(QcFlight, of_lease));
		qc_cursor_add_ready(st, cursor, -1);
		flight->state = QC_FLIGHT_WAITING;
		flight->due = 0;
		cursor->nwaiting++;
		cursor->sifted = 0;
		request->group->nwaiting++;
		request->group->has_parked = true;
		flight = next;
	}
	qc_cursor_refresh(st, cursor);
}

/* Is there a reason to turn the claim's messages from `position` on into flights? */
static bool
locked_is_worth_passing(const QcState *st, const QcPopRequest *request, const QcPartition *partition, uint64_t position)
{
	const QcClaim *claim = qc_claim_find(st, partition->id, position, 1);
	uint64_t	end = claim->first + claim->count;

	if (qc_partition_ordered(st, partition))
		return false;

	/*
	 * A commit has planned its holds of the lock for the flights that existed then, and will soon
	 * be over.
	 */
	if (claim->committing && end - position > PASS_MAX)
		return false;

	/* The owner may want later messages of its own claim. */
	return claim->owner.backend == request->backend || qc_skip_aborted(st, partition, end) < partition->stable;
}

bool
qc_locked_pass(QcState *st, const QcPopRequest *request, const QcObstacle *obstacle, QcOffer *offer)
{
	QcCursor   *cursor = obstacle->cursor;
	const QcPartition *partition = QC_AT(st, QcPartition, cursor->partition);

	qc_assert_exclusive(st);
	*offer = (QcOffer) {.partition = partition->id, .group = request->group->id, .first = cursor->fetch};
	if (obstacle->position < cursor->fetch)
	{
		locked_park(st, request, cursor, qc_cursor_flight(st, cursor, obstacle->position));
		return true;
	}
	if (!obstacle->no_memory && locked_is_worth_passing(st, request, partition, obstacle->position))
	{
		const QcClaim *claim = qc_claim_find(st, partition->id, obstacle->position, 1);
		uint64_t	span = claim->first + claim->count - cursor->fetch;

		offer->count = qc_shortage_may_take(st, request->group, span < PASS_MAX ? (uint32_t) span : PASS_MAX);
	}
	if (offer->count > 0)
		return true;
	if (obstacle->position > cursor->fetch)
		return false;
	cursor->stopped = 1;
	qc_cursor_refresh(st, cursor);
	return true;
}

/* Offer the parked flights in [first, end) again, and let the cursors go on. */
static void
locked_wake(QcState *st, QcPartition *partition, uint64_t first, uint64_t end)
{
	qc_partition_touch(st, partition);
	for (QcCursor *cursor = QC_AT(st, QcCursor, partition->cursors); cursor != NULL; cursor = QC_AT(st, QcCursor, cursor->next))
	{
		qc_step(st);
		for (QcFlight *flight = cursor->nwaiting == 0 ? NULL : qc_cursor_seek(st, cursor, first);
			 flight != NULL && flight->position < end; flight = QC_AT(st, QcFlight, flight->of_cursor.next))
		{
			qc_step(st);
			if (qc_flight_parked(flight) && !QC_MUTATED(QC_MUTANT_STAYS_PARKED))
				qc_flight_due(st, flight);
		}
		if (cursor->stopped && !QC_MUTATED(QC_MUTANT_STAYS_STOPPED))
		{
			cursor->stopped = 0;
			qc_cursor_refresh(st, cursor);
		}
	}
}

void
qc_locked_reconsider(QcState *st, QcPartition *partition, uint64_t position)
{
	qc_assert_exclusive(st);
	locked_wake(st, partition, position, position + 1);
}

bool
qc_locked_release(QcState *st, QcRef *chain, QcRef kept, uint32_t budget)
{
	qc_assert_exclusive(st);
	for (uint64_t steps = 0; *chain != kept && steps < budget; steps++)
	{
		QcClaim    *claim = QC_AT(st, QcClaim, *chain);
		QcPartition *partition = qc_resident_by_id(st, claim->partition);
		const QcQueue *queue = partition == NULL ? NULL : QC_AT(st, QcQueue, partition->queue);
		uint32_t	n = claim->count;

		/* The owner itself may have dropped the queue. */
		if (queue != NULL && queue->state != QC_QUEUE_DEAD && partition->side == QC_SIDE_NONE)
		{
			uint32_t	slice = budget / (queue->ngroups + 1) + 1;
			uint64_t	before = st->steps;

			n = n < slice ? n : slice;
			locked_wake(st, partition, claim->first, claim->first + n);

			/* Each group may cost a search, even if it has no flight in this slice. */
			steps += st->steps - before;
		}

		/* Without a partition, as for a cordon, the searches of the tree are all the work. */
		steps += partition == NULL ? FREE_STEPS : 0;
		if (n == claim->count)
			qc_claim_free(st, chain);
		else
		{
			claim->first += n;
			claim->count -= n;
		}
	}
	return *chain != kept;
}
