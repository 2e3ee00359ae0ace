/*
 * files.c
 *		The view qlog_files: the files of this database's queues and of the system log.
 *
 * The live part of a file is determined as reclaim does it (core/space/file_liveness.h): from its
 * index, or else from its record headers. The view's grants restrict it to monitoring roles.
 */
#include "postgres.h"

#include "funcapi.h"
#include "miscadmin.h"
#include "utils/builtins.h"

#include "pg/base/args.h"
#include "pg/catalog/admin.h"
#include "pg/catalog/list.h"
#include "pg/log/flush.h"
#include "pg/base/times.h"
#include "pg/read/fetch.h"
#include "pg/files/backup.h"
#include "pg/shared/gate.h"
#include "pg/files/io.h"
#include "pg/files/logfiles.h"
#include "pg/files/open_files.h"
#include "pg/shared/shmem.h"
#include "pg/view/asked.h"

#include "core/format/record.h"
#include "core/space/file_liveness.h"

PG_FUNCTION_INFO_V1(qlog_files_view);

/* A log to list, and the queue it belongs to; the system log and shared ones belong to none. */
typedef struct ListedLog
{
	uint64		log;
	uint64		active;			/* file being written */
	char		queue[QLOG_NAME_MAX];
	uint16		queue_len;		/* 0 for the system log and shared logs */
	int64		last_push;
} ListedLog;

/*
 * Append a queue's own log to the list, or count its last push for the shared log that it uses.
 * The caller holds the state lock.
 */
static void
files_note_queue(uint64 id, ListedLog *logs, uint32 *n)
{
	const QcQueue *queue = qc_queue_by_id(qlog_state, id);
	const QcLog *log = queue == NULL ? NULL : QC_AT(qlog_state, QcLog, queue->log);

	qc_assert_locked(qlog_state);
	if (log == NULL || queue->state == QC_QUEUE_DEAD)
		return;
	if (qc_log_stays(qlog_state->shards, log->id))
		logs[log->id].last_push = Max(logs[log->id].last_push, queue->last_push);
	else
	{
		logs[*n] = (ListedLog)
		{
			.log = log->id, .active = log->file,
			.queue_len = queue->name_len, .last_push = queue->last_push
		};
		memcpy(logs[(*n)++].queue, qc_name_at(qlog_state, queue->name), queue->name_len);
	}
}

/*
 * List the system log, and then the shared logs or else the logs of this database's queues. Takes
 * the state lock in shared mode, once for each queue.
 */
static ListedLog *
files_list_logs(FunctionCallInfo fcinfo, uint32 *n)
{
	uint32		shards = qlog_state->shards;
	uint32		nids;
	uint64	   *ids = shards > 0 ? qlog_list_queues(InvalidOid, InvalidOid, &nids) : qlog_asked_queues(fcinfo, &nids);
	ListedLog  *logs = palloc_extended((1 + (shards > 0 ? shards : nids)) * sizeof(ListedLog), MCXT_ALLOC_HUGE);

	qlog_lock_state_shared();
	for (uint64 id = 0; id <= shards; id++)
	{
		const QcLog *log = qc_log_by_id(qlog_state, id);

		logs[id] = (ListedLog) {.log = id, .active = log == NULL ? 0 : log->file};
	}
	qlog_unlock_state();
	*n = shards + 1;
	for (uint32 i = 0; i < nids; i++)
	{
		CHECK_FOR_INTERRUPTS();
		qlog_lock_state_shared();
		files_note_queue(ids[i], logs, n);
		qlog_unlock_state();
	}
	pfree(ids);
	return logs;
}

/* Read a file's size and first len bytes, padded with zeros. Returns false on any failure. */
static bool
files_read_head(const char *path, void *head, size_t len, uint64 *size)
{
	const QcIo *io = qlog_io();
	QcHandle	handle;
	size_t		done = 0;
	int			rc;

	memset(head, 0, len);
	if (io->open(io->context, path, 0, &handle) != 0)
		return false;
	rc = io->size(io->context, handle, size);
	if (rc == 0)
		rc = io->read(io->context, handle, head, len, 0, &done);
	io->close(io->context, handle);
	return rc == 0;
}

/* The facts gathered about one file. */
typedef struct FileRow
{
	bool		found;
	bool		scanned;		/* live_bytes and held are known */
	uint64		live_bytes;
	QcLive		held;
	char		path[QC_PATH_MAX];
	uint64		size;
	int64		oldest;			/* time of its first record, 0 = none */
	int64		records;		/* message records, -1 = not counted */
} FileRow;

/* Fill in a file's path, size and first timestamp, and its record count if it has an index. */
static void
files_read_headers(uint64 log, uint64 file, FileRow *row)
{
	uint8		head[QC_FILE_HEADER_SIZE + QC_RECORD_HEADER_SIZE];
	uint8		index[QC_IDX_HEADER_SIZE];
	char		path[QC_PATH_MAX];
	uint64		index_size;
	uint32		count;
	QcError		err;

	qc_path_file(row->path, qlog_files()->layout, log, file, "qlog");
	row->found = files_read_head(row->path, head, sizeof(head), &row->size);
	row->oldest = qc_record_created_at(head + QC_FILE_HEADER_SIZE);
	row->records = -1;
	qc_path_file(path, qlog_files()->layout, log, file, "qidx");
	if (files_read_head(path, index, sizeof(index), &index_size) &&
		qc_idx_count(index, file, &count, &err) == QC_OK)
		row->records = count;
}

/* ---- liveness ---- */

static void
files_lock_shared(void *context)
{
	(void) context;
	qlog_lock_state_shared();
}

static void
files_unlock(void *context)
{
	(void) context;
	qlog_unlock_state();
}

static const QcStateLock state_lock = {NULL, files_lock_shared, files_lock_shared, files_unlock};

/* Free the buffers of the liveness scan when the query ends, even by an error. */
static void
files_end_liveness(void *arg)
{
	QcLiveness *liveness = arg;

	qc_liveness_end(liveness);
	qc_read_end(liveness->cache);
}

/* Set up a liveness scan that is cleaned up with the current memory context. */
static QcLiveness *
files_begin_liveness(void)
{
	QcReadCache *cache = palloc0(sizeof(QcReadCache));
	QcLiveness *liveness = palloc0(sizeof(QcLiveness));
	MemoryContextCallback *callback = palloc0(sizeof(MemoryContextCallback));

	qlog_fetch_cache(cache);
	qc_liveness_init(liveness, qlog_state, cache, &state_lock);
	callback->func = files_end_liveness;
	callback->arg = liveness;
	MemoryContextRegisterResetCallback(CurrentMemoryContext, callback);
	return liveness;
}

/*
 * Determine how much of a file is still needed. row->scanned stays false if the file is unreadable
 * or not in use yet. The scan takes the shared state lock by itself.
 */
static void
files_scan_liveness(QcLiveness *liveness, const ListedLog *listed, uint64 file, FileRow *row)
{
	QcError		err;

	row->scanned = false;
	if (file > listed->active)
		return;
	qc_error_clear(&err);
	row->scanned = qc_liveness_scan(liveness, listed->log, file, qlog_now(), &err) == QC_OK;
	if (row->scanned)
	{
		row->live_bytes = liveness->live_bytes;
		row->held = liveness->held;
		row->records = liveness->records;
	}
}

/* Name the reason why the file still exists. */
static const char *
files_held_by(const ListedLog *listed, uint64 file, const FileRow *row)
{
	if (file >= listed->active)
		return "active";
	if (!row->scanned)
		return "damage";
	if (row->held != QC_LIVE_NOT)
		return qc_live_name(row->held);
	return qlog_backup_runs() ? "base backup" : "reclaim";
}

static void
files_set_timestamp(Datum *value, bool *null, int64 unix_us)
{
	*null = unix_us == 0;
	*value = TimestampTzGetDatum(qlog_timestamptz(unix_us));
}

/* Emit the row of a file. `newest` bounds the times of its records, or is 0 if unknown. */
static void
files_put_row(ReturnSetInfo *result, const ListedLog *listed, uint64 file, const FileRow *row, int64 newest)
{
	Datum		values[9];
	bool		nulls[9] = {false};

	nulls[0] = listed->queue_len == 0;
	values[0] = PointerGetDatum(cstring_to_text_with_len(listed->queue, listed->queue_len));
	values[1] = CStringGetTextDatum(row->path);
	values[2] = Int64GetDatum((int64) row->size);
	nulls[3] = !row->scanned;
	values[3] = Int64GetDatum((int64) row->live_bytes);
	nulls[4] = row->records < 0;
	values[4] = Int64GetDatum(row->records);
	files_set_timestamp(&values[5], &nulls[5], row->oldest);
	files_set_timestamp(&values[6], &nulls[6], newest);
	values[7] = CStringGetTextDatum(file == listed->active ? "active" : file < listed->active ? "closed" : "ahead");
	values[8] = CStringGetTextDatum(files_held_by(listed, file, row));
	tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
}

/*
 * Return the end of a file's time span, or 0. That is where the span of the next file begins. If no record
 * follows, it is the last push, unless the file itself begins with a later entry.
 */
static int64
files_span_end(const ListedLog *listed, uint64 file, const FileRow *row, const FileRow *next)
{
	if (file > listed->active || (file < listed->active && next->oldest != 0))
		return next->oldest;
	return listed->last_push == 0 ? 0 : Max(listed->last_push, row->oldest);
}

/* Emit the files of one log. */
static void
files_put_log(ReturnSetInfo *result, QcLiveness *liveness, const ListedLog *listed)
{
	uint32		n;
	uint64	   *files = qlog_log_files(listed->log, &n);
	FileRow		row = {0};
	FileRow		next = {0};

	for (uint32 i = 0; i < n; i++)
	{
		CHECK_FOR_INTERRUPTS();
		if (i == 0)
			files_read_headers(listed->log, files[0], &row);
		next.oldest = 0;
		if (i + 1 < n)
			files_read_headers(listed->log, files[i + 1], &next);
		if (row.found)
			files_scan_liveness(liveness, listed, files[i], &row);
		if (row.found)
			files_put_row(result, listed, files[i], &row, files_span_end(listed, files[i], &row, &next));
		row = next;
	}
	if (files != NULL)
		pfree(files);
}

/* List the log files. No lock is held during I/O, so files that vanish meanwhile are skipped. */
Datum
qlog_files_view(PG_FUNCTION_ARGS)
{
	QcLiveness *liveness;
	ListedLog  *logs;
	uint32		n;

	qlog_admin_check(fcinfo, ROLE_PG_MONITOR);
	qlog_enter_read();
	InitMaterializedSRF(fcinfo, 0);

	/* Write the ring out, so that the files are complete. */
	qlog_write(qlog_newest_seq());
	liveness = files_begin_liveness();
	logs = files_list_logs(fcinfo, &n);
	for (uint32 i = 0; i < n; i++)
	{
		if (logs[i].queue_len > 0 || qlog_asked(fcinfo) == NULL)
			files_put_log((ReturnSetInfo *) fcinfo->resultinfo, liveness, &logs[i]);
	}
	return (Datum) 0;
}
