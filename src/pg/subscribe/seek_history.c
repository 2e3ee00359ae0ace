/*
 * seek_history.c
 *		Warning of a seek to messages that the queue no longer has (seek_history.h).
 *
 * Nothing remembers when a removed message was pushed. So this goes by what the queue's options and counters say, and looks at
 * the kept messages only if the seek concerns one partition.
 */
#include "pg/subscribe/seek_history.h"

#include "pg/base/times.h"
#include "pg/files/sleepers.h"
#include "pg/read/position.h"
#include "pg/shared/shmem.h"

#include "core/delivery/purge.h"

/* What a queue has kept. */
typedef struct History
{
	bool		has_gap;		/* messages have been removed */
	int64		whole_since;	/* none of them was pushed at this time or later */
	uint64		partition;		/* the only one that the seek concerns, or 0 */
	uint64		low;			/* its kept positions are [low, high) */
	uint64		high;
} History;

/* The caller holds the state lock, which may be released meanwhile. */
static History
history_of(const QcQueue *queue, uint64 only, int64 now)
{
	const int64 *options = queue->options.value;
	int64		kept_us = Min(options[QC_OPT_CONSUMED_RETENTION], options[QC_OPT_RETENTION]);
	History		history = {.whole_since = queue->last_push + 1};
	const QcPartition *partition;

	/* A purge and a limit of bytes remove messages of any age. */
	if (queue->purges == 0 && queue->removed[QC_REMOVAL_PURGE] == 0 && options[QC_OPT_RETENTION_BYTES] == QC_FOREVER)
		history.whole_since = Min(history.whole_since, now - Min(kept_us, now));
	history.has_gap = queue->pushed_count > queue->visible && queue->created_at < history.whole_since;
	if (only == 0 && queue->npartitions == 1 && queue->nbands == 0 && queue->first_position == 0)
		only = QC_AT(qlog_state, QcPartition, queue->default_partition)->id;
	partition = only == 0 ? NULL : qlog_rouse_id(only);
	if (partition == NULL)
		return history;
	history.partition = only;
	history.low = qc_partition_start(qlog_state, partition);
	history.high = partition->next;
	return history;
}

/* Could a removed message lie at or after the target? */
static bool
history_lacks(const History *history, uint8 start, int64 start_at)
{
	bool		is_known = history->partition != 0;

	if (start == QC_START_NEW)
		return false;
	if (start != QC_START_TIME)
		return is_known ? (uint64) start_at < history->low && history->has_gap : history->has_gap;
	if (!history->has_gap || start_at >= history->whole_since)
		return false;

	/*
	 * Messages go oldest first, so one that is older than the target shows that the later ones are
	 * there.
	 */
	return !is_known || (history->low > 0 && qlog_position_at(history->partition, history->low, history->high, start_at) <= history->low);
}

bool
qlog_seek_warn_of_gap(const QlogQueue *queue, QlogName name, uint64 partition, uint8 start, int64 start_at)
{
	int64		now = qlog_now();
	const QcQueue *found;
	History		history = {0};

	qlog_lock_state_shared();
	found = qc_queue_by_id(qlog_state, queue->id);
	if (found != NULL)
		history = history_of(found, partition, now);
	qlog_unlock_state();
	if (!history_lacks(&history, start, start_at))
		return false;
	ereport(WARNING,
			(errmsg("queue \"%.*s\" has removed messages that this seek may ask for", QLOG_NAME(name)),
			 errdetail("The consumer group gets only the messages that the queue still keeps."),
			 errhint("Roll back if the group needs them all. For later seeks, the option consumed_retention keeps finished messages.")));
	return true;
}
