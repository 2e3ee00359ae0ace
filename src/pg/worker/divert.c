/*
 * divert.c
 *		Making the second store, and putting it in place of the first (divert.h).
 *
 * The second store is built under a temporary name, so one that has its name is a whole checkpoint.
 * Its existence is the only record that checkpoints are diverted. Its files are renamed only under
 * the store lock, so that no process opens the data of one store with the lock file of the other.
 */
#include "pg/worker/divert.h"

#include <sys/statvfs.h>

#include "pg/base/fault.h"
#include "pg/base/settings.h"
#include "pg/base/stop.h"
#include "pg/base/times.h"
#include "pg/log/flush.h"
#include "pg/files/backup.h"
#include "pg/files/disk.h"
#include "pg/files/invalidation.h"
#include "pg/files/io.h"
#include "pg/files/sleepers.h"
#include "pg/files/store_room.h"
#include "pg/worker/checkpoint.h"
#include "pg/worker/fold.h"
#include "pg/worker/worker.h"

#include "core/dir/subtree.h"
#include "core/dir/whole_file.h"

#define SECOND		"store/" QLOG_DIVERTED_STORE
#define UNFINISHED	SECOND ".tmp"
#define RETRY_US	(10 * QC_SECOND)	/* after a copy has failed */

/* Remove the second store's directory, if there is one. A crash leaves it whole, or without its name. */
static QcStatus
divert_discard(QcError *err)
{
	const QcIo *io = qlog_io();
	QcStatus	status = qc_subtree_remove(io, UNFINISHED, err);

	if (status == QC_OK && qlog_store_has(QLOG_DIVERTED_STORE) && (status = qc_dir_rename(io, SECOND, UNFINISHED, err)) == QC_OK)
		status = qc_subtree_remove(io, UNFINISHED, err);
	return status;
}

/* The copy must not fill the disk, so as much again has to stay free. */
static bool
divert_has_room(const char *path, uint64 used)
{
	struct statvfs disk;

	return statvfs(path, &disk) != 0 || (uint64) disk.f_bavail * disk.f_frsize >= 2 * used;
}

static QcStatus
divert_check_room(QsStore *store, const char *path, QcError *err)
{
	uint64_t	used;
	uint64_t	limit;
	int			rc = qlog_fault(QLOG_FAULT_STORE);

	qs_size(store, &used, &limit);

	/*
	 * The first store will need no room for a further checkpoint. But a full disk would not give
	 * it back if the copy fails.
	 */
	if (rc == 0 && !divert_has_room(path, used) && !qlog_disk_short())
		qlog_store_room_release();
	if (rc == 0 && !divert_has_room(path, used))
		rc = ENOSPC;
	return rc == 0 ? QC_OK : qc_error_sys(err, rc, SECOND, "could not copy the checkpoint");
}

/* Build the second store under its temporary name. The caller closes *second, even after an error. */
static QcStatus
divert_build(QsStore *store, const void *batch, size_t len, QsStore **second, QcError *err)
{
	const QcIo *io = qlog_io();
	char		path[MAXPGPATH];
	QcStatus	status;
	int			rc;

	qlog_store_path(path);
	status = divert_check_room(store, path, err);
	if (status == QC_OK)
		status = divert_discard(err);
	if (status != QC_OK)
		return status;
	rc = io->make_directory(io->context, UNFINISHED);
	if (rc != 0)
		return qc_error_sys(err, rc, UNFINISHED, "could not create directory");
	strlcat(path, "/" QLOG_DIVERTED_STORE ".tmp", sizeof(path));
	status = qs_open(path, (uint64) qlog_checkpoint_max_size * 1024 * 1024, true, false, second, err);
	if (status == QC_OK)
		status = qs_copy(store, *second, err);

	/* Rows that a start has staged make a checkpoint only together with the batch. */
	return status == QC_OK && len > 0 ? qlog_fold_or_append(*second, batch, len, false, err) : status;
}

/* The names of the stores have changed halfway. Only a start can tell which one counts. */
static void
divert_panic(int rc)
{
	errno = rc;
	ereport(PANIC,
			(errcode_for_file_access(),
			 errmsg("could not switch between the checkpoint stores of qlog: %m")));
}

/* Give the second store its name, and have the other processes open it before they read again. */
static QcStatus
divert_publish(QcError *err)
{
	const QcIo *io = qlog_io();
	int			rc;

	LWLockAcquire(&qlog_shared->store_lock, LW_EXCLUSIVE);
	rc = io->rename(io->context, UNFINISHED, SECOND);
	qlog_shared->loads += rc == 0;
	LWLockRelease(&qlog_shared->store_lock);
	if (rc != 0)
		return qc_error_sys(err, rc, UNFINISHED, "could not rename");
	rc = io->sync_directory(io->context, "store");
	if (rc != 0)
		divert_panic(rc);
	return QC_OK;
}

QcStatus
qlog_divert_copy(QlogWorker *worker, QsStore **store, const void *batch, size_t len, QcError *err)
{
	QsStore    *second = NULL;
	QcStatus	status;

	qlog_worker_state(worker, "copying the checkpoint");
	status = divert_build(*store, batch, len, &second, err);
	QLOG_STOP("divert-before-publish");
	if (status == QC_OK)
		status = divert_publish(err);
	if (status != QC_OK)
	{
		if (second != NULL)
			qs_close(second);
		(void) qc_subtree_remove(qlog_io(), UNFINISHED, NULL);
		return status;
	}
	qs_close(*store);
	*store = second;
	qlog_store_room_forget();

	/* To the low-water mark, the frozen store is one more snapshot. */
	qlog_lock_state();
	qlog_state->snapshot_seq = qc_low_water(qlog_state);
	qlog_unlock_state();
	return QC_OK;
}

bool
qlog_divert_begin(QlogWorker *worker, QsStore **store, const void *batch, size_t len)
{
	static int64 retry_at;
	QcError		err;

	if (pg_atomic_read_u32(&qlog_shared->store_frozen) != 0 && qlog_monotonic() < retry_at)
		return false;
	qc_error_clear(&err);
	if (qlog_divert_copy(worker, store, batch, len, &err) == QC_OK)
		return true;
	qlog_worker_error(worker, &err, "checkpoints wait for the end of a base backup");
	pg_atomic_write_u32(&qlog_shared->store_frozen, 1);
	retry_at = qlog_monotonic() + RETRY_US;
	return false;
}

/* Move both files of the second store over those of the first. The caller keeps base backups out. */
static QcStatus
divert_replace(QcError *err)
{
	const QcIo *io = qlog_io();
	int			rc;

	LWLockAcquire(&qlog_shared->store_lock, LW_EXCLUSIVE);
	rc = io->rename(io->context, SECOND "/data.mdb", "store/data.mdb");
	if (rc != 0)
	{
		LWLockRelease(&qlog_shared->store_lock);
		return qc_error_sys(err, rc, SECOND "/data.mdb", "could not rename");
	}
	QLOG_STOP("divert-between-renames");
	rc = io->rename(io->context, SECOND "/lock.mdb", "store/lock.mdb");
	if (rc == 0 || rc == ENOENT)
		rc = io->sync_directory(io->context, "store");
	if (rc != 0)
		divert_panic(rc);
	LWLockRelease(&qlog_shared->store_lock);
	return QC_OK;
}

void
qlog_divert_end(QlogWorker *worker)
{
	QcError		err;
	QcStatus	status;

	if (!qlog_store_is_diverted() || qlog_backup_runs() || !qlog_backup_keep_out())
		return;
	qc_error_clear(&err);
	status = divert_replace(&err);
	if (status == QC_OK)
	{
		/* Idle sessions that have read the old file would keep its space. */
		qlog_inval_note(QLOG_ALL_LOGS, 0);
		qlog_inval_wake();
		qlog_snapshot_start();
		status = divert_discard(&err);
	}
	qlog_backup_let_in();
	qlog_worker_error(worker, status == QC_OK ? NULL : &err, "could not put the checkpoint in place after a base backup");
}

/* A tool that does not skip the second store may have copied it while it changed. */
QcStatus
qlog_divert_settle(bool copied, QcError *err)
{
	QcStatus	status = QC_OK;

	QLOG_STOP("divert-before-settle");
	if (!copied && qlog_store_is_diverted() && qlog_backup_keep_out())
	{
		status = divert_replace(err);
		qlog_backup_let_in();
	}
	return status == QC_OK ? divert_discard(err) : status;
}
