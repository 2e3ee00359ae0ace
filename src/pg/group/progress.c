/*
 * progress.c
 *		Reading a group's progress from its cursor or its start rule (progress.h).
 */
#include "pg/group/progress.h"

#include "pg/shared/shmem.h"

#include "core/delivery/flight.h"
#include "core/delivery/purge.h"
#include "core/delivery/standing.h"

static const QcFlight *
progress_flight(QcState *st, const QlogGroupProgress *progress, QcRef ref)
{
	const QcFlight *flight = QC_AT(st, QcFlight, ref);

	qc_assert_locked(st);
	while (flight != NULL && progress->stale && !qc_flight_outlives_purge(st, flight))
		flight = QC_AT(st, QcFlight, flight->of_cursor.next);
	return flight;
}

QlogGroupProgress
qlog_group_progress_in(QcState *st, const QcGroup *group, const QcPartition *partition)
{
	QcCursor   *cursor = group == NULL ? NULL : qc_cursor_of(st, partition, group);
	uint64		start = qc_partition_start(st, partition);
	QlogGroupProgress progress = {.stale = qc_partition_stale(st, partition),
		.first = start, .fetch = start};
	const QcFlight *flight;

	qc_assert_locked(st);
	if (cursor != NULL && cursor->fetch != QC_UNSET)
	{
		progress.cursor = cursor;
		progress.first = progress.fetch = Max(cursor->fetch, start);
		flight = progress_flight(st, &progress, cursor->flights.head);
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

QlogGroupProgress
qlog_group_progress(const QcGroup *group, const QcPartition *partition)
{
	return qlog_group_progress_in(qlog_state, group, partition);
}

const QcFlight *
qlog_progress_flight(const QlogGroupProgress *progress, QcRef ref)
{
	return progress_flight(qlog_state, progress, ref);
}
