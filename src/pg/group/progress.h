/*
 * progress.h
 *		How far a consumer group has come in a partition, for those who only read.
 */
#ifndef QLOG_GROUP_PROGRESS_H
#define QLOG_GROUP_PROGRESS_H

#include "postgres.h"

#include "core/state/state.h"

/* The progress of a group in one partition. */
typedef struct QlogGroupProgress
{
	const QcCursor *cursor;		/* NULL if nothing is in flight */
	bool		stale;			/* after a purge, only leased and dormant flights count */
	uint64		first;			/* lowest position to be done */
	uint64		fetch;			/* from here on nothing has been delivered */
	bool		by_time;		/* only messages pushed at `time` or later are to be done */
	int64		time;
} QlogGroupProgress;

/*
 * Compute the progress from the group's cursor or, failing that, its starting point. A NULL group has
 * finished nothing. Nothing is brought up to date, so the caller's hold of the state lock may be shared.
 */
extern QlogGroupProgress qlog_group_progress(const QcGroup *group, const QcPartition *partition);

/* The same in any state, such as the private one of a dump. */
extern QlogGroupProgress qlog_group_progress_in(QcState *st, const QcGroup *group, const QcPartition *partition);

/* Return the first flight from ref on that a purge has not removed, within the same hold. */
extern const QcFlight *qlog_progress_flight(const QlogGroupProgress *progress, QcRef ref);

#endif							/* QLOG_GROUP_PROGRESS_H */
