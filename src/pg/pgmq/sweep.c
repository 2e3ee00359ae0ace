/*
 * sweep.c
 *		Reading undelivered messages record by record (sweep.h).
 */
#include "pg/pgmq/sweep.h"

#include "miscadmin.h"

#include "pg/base/stop.h"
#include "pg/log/flush.h"
#include "pg/message/group.h"
#include "pg/shared/shmem.h"

#include "core/delivery/purge.h"
#include "core/state/range.h"

#define ROWS_FIRST		4		/* of a partition, before the first try */
#define PATIENCE_MAX	4096
#define RECORDS_FIRST	8		/* of one hold of the state lock, doubled each time */
#define RECORDS_MAX		256
#define PAYS			64		/* messages that make up for a try */

/* Consecutive undelivered messages, and the first one of each of their records. */
typedef struct Run
{
	uint64		end;
	uint32		n;
	QlogLocation locs[RECORDS_MAX];
} Run;

/* Note the run that begins at or after a position. It is empty unless all messages from there on are undelivered. Takes the state lock, shared. */
static void
sweep_note(const PgmqSweep *sweep, uint64 position, uint32 records, Run *run)
{
	QcPartition *partition;
	const QcGroup *group;
	const QcCursor *cursor = NULL;
	QcRef		hint = 0;
	uint64		seq;

	run->n = 0;
	qlog_lock_state_shared();
	partition = qc_resident_by_id(qlog_state, sweep->partition);
	group = qlog_group_in_state(sweep->queue->queue.id, (QlogName) {"", 0});
	if (partition != NULL && group != NULL && !qc_partition_stale(qlog_state, partition))
		cursor = qc_cursor_of(qlog_state, partition, group);
	if (cursor != NULL && cursor->fetch <= position && (position = qc_skip_aborted(qlog_state, partition, position)) < partition->stable)
	{
		run->end = Min(qc_range_next(qlog_state, partition, position), partition->stable);
		while (position < run->end && run->n < records)
		{
			QlogLocation *loc = &run->locs[run->n++];

			/* Without the memory index, only reading a record tells where the next one begins. */
			qlog_locate(partition, position, 0, &hint, loc);
			position = loc->location.file == 0 ? run->end : loc->location.first + loc->location.count;
		}
	}
	seq = qlog_state->seq;
	qlog_unlock_state();
	if (run->n > 0)
		qlog_write(seq);
}

/* Visit the messages of a run, and set *next to the position behind them. Returns false if one is left to the scan. */
static bool
sweep_visit(const PgmqSweep *sweep, const Run *run, uint64 *next)
{
	*next = run->locs[0].position;
	for (uint32 i = 0, ahead = 0; i < run->n && run->locs[i].position == *next; i++)
	{
		QcMessage	message;
		int64		created_at;

		CHECK_FOR_INTERRUPTS();
		if (i == ahead)
			ahead += qlog_fetch_ahead(run->locs + i, run->n - i);
		if (!qlog_fetch_if_there(&run->locs[i], &message, &created_at))
			return false;
		do
		{
			if (!sweep->visit(sweep->context, &message, created_at))
				return false;
		} while (++*next < run->end && qlog_fetch_following(&message));
	}
	return true;
}

void
qlog_pgmq_sweep(PgmqSweep *sweep, QlogBacklog *scan, const QlogBacklogRow *row)
{
	uint64		from = (uint64) row->position + 1;
	uint64		next = from;
	Run			run;

	if (row->loc.partition != sweep->partition)
		sweep->rows = sweep->patience = 0;
	sweep->partition = row->loc.partition;
	if (row->state != QLOG_STATE_READY || ++sweep->rows < ROWS_FIRST + sweep->patience || !qlog_backlog_can_skip(scan))
		return;
	for (uint32 records = RECORDS_FIRST;; records = Min(2 * records, RECORDS_MAX))
	{
		sweep_note(sweep, next, records, &run);
		if (run.n == 0 || !sweep_visit(sweep, &run, &next))
			break;
	}
	qlog_backlog_skip_to(scan, next);
	QLOG_STOP("after-sweep");
	sweep->rows = 0;
	sweep->patience = next - from >= PAYS ? 0 : Min(2 * sweep->patience + ROWS_FIRST, PATIENCE_MAX);
}
