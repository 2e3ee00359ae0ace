/*
 * ready_skip.c
 *		The shortcuts of a search for ready messages (ready_skip.h).
 */
#include "pg/scan/ready_skip.h"

#include "pg/shared/shmem.h"

#include "core/state/ready_map.h"
#include "core/state/walk.h"

bool
qlog_ready_may_be_parked(const QcGroup *group)
{
	return group->has_parked && qlog_state->claims != 0;
}

uint64
qlog_ready_skip_partitions(const QcQueue *queue, uint64 from, bool backward)
{
	uint64		to = queue->nappending > QC_WALK_SLICE ? from : qc_ready_map_skip(qlog_state, from, backward);
	uint32		steps = 0;

	if (to == from || queue->nappending == 0)
		return to;

	/*
	 * Stop at the first partition with an unsettled append. If these are too many to look at, skip
	 * nothing.
	 */
	for (const QcUnsettled *entry = QC_AT(qlog_state, QcUnsettled, qlog_state->unsettled.head); entry != NULL;
		 entry = QC_AT(qlog_state, QcUnsettled, entry->all.next))
	{
		const QcPending *pending = QC_AT(qlog_state, QcPending, entry->pendings);

		for (; pending != NULL && steps < QC_WALK_SLICE; pending = QC_AT(qlog_state, QcPending, pending->of_unsettled), steps++)
		{
			uint64		id = QC_AT(qlog_state, QcPartition, pending->partition)->id;

			if (id >= Min(from, to) && id <= Max(from, to))
				to = id;
		}
		if (++steps > QC_WALK_SLICE)
			return from;
	}
	return to;
}

/* The due flights are listed, but in no order. So the list is of use only while it is short. */
uint64
qlog_ready_skip_flights(const QcCursor *cursor, uint64 from)
{
	uint64		to = PG_UINT64_MAX;

	if (cursor->nflights - cursor->nleased - cursor->nwaiting > QC_WALK_SLICE || qlog_ready_may_be_parked(QC_AT(qlog_state, QcGroup, cursor->group)))
		return from;
	for (const QcFlight *due = QC_AT(qlog_state, QcFlight, cursor->retry.head); due != NULL; due = QC_AT(qlog_state, QcFlight, due->of_lease.next))
	{
		if (due->position >= from)
			to = Min(to, due->position);
	}
	return to;
}
