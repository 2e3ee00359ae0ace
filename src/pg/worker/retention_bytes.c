/*
 * retention_bytes.c
 *		Measuring a queue that may exceed its retention_bytes; called by retention.c.
 *
 * A queue's messages are spread over partitions, but the log orders them by time. So the limit is
 * converted into a time, the cut, and the walk that enforces ages removes everything older.
 *
 * Finished messages go first, and have a cut of their own. Unfinished ones get a cut only if they
 * alone exceed the limit. At first each message counts with an equal part of its record. If unfinished
 * messages would have to go by that figure, an exact count decides (retention_frames.h).
 *
 * A cheap estimate (QcQueue.kept) triggers the count, which reads the indexes of the log files. The
 * cuts leave a 32nd of the limit free, so that the count is not repeated at once. Nor is it repeated
 * before the next push, or a change of the limit.
 */
#include "pg/worker/retention.h"

#include "utils/memutils.h"

#include "pg/base/times.h"
#include "pg/log/flush.h"
#include "pg/worker/duty.h"
#include "pg/worker/retention_frames.h"

#include "core/checkpoint/rouse.h"
#include "core/space/retain_pass.h"
#include "core/state/walk.h"

/* The messages that the queue keeps in a file. */
typedef struct FileSum
{
	uint64		file;
	QcVolume	kept[QLOG_KEPT_KINDS];
} FileSum;

/* The measurement of a queue: first the sums by file, then the records of each file with a cut. */
typedef struct Count
{
	uint64		queue;
	uint64		log;
	uint64		limit;
	int64		last_push;		/* of the queue, before the first walk */
	int64		began;			/* the wall clock at that time */
	int64		back_at;		/* that of the state's clock */
	bool		exact;			/* messages count by their frames */
	int64		read_before;	/* as in QlogExactCount */
	QcVolume	kept[QLOG_KEPT_KINDS];	/* that the first walk has met */
	QcVolume	removed;		/* by the cuts */
	int64		before[QLOG_KEPT_KINDS];	/* the cuts, or 0 */
	FileSum    *files;
	uint32		nfiles;
	uint32		max_files;
	QlogKeptRecord batch[QC_WALK_SLICE];
	uint32		nbatch;

	/* Records of one file, oldest first, once it is known in which one a cut is. */
	uint64		only_file;		/* 0 while all files are summed up */
	QlogKeptRecord *records;
	uint64		nrecords;
	uint64		max_records;
} Count;

static void
retention_add_volume(QcVolume *sum, QcVolume part)
{
	sum->count += part.count;
	sum->bytes += part.bytes;
}

/*
 * Fetch the queue's log, last push and limit. Returns false if the queue or the limit is gone. Takes the
 * state lock in shared mode.
 */
static bool
retention_read_limit(Count *count)
{
	QcQueue    *queue;
	bool		found;

	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, count->queue);
	found = queue != NULL && queue->state == QC_QUEUE_LIVE &&
		queue->options.value[QC_OPT_RETENTION_BYTES] != QC_FOREVER;
	if (found)
	{
		count->log = queue->log_id;
		count->last_push = queue->last_push;
		count->began = qlog_now();
		count->back_at = qlog_state->clock.back_at;
		count->limit = (uint64) queue->options.value[QC_OPT_RETENTION_BYTES];
	}
	qlog_unlock_state();
	return found;
}

/*
 * Count the messages of a record that the queue still keeps, outside its side queues. A message that is
 * not counted lets the queue keep more, never less. The caller holds the state lock.
 */
static QcRetainKept
retention_count_record(const Count *count, const QlogKeptRecord *record)
{
	QcPartition *partition;
	const QcQueue *queue = qc_partition_queue(qlog_state, record->partition);

	qc_assert_locked(qlog_state);

	/*
	 * With the pushes that came during the walk, the sum could be more than the queue ever had at
	 * once.
	 */
	if (queue == NULL || queue->id != count->queue || record->created_at > count->began)
		return (QcRetainKept) {0};

	/* The ages of a chunk say whether any of its sleepers has a finished message. */
	if (qc_sleeper_is_intact(qlog_state, record->partition) &&
		qc_sleep_chunk_of(qlog_state, record->partition)->ages.at[QC_AGE_DONE_PUSH] == INT64_MAX)
		return (QcRetainKept) {.unfinished = record->location.count};
	(void) qc_rouse_id(qlog_state, record->partition, NULL);
	partition = qc_resident_by_id(qlog_state, record->partition);
	if (partition == NULL || partition->side != QC_SIDE_NONE)
		return (QcRetainKept) {0};
	return qc_retain_count_kept(qlog_state, partition, record->location.first, record->location.first + record->location.count);
}

/* Add a record to the totals and to the sums of its file. Records arrive in file order. */
static void
retention_sum_record(Count *count, const QlogKeptRecord *record)
{
	if (count->nfiles == count->max_files)
	{
		count->max_files = count->max_files == 0 ? 64 : 2 * count->max_files;
		count->files = count->files == NULL ? palloc(count->max_files * sizeof(FileSum)) :
			repalloc_huge(count->files, count->max_files * sizeof(FileSum));
	}
	if (count->nfiles == 0 || count->files[count->nfiles - 1].file != record->location.file)
		count->files[count->nfiles++] = (FileSum) {.file = record->location.file};
	for (int kind = 0; kind < QLOG_KEPT_KINDS; kind++)
	{
		retention_add_volume(&count->kept[kind], record->kept[kind]);
		retention_add_volume(&count->files[count->nfiles - 1].kept[kind], record->kept[kind]);
	}
}

static void
retention_remember_record(Count *count, const QlogKeptRecord *record)
{
	if (count->nrecords == count->max_records)
	{
		count->max_records = count->max_records == 0 ? 1024 : 2 * count->max_records;
		count->records = count->records == NULL ? palloc(count->max_records * sizeof(QlogKeptRecord)) :
			repalloc_huge(count->records, count->max_records * sizeof(QlogKeptRecord));
	}
	count->records[count->nrecords++] = *record;
}

/*
 * Empty the batch. Records that the queue keeps are summed up in the first walk, and remembered in
 * the second. Takes the state lock in shared mode.
 */
static void
retention_flush_batch(Count *count, QcReadCache *cache)
{
	QlogKeptRecord *end = count->batch + count->nbatch;

	for (QlogKeptRecord *record = count->batch; record < end;)
	{
		/* Each unfinished message may have a flight to pass. */
		qlog_lock_state_shared();
		for (uint32 flights = 0; record < end && flights < QC_RETAIN_FLIGHTS; record++)
		{
			QcRetainKept kept = retention_count_record(count, record);

			record->kept[QLOG_FINISHED] = (QcVolume) {kept.finished, (uint64) record->location.size * kept.finished / record->location.count};
			record->kept[QLOG_UNFINISHED] = (QcVolume) {kept.unfinished, (uint64) record->location.size * kept.unfinished / record->location.count};
			flights += kept.unfinished;
		}
		qlog_unlock_state();
	}
	for (QlogKeptRecord *record = count->batch; record < end; record++)
	{
		if (record->kept[QLOG_FINISHED].count + record->kept[QLOG_UNFINISHED].count == 0)
			continue;
		if (count->exact)
			qlog_retention_measure_record(cache, count->read_before, record);
		if (count->only_file == 0)
			retention_sum_record(count, record);
		else
			retention_remember_record(count, record);
	}
	count->nbatch = 0;
}

/*
 * Pass the records of all files, or of only_file, through the batch. Yields to other duties
 * between batches, and stops early at shutdown. No lock is held.
 */
static QcStatus
retention_walk_records(Count *count, QcReadCache *cache, QcError *err)
{
	QcReadWalk	walk = {.log = count->log, .file = count->only_file};
	QcLocation	location;
	uint64_t	partition;
	QcStatus	status;

	while ((status = qc_read_walk(cache, &walk, &partition, &location, err)) == QC_OK &&
		   (count->only_file == 0 || location.file == count->only_file) && !qlog_worker_shutdown())
	{
		count->batch[count->nbatch++] = (QlogKeptRecord)
		{
			.partition = partition, .location = location, .created_at = qlog_told(walk.created_at)
		};
		if (count->nbatch < QC_WALK_SLICE)
			continue;
		retention_flush_batch(count, cache);
		qlog_duty_yield(0);
	}
	retention_flush_batch(count, cache);
	return status == QC_END ? QC_OK : status;
}

static int
retention_compare_times(const void *a, const void *b)
{
	const QlogKeptRecord *left = a;
	const QlogKeptRecord *right = b;

	return (left->created_at > right->created_at) - (left->created_at < right->created_at);
}

/*
 * Set the cut that takes `excess` bytes of one kind, which is not 0: find the file from the sums, then
 * the record within it. Updates count->removed to match. No lock is held.
 */
static QcStatus
retention_find_cut(Count *count, QlogKeptKind kind, uint64 excess, QcReadCache *cache, QcError *err)
{
	QcVolume	older = {0};
	uint64		stays;			/* bytes of that file */
	uint32		n = 0;
	uint64		r;
	int64		before;
	int64_t		next;
	QcStatus	status;

	Assert(excess > 0 && excess <= count->kept[kind].bytes);
	while (older.bytes + count->files[n].kept[kind].bytes < excess)
		retention_add_volume(&older, count->files[n++].kept[kind]);
	count->only_file = count->files[n].file;
	count->nrecords = 0;
	status = retention_walk_records(count, cache, err);
	if (status != QC_OK || count->nrecords == 0)
		return status;
	qsort(count->records, count->nrecords, sizeof(QlogKeptRecord), retention_compare_times);

	/*
	 * Count from the newest record back, because consumers may have finished older ones since the
	 * first walk.
	 */
	stays = older.bytes + count->files[n].kept[kind].bytes - excess;
	for (r = count->nrecords; r > 0 && count->records[r - 1].kept[kind].bytes <= stays; r--)
		stays -= count->records[r - 1].kept[kind].bytes;

	/* Keep records of the same time as the first survivor, to avoid removing too much. */
	before = r == count->nrecords ? count->records[r - 1].created_at + 1 : count->records[r].created_at;

	/*
	 * That one may be in the next file: after a jump of the clock, all earlier records have one
	 * time.
	 */
	if (r == count->nrecords && n + 1 < count->nfiles &&
		qc_read_begun_at(cache->files, count->log, count->files[n + 1].file, &next))
	{
		next = qlog_told(next);
		before = Min(before, next);
	}
	for (r = 0; r < count->nrecords && count->records[r].created_at < before; r++)
		retention_add_volume(&older, count->records[r].kept[kind]);
	retention_add_volume(&count->removed, older);
	count->before[kind] = before;
	return QC_OK;
}

/* Sum up the queue's records anew, by their frames, and remember that for the next count. No lock is held. */
static QcStatus
retention_sum_exactly(Count *count, QcReadCache *cache, QcError *err)
{
	QlogExactCount *last = qlog_retention_last_count(count->queue, true);
	int64		began = qlog_monotonic();
	QcStatus	status;

	memset(count->kept, 0, sizeof(count->kept));
	count->nfiles = 0;
	count->exact = true;

	/* After the clock was set back, a new record may seem to have been read. */
	count->read_before = last->back_at == count->back_at ? last->read_before : 0;
	status = retention_walk_records(count, cache, err);
	if (status != QC_OK || qlog_worker_shutdown())
		return status;
	count->read_before = Min(count->last_push, count->began);
	last->began = began;
	last->read_before = count->read_before;
	last->back_at = count->back_at;
	last->exceeded = count->kept[QLOG_UNFINISHED].bytes > count->limit;
	return QC_OK;
}

/* Sum up the queue's records, and find the cuts if they exceed the limit. */
static QcStatus
retention_measure_queue(Count *count, QcError *err)
{
	uint64		target = count->limit - count->limit / QC_RETAIN_SLACK;
	const QlogExactCount *last = qlog_retention_last_count(count->queue, false);
	bool		exceeded = last != NULL && last->exceeded;
	uint64		finished;
	uint64		unfinished;
	QcReadCache cache;
	QcStatus	status = QC_OK;

	qlog_fetch_cache(&cache);

	/* A queue that has exceeded its limit probably does so again, and needs no rough count first. */
	if (!exceeded)
		status = retention_walk_records(count, &cache, err);
	if (status == QC_OK && (exceeded || count->kept[QLOG_UNFINISHED].bytes > count->limit))
		status = retention_sum_exactly(count, &cache, err);
	finished = count->kept[QLOG_FINISHED].bytes;
	unfinished = count->kept[QLOG_UNFINISHED].bytes;
	if (status == QC_OK && finished > 0 && finished + unfinished > count->limit && !qlog_worker_shutdown())
		status = retention_find_cut(count, QLOG_FINISHED, Min(finished, finished + unfinished - target), &cache, err);
	if (status == QC_OK && unfinished > count->limit && !qlog_worker_shutdown())
		status = retention_find_cut(count, QLOG_UNFINISHED, unfinished - target, &cache, err);
	qc_read_end(&cache);
	return status;
}

/* Store the measured size and the cuts in the queue, if it still has that limit. Takes the state lock. */
static void
retention_publish_cuts(const Count *count)
{
	QcVolume	kept = count->kept[QLOG_FINISHED];
	QcRetainCount result = {.last_push = count->last_push, .removed = count->removed.count,
		.before = count->before[QLOG_UNFINISHED], .done_before = count->before[QLOG_FINISHED]};
	QcQueue    *queue;

	retention_add_volume(&kept, count->kept[QLOG_UNFINISHED]);
	result.messages = kept.count;
	result.bytes = kept.bytes - Min(count->removed.bytes, kept.bytes);
	qlog_lock_state();
	queue = qc_queue_by_id(qlog_state, count->queue);
	if (queue != NULL && queue->state == QC_QUEUE_LIVE &&
		(uint64) queue->options.value[QC_OPT_RETENTION_BYTES] == count->limit)
		qc_retain_bytes(qlog_state, queue, &result);
	qlog_unlock_state();
}

bool
qlog_retention_bytes(QlogWorker *worker, uint64 queue)
{
	static MemoryContext context = NULL;
	MemoryContext caller;
	Count	   *count;
	QcError		err;
	bool		cut = false;

	if (context == NULL)
		context = AllocSetContextCreate(TopMemoryContext, "qlog retention", ALLOCSET_DEFAULT_SIZES);
	qlog_retention_forget();
	caller = MemoryContextSwitchTo(context);
	count = palloc0(sizeof(Count));
	count->queue = queue;
	qc_error_clear(&err);
	if (retention_read_limit(count))
	{
		if (qlog_write_noerror(qlog_newest_seq(), &err) && retention_measure_queue(count, &err) == QC_OK)
			cut = count->before[QLOG_FINISHED] > 0 || count->before[QLOG_UNFINISHED] > 0;
		else if (!qlog_worker_shutdown())
			qlog_worker_error(worker, &err, "could not count what a queue keeps");
	}
	/* An interrupted count is meaningless. */
	cut = cut && !qlog_worker_shutdown();
	if (err.code == QC_OK && count->log != 0 && !qlog_worker_shutdown())
		retention_publish_cuts(count);
	MemoryContextSwitchTo(caller);
	MemoryContextReset(context);
	return cut;
}
