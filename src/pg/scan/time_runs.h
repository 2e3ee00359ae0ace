/*
 * time_runs.h
 *		The runs of a partition in which the times of the messages ascend, as found by reading them.
 *
 * The state vouches only for records from QcQueue.ascends_from on. Older ones were there before the start, were
 * replayed, or precede an import or a step back of the clock. The first page by time checks them, and keeps the result
 * in shared memory. A position never holds another message, so a result stays true, and losing it costs only another
 * check. The caller holds no lock.
 */
#ifndef QLOG_SCAN_TIME_RUNS_H
#define QLOG_SCAN_TIME_RUNS_H

#include "pg/read/fetch.h"
#include "pg/scan/page.h"

#define QLOG_TIME_RUNS 4		/* of one partition; shorter ones are forgotten */

/* The positions [first, end). */
typedef struct QlogPositions
{
	uint64		first;
	uint64		end;
} QlogPositions;

/* What is known of one partition. Within a run, no time is missing, and none is below the one before. */
typedef struct QlogTimeRuns
{
	uint64		partition;
	QlogOrder	order;
	QlogPositions checked;
	int64		last_time;		/* of the last message that was checked */
	QlogPositions runs[QLOG_TIME_RUNS]; /* the first one ends where the check does */
} QlogTimeRuns;

extern Size qlog_time_runs_size(void);
extern void qlog_time_runs_init(void *block, bool fresh);

/* Return the time by which a page sorts a message that has no flight. It is 0 if there is none. */
static inline int64
qlog_time_of(QlogOrder order, const QcMessage *message, int64 created_at)
{
	return order == QLOG_BY_PUSH ? qc_message_pushed_at(message, created_at) : qc_message_arrived_at(message, created_at);
}

/* Return what has been checked, which may be nothing. */
extern QlogTimeRuns qlog_time_runs_recall(uint64 partition, QlogOrder order);

/*
 * Check these stable positions of an ordinary partition, as far as they are new, and share the result. The check ends
 * early at a record from `ascends_from` on, and at a message that cannot be read.
 */
extern void qlog_time_runs_check(QlogTimeRuns *known, QlogPositions wanted, uint64 ascends_from);

static inline bool
qlog_positions_have(QlogPositions positions, uint64 position)
{
	return position >= positions.first && position < positions.end;
}

#endif							/* QLOG_SCAN_TIME_RUNS_H */
