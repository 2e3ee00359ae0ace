/*
 * fetch.c
 *		Reading messages through the backend's cache of the last record.
 */
#include "pg/read/fetch.h"

#include "utils/memutils.h"

#include "pg/base/report.h"
#include "pg/base/settings.h"
#include "pg/log/flush.h"
#include "pg/files/invalidation.h"
#include "pg/files/open_files.h"
#include "pg/read/kept_records.h"
#include "pg/shared/shmem.h"

#include "core/checkpoint/rouse.h"
#include "core/space/live.h"

#define AHEAD_PER_RECORD 4096	/* copying so many bytes costs about as much as a system call */
#define AHEAD_MAX (128 * 1024)

/* The last record found by searching the files. It usually holds the next message too. */
typedef struct Searched
{
	uint64		partition;
	QcLocation	location;
} Searched;

static QcReadCache cache;
static bool cache_ready;
static Searched searched;
static uint64 bytes_read;

static void *
fetch_alloc(void *context, size_t size)
{
	(void) context;
	return MemoryContextAllocExtended(TopMemoryContext, size, MCXT_ALLOC_HUGE | MCXT_ALLOC_NO_OOM);
}

static void
fetch_free(void *context, void *buffer)
{
	(void) context;
	pfree(buffer);
}

void
qlog_locate(QcPartition *partition, uint64 position, uint32 attempt, QcRef *hint, QlogLocation *loc)
{
	qc_assert_locked(qlog_state);
	loc->partition = partition->id;
	loc->position = position;
	loc->attempt = attempt;
	loc->location.file = 0;
	loc->location.last_file = 0;
	loc->location.first_file = 0;
	loc->location.log = QC_AT(qlog_state, QcQueue, partition->queue)->log_id;
	if (hint != NULL)
		(void) qc_index_find(qlog_state, partition, position, hint, &loc->location);
}

void
qlog_fetch_cache(QcReadCache *made)
{
	qc_read_init(made, qlog_files(), fetch_alloc, fetch_free, NULL);
}

/* Drop the cached record and the last search result if they come from this file. */
static void
fetch_forget(uint64 log, uint64 file)
{
	if (log == QLOG_ALL_LOGS)
	{
		qc_read_end(&cache);
		qlog_kept_give_back();
	}
	else
	{
		qc_read_forget(&cache, log, file);
		qlog_kept_forget(log, file);
	}
	if (log == QLOG_ALL_LOGS ||
		(searched.location.log == log && (file == 0 || searched.location.file == file)))
		searched.location.file = 0;
}

/* Set up the cache on first use, and forget the files that were deleted or replaced meanwhile. */
static void
fetch_prepare_cache(void)
{
	if (!cache_ready)
	{
		qlog_fetch_cache(&cache);
		qlog_files_on_forget(fetch_forget);
	}
	cache_ready = true;
	qlog_files_catch_up();
}

/*
 * If the last search met a closed file without a good index, ask the checkpointer to rebuild it.
 * There is room for one request; if it is taken, the next search asks again. Takes the state lock
 * exclusively.
 */
static void
fetch_request_index(void)
{
	QcLog	   *log;
	bool		closed;
	bool		asked;

	if (cache.lacking_file == 0)
		return;
	qlog_lock_state();
	log = qc_log_by_id(qlog_state, cache.lacking_log);
	closed = log != NULL && cache.lacking_file < log->file;
	asked = closed && qlog_shared->lacking_file == 0;
	if (asked)
	{
		qlog_shared->lacking_log = cache.lacking_log;
		qlog_shared->lacking_file = cache.lacking_file;
		qlog_shared->lacking_merged = cache.lacking_merged;
	}
	qlog_unlock_state();
	if (asked || !closed)
		cache.lacking_file = 0;
	if (asked && pg_atomic_exchange_u32(&qlog_shared->resting, 0) != 0)
		qlog_worker_wake(QLOG_WORKER_CHECKPOINTER);
}

/*
 * Search the log's files for a record that the memory index does not hold. *location points to a
 * static result, which is reused for later messages of the same record. No lock may be held.
 */
static QcStatus
fetch_search_files(const QlogLocation *loc, const QcLocation **location, QcError *err)
{
	QcStatus	status;
	uint64		from = loc->location.first_file;

	Assert(!LWLockHeldByMe(&qlog_shared->state_lock));
	*location = &searched.location;
	if (searched.location.file != 0 && searched.partition == loc->partition &&
		loc->position >= searched.location.first)
	{
		if (loc->position - searched.location.first < searched.location.count)
			return QC_OK;

		/* Positions ascend from file to file, so a later message is in no older file. */
		from = searched.location.file;
	}
	searched.location.file = 0;
	status = qc_read_locate(&cache, loc->location.log, loc->partition, loc->position, from,
							loc->location.last_file, &searched.location, err);
	fetch_request_index();
	searched.partition = loc->partition;
	if (status != QC_OK)
		searched.location.file = 0;
	return status;
}

/* Could this error come from a file that was deleted or replaced since the location was noted? */
static bool
fetch_may_be_stale(QcStatus status)
{
	return status == QC_NOTFOUND || status == QC_MISSING || status == QC_DAMAGED ||
		status == QC_SHORT || status == QC_VERSION;
}

/* Does the state still have the message? Takes the state lock, shared. */
static bool
fetch_is_needed(const QlogLocation *loc)
{
	bool		there;

	qlog_lock_state_shared();
	(void) qc_rouse_id(qlog_state, loc->partition, NULL);
	there = qc_live_position(qlog_state, loc->partition, loc->position);
	qlog_unlock_state();
	return there;
}

/*
 * A noted location may be stale, because files are rewritten and deleted. Or the record may be in the
 * ring alone, because the WAL has made it durable. So after a failure the ring is written out, all
 * cached data of the log is dropped and the message is searched again. The failure counts as
 * damage only if it repeats while no file changes.
 */
QcStatus
qlog_fetch_try(const QlogLocation *loc, QcMessage *message, int64 *created_at, QcError *err)
{
	const QcLocation *location = loc->location.file == 0 ? NULL : &loc->location;
	bool		again = false;

	Assert(!LWLockHeldByMe(&qlog_shared->state_lock));
	for (;;)
	{
		uint64		count = qlog_inval_count();
		QcStatus	status;

		fetch_prepare_cache();
		qc_error_clear(err);
		status = location == NULL ? fetch_search_files(loc, &location, err) : QC_OK;
		if (status == QC_OK)
			status = qc_read_message(&cache, location, loc->partition, loc->position, message,
									 created_at, err);
		if (status == QC_OK)
			bytes_read += message->data_len;
		if (!fetch_may_be_stale(status))
			return status;
		if (!fetch_is_needed(loc))
			return qc_error_set(err, QC_NOTFOUND, "the message is gone");
		if (again && count == qlog_inval_count())
		{
			/* The state has the message, so its absence is damage. */
			return status == QC_NOTFOUND ? (err->code = QC_DAMAGED) : status;
		}
		if (!again && !qlog_write_noerror(qlog_newest_seq(), err))
			return err->code;
		again = true;
		location = NULL;
		qlog_files_forget(loc->location.log, 0);
	}
}

/* The memory of a kept record counts as read, so that the session gives it back like that of a large transaction. */
void
qlog_fetch_prepare_single(const QlogLocation *loc)
{
	const QcLocation *location = &loc->location;
	QcError		ignored;

	fetch_prepare_cache();
	if (location->file == 0 && fetch_search_files(loc, &location, &ignored) != QC_OK)
		return;
	if (qlog_kept_recall(&cache, location))
		bytes_read += QC_RECORD_RAW_TARGET;
}

uint32
qlog_fetch_skip_to_id(const QcLocation *location, const uint8 *id, uint32 from)
{
	return qc_read_skip_to_id(&cache, location, id, from);
}

uint64
qlog_fetch_take_bytes(void)
{
	uint64		bytes = bytes_read;

	bytes_read = 0;
	return bytes;
}

void
qlog_fetch_give_back(void)
{
	if (cache_ready)
		qc_read_shrink(&cache);
	qlog_kept_give_back();
}

uint64
qlog_fetch_seq(void)
{
	return cache.seq;
}

int64
qlog_fetch_created_at(void)
{
	return cache.created_at;
}

QcLocation
qlog_fetch_record(void)
{
	return (QcLocation) {.log = cache.log, .file = cache.file, .position = cache.position};
}

/* The records of several partitions interleave, so the span may grow at both ends. */
uint32
qlog_fetch_ahead(const QlogLocation *locs, uint32 n)
{
	QcLocation	span = locs[0].location;
	uint64		records = 1;
	uint32		i;

	if (span.file == 0)
		return 1;
	for (i = 1; i < n && locs[i].location.file == span.file; i++)
	{
		const QcLocation *next = &locs[i].location;
		uint64		begin = Min(span.position, next->position);
		uint64		end = Max(span.position + span.size, next->position + next->size);

		if (next->position == locs[i - 1].location.position)
			continue;
		if (end - begin > Min((records + 1) * AHEAD_PER_RECORD, AHEAD_MAX))
			break;
		span.position = begin;
		span.size = (uint32) (end - begin);
		records++;
	}
	if (records > 1)
	{
		fetch_prepare_cache();
		qc_read_ahead(&cache, &span);
	}
	return i;
}

bool
qlog_fetch_lost(QcStatus status)
{
	return status == QC_DAMAGED || status == QC_MISSING || status == QC_VERSION;
}

QcStatus
qlog_fetch_movable(const QcMessage *message, QcError *err)
{
	uint64		size = qc_record_size(QC_KIND_MESSAGES, 1, qc_frame_size(message));

	if (size <= qlog_segment_bytes() / 2)
		return QC_OK;
	return qc_error_set(err, QC_LIMIT,
						"message needs a record of %llu bytes, more than half a log file of %d MB (qlog.segment_size)",
						(unsigned long long) size, qlog_segment_size);
}

void
qlog_fetch(const QlogLocation *loc, QcMessage *message, int64 *created_at)
{
	if (!qlog_fetch_if_there(loc, message, created_at))
		ereport(ERROR,
				(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
				 errmsg("a message was removed while it was read"),
				 errhint("Run the transaction again.")));
}

bool
qlog_fetch_if_there(const QlogLocation *loc, QcMessage *message, int64 *created_at)
{
	QcError		err;
	QcStatus	status = qlog_fetch_try(loc, message, created_at, &err);

	if (status != QC_OK && status != QC_NOTFOUND)
		qlog_report(ERROR, &err, "could not read a message");
	return status == QC_OK;
}

bool
qlog_fetch_walk(QcReadWalk *walk, uint64 *partition, QcLocation *location)
{
	QcStatus	status;
	QcError		err;

	fetch_prepare_cache();
	qc_error_clear(&err);
	status = qc_read_walk(&cache, walk, partition, location, &err);
	fetch_request_index();
	if (status != QC_OK && status != QC_END)
		qlog_report(ERROR, &err, "could not search a log");
	return status == QC_OK;
}

bool
qlog_fetch_bytes(const QcLocation *location, uint64 at, void *bytes, Size size)
{
	QcError		err;
	QcStatus	status;

	qc_error_clear(&err);
	status = qc_files_read(qlog_files(), location->log, location->file, location->position + at,
						   bytes, size, &err);
	if (status != QC_OK && status != QC_MISSING && status != QC_SHORT)
		qlog_report(ERROR, &err, "could not read a message");
	return status == QC_OK;
}

/*
 * Read the header of the message's record, searching for it if location is NULL. Returns false if
 * that fails or another record is there.
 */
static bool
fetch_record_header(const QlogLocation *loc, const QcLocation *location, uint8 *header)
{
	QcError		err;

	return (location != NULL || fetch_search_files(loc, &location, &err) == QC_OK) &&
		qc_files_read(qlog_files(), location->log, location->file, location->position, header,
					  QC_RECORD_HEADER_SIZE, &err) == QC_OK &&
		qc_record_is_of(header, loc->partition, loc->position);
}

bool
qlog_fetch_time(const QlogLocation *loc, int64 *created_at)
{
	uint8		header[QC_RECORD_HEADER_SIZE];

	fetch_prepare_cache();
	if (!fetch_record_header(loc, loc->location.file == 0 ? NULL : &loc->location, header) ||
		qc_record_created_at(header) == 0)
	{
		QcError		ignored;

		/* A record that the WAL has made durable may still be in the ring. */
		(void) qlog_write_noerror(qlog_newest_seq(), &ignored);

		/* Or its file may have been rewritten since the place was noted. */
		qlog_files_forget(loc->location.log, 0);
		if (!fetch_record_header(loc, NULL, header))
			return false;
	}
	*created_at = qc_record_created_at(header);
	return *created_at != 0;
}

void
qlog_refuse_damaged(const QlogName queue, uint64 log, uint64 file, uint64 position)
{
	QcError		err;
	char		path[QC_PATH_MAX];

	qc_path_file(path, qlog_files()->layout, log, file, "qlog");
	(void) qc_error_at(&err, QC_DAMAGED, path, position, "queue \"%.*s\" is out of service",
					   QLOG_NAME(queue));
	qlog_report(ERROR, &err, "queue is damaged");
	pg_unreachable();
}
