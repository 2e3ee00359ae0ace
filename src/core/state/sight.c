/*
 * sight.c
 *		Judging a run of positions by the memory index (sight.h).
 */
#include "core/state/sight.h"

/* Note a verdict, and return true if the message may be taken. */
static bool
sight_allows(QcSight *sight, QcVerdict verdict)
{
	sight->has_missed |= verdict != QC_VERDICT_SEEN;
	sight->is_in_doubt |= verdict == QC_VERDICT_IN_DOUBT;
	return verdict == QC_VERDICT_SEEN || sight->takes_unseen;
}

/* Judge a record. Its seq is 0 if only the bound is known. */
static bool
sight_sees(QcSight *sight, uint64_t seq, uint64_t bound)
{
	return bound <= sight->all_seen || sight_allows(sight, seq == 0 ? QC_VERDICT_IN_DOUBT : sight->judge(sight->context, seq));
}

uint64_t
qc_sight_count(QcState *st, QcSight *sight, const QcPartition *partition, uint64_t first, uint64_t count, QcRef hint)
{
	const QcIndexEntry *entry = qc_index_from(st, partition, first, hint);
	uint64_t	position = first;

	while (position < first + count)
	{
		bool		is_indexed = entry != NULL && entry->first <= position;

		if (!sight_sees(sight, is_indexed ? entry->seq : 0, is_indexed ? entry->bound : QC_AT(st, QcQueue, partition->queue)->evicted_bound))
			return position - first;
		if (entry == NULL)
			break;
		position = is_indexed ? entry->first + entry->count : entry->first;
		if (is_indexed)
			entry = QC_AT(st, QcIndexEntry, entry->next);
	}
	return count;
}

bool
qc_sight_sees_flight(QcState *st, QcSight *sight, const QcPartition *partition, uint64_t position, QcRef hint)
{
	return qc_sight_count(st, sight, partition, position, 1, hint) == 1 &&
		sight_allows(sight, sight->judge_place(sight->context, partition->id, position));
}
