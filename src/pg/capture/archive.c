/*
 * archive.c
 *		Changing the files of the history, on a primary and in redo (archive.h).
 *
 * The rows are never synced. The inventory and the totals are, because they replace older ones. A failure of
 * that sync is not fatal, as one of a log is.
 */
#include "pg/capture/archive.h"

#include <sys/stat.h>

#include "access/xlog.h"
#include "access/xloginsert.h"
#include "miscadmin.h"
#include "storage/fd.h"

#include "pg/base/compat.h"
#include "pg/base/report.h"
#include "pg/base/settings.h"
#include "pg/base/times.h"
#include "pg/files/disk.h"
#include "pg/files/io.h"

#include "core/dir/whole_file.h"

#define INVENTORY_PATH		QLOG_PAST_DIRECTORY "/INVENTORY"
#define NEXT_INVENTORY_PATH INVENTORY_PATH ".tmp"

/* The inventory that readers go by. No process that works on a job takes this lock. */
typedef struct SharedArchive
{
	LWLock		lock;
	bool		is_loaded;
	uint64		own_from;
	QcPastInventory inventory;
} SharedArchive;

/* A directory from which files are deleted. */
typedef struct Clearing
{
	const char *directory;
	QcPastInventory *kept;		/* or NULL */
	QcError		err;
} Clearing;

static SharedArchive *archive;

Size
qlog_archive_size(void)
{
	return sizeof(SharedArchive);
}

void
qlog_archive_init(void *block, bool fresh)
{
	archive = block;
	if (fresh)
	{
		memset(archive, 0, offsetof(SharedArchive, inventory));
		LWLockInitialize(&archive->lock, qlog_new_tranche("QlogHistoryFiles"));
	}
}

/* Return the path of a file. It is valid until the next call. */
static const char *
archive_path(const QcPastFile *file)
{
	static char path[64] = QLOG_PAST_DIRECTORY "/";

	qc_past_file_name(path + sizeof(QLOG_PAST_DIRECTORY), sizeof(path) - sizeof(QLOG_PAST_DIRECTORY), file);
	return path;
}

/* ---- loading ---- */

static uint32
archive_measure(const QcPastFile *file)
{
	char		full[MAXPGPATH];
	struct stat st;

	snprintf(full, sizeof(full), "%s/%s", qlog_directory(), archive_path(file));
	return stat(full, &st) == 0 ? (uint32) Min(st.st_size, QC_PAST_FILE_MAX) : 0;
}

/* QcNameVisitor: add a file to an inventory that is made anew. Its rows may be in the totals, so they are not counted again. */
static bool
archive_adopt_file(void *context, const char *name, bool is_directory)
{
	QcPastInventory *inventory = context;
	QcPastFile *file = &inventory->files[inventory->nfiles];

	if (is_directory || !qc_past_file_parse(name, file))
		return true;
	file->opened_at = (int64) Min(file->number, (uint64) qlog_now());
	file->counted = file->bytes = archive_measure(file);
	inventory->last_number = Max(inventory->last_number, file->number);
	return ++inventory->nfiles < QC_PAST_FILES_MAX / 2;
}

static int
archive_compare_files(const void *a, const void *b)
{
	uint64		x = ((const QcPastFile *) a)->number;
	uint64		y = ((const QcPastFile *) b)->number;

	return (x > y) - (x < y);
}

/* Load the shared inventory. The caller holds its lock. */
static void
archive_load(uint8 *room)
{
	const QcIo *io = qlog_io();
	QcPastInventory *inventory = &archive->inventory;
	size_t		len;
	QcError		err;
	QcStatus	status = qc_dir_read_file(io, INVENTORY_PATH, room, QC_PAST_INVENTORY_MAX, &len, &err);
	bool		is_new;

	archive->is_loaded = true;
	if (status == QC_OK && qc_past_inventory_get(room, len, inventory))
	{
		/* Open files grow without a change of the stored inventory. */
		for (QcPastFile *file = inventory->files; file < inventory->files + inventory->nfiles; file++)
		{
			uint32		size = file->is_closed ? 0 : archive_measure(file);

			file->bytes = Max(file->bytes, size);
		}
		return;
	}

	memset(inventory, 0, offsetof(QcPastInventory, gaps));
	(void) io->list(io->context, QLOG_PAST_DIRECTORY, archive_adopt_file, inventory);
	qsort(inventory->files, inventory->nfiles, sizeof(QcPastFile), archive_compare_files);
	is_new = status == QC_MISSING && inventory->nfiles == 0;
	inventory->saved_at = inventory->filed_at = is_new ? 0 : qlog_now();
	inventory->gaps[inventory->ngaps++] = (QcPastGap) {is_new ? QC_GAP_NOT_BEGUN : QC_GAP_UNREADABLE, QC_PAST_ALL_QUEUES, PG_INT64_MIN, qlog_now()};
}

/* Take the lock of the shared inventory, which is loaded by then. */
static void
archive_lock(LWLockMode mode)
{
	uint8	   *room;

	LWLockAcquire(&archive->lock, mode);
	if (archive->is_loaded)
		return;
	LWLockRelease(&archive->lock);
	room = palloc(QC_PAST_INVENTORY_MAX);
	LWLockAcquire(&archive->lock, LW_EXCLUSIVE);
	if (!archive->is_loaded)
		archive_load(room);
	pfree(room);
}

QcPastInventory *
qlog_archive_inventory(QlogBufferFigures *figures)
{
	QcPastInventory *copy = palloc(sizeof(QcPastInventory));

	archive_lock(LW_SHARED);
	qc_past_inventory_copy(copy, &archive->inventory);
	if (figures != NULL)
		*figures = qlog_buffer_figures();
	LWLockRelease(&archive->lock);
	return copy;
}

void
qlog_archive_show(const QcPastInventory *inventory, Size filed)
{
	LWLockAcquire(&archive->lock, LW_EXCLUSIVE);
	qc_past_inventory_copy(&archive->inventory, inventory);
	archive->is_loaded = true;
	if (filed > 0)
		qlog_buffer_advance(filed);
	LWLockRelease(&archive->lock);
}

uint64
qlog_archive_own_from(void)
{
	return archive->own_from;
}

void
qlog_archive_set_own_from(uint64 number)
{
	archive->own_from = number;
}

/* ---- files ---- */

Size
qlog_archive_read(const QcPastFile *file, uint64 offset, uint8 *bytes, Size len)
{
	const QcIo *io = qlog_io();
	QcHandle	handle;
	size_t		done = 0;

	if (len == 0 || io->open(io->context, archive_path(file), 0, &handle) != 0)
		return 0;
	(void) io->read(io->context, handle, bytes, len, offset, &done);
	io->close(io->context, handle);
	return done;
}

/* Write into a file, which is created if need be. The disk's reserve is for jobs, so it is not used. Returns 0 or an errno value. */
static int
archive_write_path(const char *path, uint64 offset, const uint8 *bytes, Size len, bool syncs)
{
	const QcIo *io = qlog_io();
	bool		was_entitled = qlog_disk_entitle(false);
	QcHandle	handle;
	int			rc = io->open(io->context, path, QC_OPEN_WRITE, &handle);

	if (rc == ENOENT)
	{
		(void) io->make_directory(io->context, QLOG_PAST_DIRECTORY);
		rc = io->open(io->context, path, QC_OPEN_WRITE | QC_OPEN_CREATE, &handle);
	}
	if (rc == 0)
	{
		rc = io->write(io->context, handle, &(QcIoSlice) {bytes, len}, 1, offset);
		if (rc == 0 && syncs)
			rc = qlog_io_sync_expendable(handle);
		io->close(io->context, handle);
	}
	(void) qlog_disk_entitle(was_entitled);
	return rc;
}

/* The error names no file, so that it stays the same and is logged only once. */
static QcStatus
archive_status(int rc, QcError *err)
{
	return rc == 0 ? QC_OK : qc_error_sys(err, rc, QLOG_PAST_DIRECTORY, "could not write a file");
}

static QcStatus
archive_write_change(const QcPastChange *change, QcError *err)
{
	const char *path = archive_path(&(QcPastFile) {.number = change->number, .series = change->series});

	return archive_status(archive_write_path(path, change->offset, change->bytes, change->len, change->series == QC_SERIES_TOTALS), err);
}

/* QcNameVisitor: delete a file of a Clearing, unless it is kept. */
static bool
archive_clear_file(void *context, const char *name, bool is_directory)
{
	Clearing   *clearing = context;
	const QcIo *io = qlog_io();
	char		path[QC_PATH_MAX];
	QcPastFile	file;
	int			rc;

	if (is_directory || (clearing->kept != NULL && (!qc_past_file_parse(name, &file) || qc_past_inventory_find(clearing->kept, file.number) != NULL)))
		return true;
	snprintf(path, sizeof(path), "%s/%s", clearing->directory, name);
	rc = io->unlink(io->context, path);
	if (rc != 0 && rc != ENOENT)
		(void) qc_error_sys(&clearing->err, rc, clearing->directory, "could not remove a file");
	return true;
}

static int
archive_replace_inventory(const QcPastChange *change)
{
	const QcIo *io = qlog_io();
	int			rc;

	(void) io->unlink(io->context, NEXT_INVENTORY_PATH);
	rc = archive_write_path(NEXT_INVENTORY_PATH, 0, change->bytes, change->len, true);
	return rc != 0 ? rc : io->rename(io->context, NEXT_INVENTORY_PATH, INVENTORY_PATH);
}

/* Make the directory agree with an inventory, which the change has in its stored form. */
static QcStatus
archive_follow_inventory(QcPastInventory *inventory, const QcPastChange *change, QcError *err)
{
	const QcIo *io = qlog_io();
	Clearing	unlisted = {QLOG_PAST_DIRECTORY, inventory, {QC_OK}};
	int			rc;

	qlog_archive_show(inventory, 0);
	rc = archive_replace_inventory(change);
	(void) io->list(io->context, QLOG_PAST_DIRECTORY, archive_clear_file, &unlisted);
	if (inventory->converted == QLOG_ALL_CONVERTED &&
		io->list(io->context, QLOG_TRACES_DIRECTORY, archive_clear_file, &(Clearing) {.directory = QLOG_TRACES_DIRECTORY}) == 0)
		(void) io->remove_directory(io->context, QLOG_TRACES_DIRECTORY);

	/*
	 * The deletions may have made room. An outdated inventory would hide gaps, so it is better to
	 * have none.
	 */
	if (rc != 0 && (rc = archive_replace_inventory(change)) != 0)
		(void) io->unlink(io->context, INVENTORY_PATH);
	*err = unlisted.err;
	return rc != 0 ? archive_status(rc, err) : err->code;
}

/* ---- the WAL ---- */

/* Log a change if anybody could replay it, and return its end. It is no reason for a checkpoint or for a switch of the WAL file. */
static XLogRecPtr
archive_log(const QcPastChange *change)
{
	uint8		head[QC_PAST_CHANGE_HEAD];

	if (!XLogIsNeeded())
		return InvalidXLogRecPtr;
	qc_past_change_put(head, change);
	XLogBeginInsert();
	qlog_xlog_register(head, sizeof(head));
	qlog_xlog_register(change->bytes, (uint32) change->len);
	XLogSetRecordFlags(XLOG_MARK_UNIMPORTANT);
	return XLogInsert((RmgrId) qlog_rmgr_id, QC_WAL_PAST);
}

/*
 * The file comes first, so that a full disk gets no WAL either. The WAL writer flushes the record. If a crash
 * takes it, standbys have a hole, which they report.
 */
QcStatus
qlog_archive_write(QcPastChangeKind kind, const QcPastFile *file, const uint8 *bytes, Size len, QcError *err)
{
	QcPastChange change = {(uint8) kind, file->series, file->bytes, file->number, bytes, len};
	QcStatus	status = archive_write_change(&change, err);
	XLogRecPtr	end = status == QC_OK ? archive_log(&change) : InvalidXLogRecPtr;

	if (end != InvalidXLogRecPtr)
		XLogSetAsyncXactLSN(end);
	return status;
}

/* The WAL is flushed first. Otherwise redo could end with an older inventory, whose files are gone. */
QcStatus
qlog_archive_save(QcPastInventory *inventory, QcError *err)
{
	uint8	   *bytes = palloc(QC_PAST_INVENTORY_MAX);
	QcPastChange change = {.kind = QC_CHANGE_INVENTORY, .bytes = bytes};
	QcStatus	status;

	inventory->saved_at = qlog_now();
	change.len = qc_past_inventory_put(bytes, inventory);
	XLogFlush(archive_log(&change));
	status = archive_follow_inventory(inventory, &change, err);
	pfree(bytes);
	return status;
}

static QcStatus
archive_redo_inventory(const QcPastChange *change, QcError *err)
{
	QcPastInventory *inventory = palloc(sizeof(QcPastInventory));
	QcStatus	status = qc_past_inventory_get(change->bytes, change->len, inventory) ? archive_follow_inventory(inventory, change, err) :
		qc_error_set(err, QC_VERSION, "the WAL has an inventory of an unknown form");

	pfree(inventory);
	return status;
}

/* The file counts as grown even if the write fails or the disk is short of space, so that readers notice the hole. */
static QcStatus
archive_redo_write(const QcPastChange *change, QcError *err)
{
	QcStatus	status = qlog_disk_short() ? qc_error_sys(err, ENOSPC, QLOG_PAST_DIRECTORY, "left rows out") : archive_write_change(change, err);
	QcPastFile *file;

	archive_lock(LW_EXCLUSIVE);
	file = qc_past_inventory_find(&archive->inventory, change->number);
	if (file != NULL && !file->is_closed && change->kind == QC_CHANGE_BLOCKS)
		file->bytes = Max(file->bytes, (uint32) Min(change->offset + change->len, QC_PAST_FILE_MAX));
	LWLockRelease(&archive->lock);
	return status;
}

void
qlog_archive_redo(const QcPastChange *change)
{
	static bool was_failing;
	QcError		err;
	QcStatus	status = change->kind == QC_CHANGE_INVENTORY ? archive_redo_inventory(change, &err) : archive_redo_write(change, &err);

	if (status != QC_OK && !was_failing)
		qlog_report(LOG, &err, "could not store the history of jobs");
	was_failing = status != QC_OK;
}
