/*
 * sync.c
 *		The steps "settle" and "sync": adopting and syncing each log's files (doc/internals/protocol.md, R10).
 *
 * The data that recovery has read may exist only in the page cache. It is synced before it is
 * served, and before any new record can claim that it was durable.
 *
 * Files after the active one are usable if they are blank, have a header, follow without a gap
 * and, except for the last, have their full size (core/state/log.h). Other files are ignored, and
 * replaced when the log is extended.
 */
#include "core/dir/salt.h"
#include "core/recover/recover_int.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define SYNC_ALL_FROM	64		/* with this many logs, sync their whole file system */

static QcStatus
sync_io_error(QcRecovery *rc, uint64_t log, uint64_t file, int error, const char *what, QcError *err)
{
	char		path[QC_PATH_MAX];

	qc_assert(error != 0);
	qc_path_file(path, rc->r->files->layout, log, file, "qlog");
	return qc_error_sys(err, error, path, what);
}

/* Get a file's size. If the file is blank and lacks a valid header, write and sync one. */
static QcStatus
sync_prepare_file(QcRecovery *rc, uint64_t log, uint64_t file, bool blank, uint64_t *size, QcError *err)
{
	const QcIo *io = rc->r->files->io;
	QcFileHeader header;
	uint8_t		bytes[QC_FILE_HEADER_SIZE];
	QcIoSlice	slice = {bytes, sizeof(bytes)};
	QcHandle	handle;
	QcStatus	status = qc_files_size(rc->r->files, log, file, true, size, err);
	int			error;

	if (status != QC_OK || !blank)
		return status;
	if (*size >= QC_FILE_HEADER_SIZE)
	{
		status = qc_files_read(rc->r->files, log, file, 0, bytes, sizeof(bytes), err);
		if (status != QC_OK)
			return status;
		if (qc_file_header_decode(bytes, sizeof(bytes), &header, NULL) == QC_OK &&
			header.file_id == file)
			return QC_OK;
	}
	header = (QcFileHeader)
	{
		file, QC_FIRST_SEQ_AHEAD, qc_file_salt(rc->r->st->directory_id, log, file)
	};
	qc_file_header_encode(bytes, &header);
	status = qc_files_get(rc->r->files, log, file, true, &handle, err);
	if (status != QC_OK)
		return status;
	error = io->write(io->context, handle, &slice, 1, 0);
	if (error == 0)
		error = io->sync(io->context, handle);
	if (error != 0)
		return sync_io_error(rc, log, file, error, "could not write file header", err);
	rc->r->changed = true;
	if (*size < QC_FILE_HEADER_SIZE)
		*size = QC_FILE_HEADER_SIZE;
	return QC_OK;
}

/*
 * Adopt the blank files after the active one, up to a gap or the first file of less than full
 * size.
 */
static QcStatus
sync_adopt_later_files(QcRecovery *rc, QcLog *log, const uint64_t *files, uint32_t n, QcError *err)
{
	QcStatus	status = QC_OK;

	qc_assert(log->last_file == log->file);
	for (uint32_t i = 0; i < n && status == QC_OK; i++)
	{
		if (files[i] <= log->last_file)
			continue;
		if (files[i] != log->last_file + 1 ||
			(log->last_file != log->file && log->last_allocated < rc->r->segment_size))
			break;
		status = sync_prepare_file(rc, log->id, files[i], true, &log->last_allocated, err);
		log->last_file = files[i];
	}
	return status;
}

static QcStatus
sync_list_files(QcRecovery *rc, const QcLogTail *tail, uint64_t **files, uint32_t *n, QcError *err)
{
	return qc_dir_files(rc->r->files->io, rc->r->files->layout, tail->log, files, n, err);
}

/* If the active file already has records without salt, have it continue without. */
static QcStatus
sync_adopt_salt(QcRecovery *rc, QcLog *log, QcError *err)
{
	uint64_t	salt = 1;
	QcStatus	status = log->tail == QC_FILE_HEADER_SIZE ? QC_OK :
		qc_files_salt(rc->r->files, log->id, log->file, &salt, err);

	log->plain_file = salt == 0 ? log->file : 0;
	return status;
}

/* Find out from its files how much space a log has, and whether its active file has a salt. */
static QcStatus
sync_adopt_files(QcRecovery *rc, const QcLogTail *tail, QcLog *log, QcError *err)
{
	uint64_t   *files;
	uint32_t	n;
	QcStatus	status = sync_list_files(rc, tail, &files, &n, err);

	if (status != QC_OK)
		return status;
	status = sync_prepare_file(rc, log->id, log->file, log->tail == QC_FILE_HEADER_SIZE,
							   &log->allocated, err);
	log->last_allocated = log->allocated;
	if (status == QC_OK)
		status = sync_adopt_later_files(rc, log, files, n, err);
	free(files);
	return status == QC_OK ? sync_adopt_salt(rc, log, err) : status;
}

/*
 * Record in the state a cut log's tail, its allocated space and its blank files. If the memory
 * index has none of its records, the index covers the log from the tail on.
 */
static QcStatus
sync_adopt_log(QcRecovery *rc, const QcLogTail *tail, QcLog *log, QcError *err)
{
	qc_assert(tail->log == log->id && tail->clean);
	log->file = log->last_file = tail->tail_file;
	log->tail = tail->tail_position;
	if (log->index.head == 0)
	{
		log->index_file = log->file;
		log->index_position = log->tail;
	}
	if (tail->idle_size == 0)
		return sync_adopt_files(rc, tail, log, err);
	log->allocated = log->last_allocated = tail->idle_size;
	log->plain_file = 0;
	return QC_OK;
}

/*
 * Create an empty log for a queue in a backup. The backup may hold the queue's creation but have
 * missed the directory or its file, which were made later. No entry below the end has a part there, or
 * it would not be whole.
 */
static QcStatus
sync_create_log(QcRecovery *rc, QcLogTail *tail, QcLog *log, QcError *err)
{
	QcStatus	status = qc_log_create_files(rc->r->files, log->id, QC_FIRST_FILE_SIZE, err);

	qc_assert(qc_recover_is_ragged(rc) && log->nqueues > 0);
	rc->r->changed = true;

	/* A directory without a file has just been retired. */
	if (tail != NULL)
		tail->gone = true;
	log->file = log->last_file = log->index_file = 1;
	log->tail = log->index_position = QC_FILE_HEADER_SIZE;
	log->allocated = log->last_allocated = QC_FIRST_FILE_SIZE;
	qc_dirty_log(rc->r->st, log);
	return status == QC_OK ?
		qc_recover_add_tail(rc, log->id, false, 1, QC_FILE_HEADER_SIZE, err) : status;
}

QcStatus
qc_recover_settle_logs(QcRecovery *rc, QcError *err)
{
	QcState    *st = rc->r->st;
	char		path[QC_PATH_MAX];
	QcStatus	status = QC_OK;

	qc_assert_exclusive(st);
	for (QcLog *log = QC_AT(st, QcLog, st->logs); log != NULL && status == QC_OK;
		 log = QC_AT(st, QcLog, log->next))
	{
		QcLogTail  *tail = qc_recover_tail(rc, log->id);

		/* We do not know when its last queue was dropped, but the next mark is late enough. */
		if (log->nqueues == 0 && log->dropped_seq == 0)
			qc_log_abandon(st, log);
		if (tail != NULL && !tail->gone && tail->start_file != 0)
			status = sync_adopt_log(rc, tail, log, err);
		else if (tail != NULL && tail->lost)
			status = qc_salvage_renew_log(rc, tail, log, err);
		else if (qc_recover_is_ragged(rc) && log->nqueues > 0 && (tail == NULL || !tail->known))
			status = sync_create_log(rc, tail, log, err);
		else if (log->nqueues > 0 || qc_log_stays(st->shards, log->id))
		{
			qc_path_log(path, rc->r->files->layout, log->id);
			return qc_error_at(err, QC_MISSING, path, UINT64_MAX,
							   "log directory that a queue needs does not exist");
		}
	}
	return status;
}

/* Sync one file of a log. */
static QcStatus
sync_file(QcRecovery *rc, uint64_t log, uint64_t file, QcError *err)
{
	const QcIo *io = rc->r->files->io;
	QcHandle	handle;
	QcStatus	status = qc_files_get(rc->r->files, log, file, true, &handle, err);
	int			error;

	if (status != QC_OK)
		return status;
	error = io->sync(io->context, handle);
	return error == 0 ? QC_OK : sync_io_error(rc, log, file, error, "could not sync log file", err);
}

/* Sync the log's directory and, if `parents` is set, the directories above it. */
static QcStatus
sync_directories(QcRecovery *rc, uint64_t log, bool parents, QcError *err)
{
	const QcIo *io = rc->r->files->io;
	char		path[QC_PATH_MAX];
	char	   *slash;
	int			error;

	qc_path_log(path, rc->r->files->layout, log);
	do
	{
		error = io->sync_directory(io->context, path);
		slash = strrchr(path, '/');
		if (slash != NULL)
			*slash = '\0';
	}
	while (error == 0 && parents && slash != NULL);
	return error == 0 ? QC_OK : qc_error_sys(err, error, path, "could not sync directory");
}

/* Sync a log's files from the mark on and its directory, with the parents if the log is new. */
static QcStatus
sync_log_tail(QcRecovery *rc, const QcLogTail *tail, QcError *err)
{
	uint64_t   *files;
	uint32_t	n;
	QcStatus	status = sync_list_files(rc, tail, &files, &n, err);

	qc_assert(!tail->gone && tail->start_file != 0);
	if (status != QC_OK)
		return status;
	for (uint32_t i = 0; i < n && status == QC_OK; i++)
		if (files[i] >= tail->start_file)
			status = sync_file(rc, tail->log, files[i], err);
	free(files);
	return status == QC_OK ? sync_directories(rc, tail->log, !tail->known, err) : status;
}

QcStatus
qc_recover_sync(QcRecovery *rc, QcError *err)
{
	const QcRecoverHooks *hooks = &rc->r->hooks;
	bool		done = false;
	bool		flushed = false;	/* the cache of the device that sync_all has written to */
	QcStatus	status = QC_OK;

	qc_assert(rc->r->restored == 0 && rc->r->voided == 0);
	if (rc->nlogs >= SYNC_ALL_FROM && hooks->sync_all != NULL)
		status = hooks->sync_all(hooks->context, &done, err);
	for (uint32_t i = 0; i < rc->nlogs && status == QC_OK; i++)
	{
		const QcLogTail *tail = &rc->logs[i];

		if (tail->gone || tail->start_file == 0)
			continue;
		if (done && hooks->sync_covers(tail->log, tail->tail_file))
		{
			if (flushed)
				continue;
			flushed = true;
		}
		status = sync_log_tail(rc, tail, err);
		if (status == QC_OK)
			status = qc_recover_tick(rc, "sync", i, rc->nlogs, err);
	}
	return status;
}
