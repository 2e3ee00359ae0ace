/*
 * retention_bytes.c
 *		Measuring a queue that may exceed its retention_bytes; called by retention.c.
 *
 * A queue's messages are spread over partitions, but the log orders them by time. So the limit is
 * converted into a time, the cut, and the walk that enforces ages removes everything older.
 *
 * A cheap estimate (QcQueue.kept) triggers the count, which reads the indexes of the log files and
 * is exact. The cut leaves a 32nd of the limit free, so that the count is not repeated at once.
 * Nor is it repeated before the next push, or a change of the limit.
 */
#include "pg/worker/retention.h"

#include "utils/memutils.h"

#include "pg/log/flush.h"
#include "pg/message/fetch.h"
#include "pg/worker/duty.h"

#include "core/checkpoint/rouse.h"
#include "core/space/retain_pass.h"
#include "core/state/range.h"
#include "core/state/walk.h"

/* One record of the queue's log, as its index describes it. */
typedef struct Record
{
	uint64		partition;
	uint64		file;
	uint64		first;
	uint32		count;
	uint32		size;
	int64		created_at;
} Record;

/* Bytes that records of the queue take in a file. */
typedef struct FileSum
{
	uint64		file;
	uint64		bytes;
	uint64		messages;
} FileSum;

/* The measurement of a queue: first the sums by file, then the records of the file with the cut. */
typedef struct Count
{
	uint64		queue;
	uint64		log;
	uint64		limit;
	int64		last_push;		/* of the queue, before the first walk */
	uint64		messages;		/* that the first walk has met */
	uint64		total;			/* bytes; after the cut: those that stay */
	uint64		removed;		/* messages that the cut takes */
	FileSum    *files;
	uint32		nfiles;
	uint32		max_files;
	Record		batch[QC_WALK_SLICE];
	uint32		nbatch;

	/* Records of one file, oldest first, once it is known in which one the cut is. */
	uint64		only_file;		/* 0 while all files are summed up */
	Record	   *records;
	uint64		nrecords;
	uint64		max_records;
} Count;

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
		count->limit = (uint64) queue->options.value[QC_OPT_RETENTION_BYTES];
	}
	qlog_unlock_state();
	return found;
}

/*
 * Does the record hold a message that the queue still keeps, outside its side queues? The caller
 * holds the state lock.
 */
static bool
retention_keeps_record(const Count *count, const Record *record)
{
	QcPartition *partition;
	const QcQueue *queue = qc_partition_queue(qlog_state, record->partition);
	uint64		end = record->first + record->count;

	qc_assert_locked(qlog_state);
	if (queue == NULL || queue->id != count->queue)
		return false;
	if (qc_sleeper_is_intact(qlog_state, record->partition))
		return true;

	/* A record that is not counted lets the queue keep more, never less. */
	(void) qc_rouse_id(qlog_state, record->partition, NULL);
	partition = qc_resident_by_id(qlog_state, record->partition);
	return partition != NULL && partition->side == QC_SIDE_NONE &&
		end > partition->start &&
		qc_range_covered(qlog_state, partition, record->first, end) < record->count;
}

/* Add a record to the total and to the sum of its file. Records arrive in file order. */
static void
retention_sum_record(Count *count, const Record *record)
{
	FileSum    *last = count->nfiles == 0 ? NULL : &count->files[count->nfiles - 1];

	count->total += record->size;
	count->messages += record->count;
	if (last != NULL && last->file == record->file)
	{
		last->bytes += record->size;
		last->messages += record->count;

		return;
	}
	if (count->nfiles == count->max_files)
	{
		count->max_files = count->max_files == 0 ? 64 : 2 * count->max_files;
		count->files = count->files == NULL ? palloc(count->max_files * sizeof(FileSum)) :
			repalloc_huge(count->files, count->max_files * sizeof(FileSum));
	}
	count->files[count->nfiles++] = (FileSum) {record->file, record->size, record->count};
}

static void
retention_remember_record(Count *count, const Record *record)
{
	if (count->nrecords == count->max_records)
	{
		count->max_records = count->max_records == 0 ? 1024 : 2 * count->max_records;
		count->records = count->records == NULL ? palloc(count->max_records * sizeof(Record)) :
			repalloc_huge(count->records, count->max_records * sizeof(Record));
	}
	count->records[count->nrecords++] = *record;
}

/*
 * Empty the batch. Records that the queue keeps are summed up in the first walk, and remembered in
 * the second. Takes the state lock in shared mode.
 */
static void
retention_flush_batch(Count *count)
{
	bool		kept[QC_WALK_SLICE];

	qlog_lock_state_shared();
	for (uint32 i = 0; i < count->nbatch; i++)
		kept[i] = retention_keeps_record(count, &count->batch[i]);
	qlog_unlock_state();
	for (uint32 i = 0; i < count->nbatch; i++)
	{
		if (kept[i] && count->only_file == 0)
			retention_sum_record(count, &count->batch[i]);
		else if (kept[i])
			retention_remember_record(count, &count->batch[i]);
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
		count->batch[count->nbatch++] = (Record)
		{
			partition, location.file, location.first, location.count, location.size,
			qlog_told(walk.created_at)
		};
		if (count->nbatch < QC_WALK_SLICE)
			continue;
		retention_flush_batch(count);
		qlog_duty_yield(0);
	}
	retention_flush_batch(count);
	return status == QC_END ? QC_OK : status;
}

static int
retention_compare_times(const void *a, const void *b)
{
	const Record *left = a;
	const Record *right = b;

	return (left->created_at > right->created_at) - (left->created_at < right->created_at);
}

/*
 * Set *before to the time before which messages must go: find the file from the sums, then the
 * record within it. Updates count->total and count->removed to match. No lock is held.
 */
static QcStatus
retention_find_cut(Count *count, QcReadCache *cache, int64 *before, QcError *err)
{
	uint64		excess = count->total - (count->limit - count->limit / QC_RETAIN_SLACK);
	uint64		older = 0;
	uint32		n = 0;
	uint64		r = 0;
	int64_t		next;
	QcStatus	status;

	Assert(count->total > count->limit && count->nfiles > 0);
	while (older + count->files[n].bytes < excess && n + 1 < count->nfiles)
	{
		count->removed += count->files[n].messages;
		older += count->files[n++].bytes;
	}
	count->only_file = count->files[n].file;
	status = retention_walk_records(count, cache, err);
	if (status != QC_OK)
		return status;
	qsort(count->records, count->nrecords, sizeof(Record), retention_compare_times);
	count->total -= older;
	while (r < count->nrecords && older < excess)
		older += count->records[r++].size;
	if (r == 0)
		return QC_OK;

	/* Keep records of the same time as the first survivor, to avoid removing too much. */
	*before = r == count->nrecords ? count->records[r - 1].created_at + 1 :
		count->records[r].created_at;

	/*
	 * That one may be in the next file: after a jump of the clock, all earlier records have one
	 * time.
	 */
	if (r == count->nrecords && n + 1 < count->nfiles &&
		qc_read_begun_at(cache->files, count->log, count->files[n + 1].file, &next))
	{
		next = qlog_told(next);
		*before = Min(*before, next);
	}
	for (r = 0; r < count->nrecords && count->records[r].created_at < *before; r++)
	{
		count->removed += count->records[r].count;
		count->total -= count->records[r].size;
	}
	return QC_OK;
}

/* Sum up the queue's records, and find the cut if they exceed the limit. */
static QcStatus
retention_measure_queue(Count *count, int64 *before, QcError *err)
{
	QcReadCache cache;
	QcStatus	status;

	qlog_fetch_cache(&cache);
	status = retention_walk_records(count, &cache, err);
	if (status == QC_OK && count->total > count->limit && !qlog_worker_shutdown())
		status = retention_find_cut(count, &cache, before, err);
	qc_read_end(&cache);
	return status;
}

/* Store the measured size and the cut in the queue, if it still has that limit. Takes the state lock. */
static void
retention_publish_cut(const Count *count, int64 before)
{
	QcRetainCount result = {count->last_push, count->messages, count->removed, before, count->total};
	QcQueue    *queue;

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
	int64		before = 0;
	QcError		err;
	bool		cut = false;

	if (context == NULL)
		context = AllocSetContextCreate(TopMemoryContext, "qlog retention", ALLOCSET_DEFAULT_SIZES);
	caller = MemoryContextSwitchTo(context);
	count = palloc0(sizeof(Count));
	count->queue = queue;
	qc_error_clear(&err);
	if (retention_read_limit(count))
	{
		if (qlog_write_noerror(qlog_newest_seq(), &err) && retention_measure_queue(count, &before, &err) == QC_OK)
			cut = before > 0;
		else if (!qlog_worker_shutdown())
			qlog_worker_error(worker, &err, "could not count what a queue keeps");
	}
	/* An interrupted count is meaningless. */
	cut = cut && !qlog_worker_shutdown();
	if (err.code == QC_OK && count->log != 0 && !qlog_worker_shutdown())
		retention_publish_cut(count, before);
	MemoryContextSwitchTo(caller);
	MemoryContextReset(context);
	return cut;
}
