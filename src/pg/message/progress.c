/*
 * progress.c
 *		Reading a group's progress from its cursor or its start rule (progress.h).
 */
#include "pg/message/progress.h"

#include "pg/shared/shmem.h"

#include "core/delivery/flight.h"
#include "core/delivery/purge.h"
#include "core/delivery/standing.h"

const QcFlight *
qlog_progress_flight(const QlogGroupProgress *progress, QcRef ref)
{
	const QcFlight *flight = QC_AT(qlog_state, QcFlight, ref);

	qc_assert_locked(qlog_state);
	while (flight != NULL && progress->stale && !qc_flight_outlives_purge(flight))
		flight = QC_AT(qlog_state, QcFlight, flight->of_cursor.next);
	return flight;
}

QlogGroupProgress
qlog_group_progress(const QcGroup *group, const QcPartition *partition)
{
	QcCursor   *cursor = group == NULL ? NULL : qc_cursor_of(qlog_state, partition, group);
	uint64		start = qc_partition_start(qlog_state, partition);
	QlogGroupProgress progress = {.stale = qc_partition_stale(qlog_state, partition),
		.first = start, .fetch = start};
	const QcFlight *flight;

	qc_assert_locked(qlog_state);
	if (cursor != NULL && cursor->fetch != QC_UNSET)
	{
		progress.cursor = cursor;
		progress.first = progress.fetch = Max(cursor->fetch, start);
		flight = qlog_progress_flight(&progress, cursor->flights.head);
		if (flight != NULL)
			progress.first = flight->position;
	}
	else if (group != NULL && !qc_group_start(group, partition, &progress.fetch))
	{
		progress.by_time = true;
		progress.time = group->start_at;
		progress.fetch = start;
	}
	else if (group != NULL)
		progress.first = progress.fetch = Max(progress.fetch, start);
	return progress;
}
