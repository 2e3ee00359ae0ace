/*
 * dedup_files.c
 *		The runs of dedup ids in a running server (dedup_files.h).
 */
#include "pg/log/dedup_files.h"

#include "miscadmin.h"

#include "pg/base/pause.h"
#include "pg/base/report.h"
#include "pg/base/stop.h"
#include "pg/files/backup.h"
#include "pg/files/io.h"
#include "pg/files/open_files.h"
#include "pg/files/sleepers.h"
#include "pg/log/flush.h"
#include "pg/shared/shmem.h"

#include "core/dedup/reread.h"

static void
dedup_files_lock(void *context, bool take)
{
	(void) context;
	if (take)
		qlog_lock_state();
	else
		qlog_unlock_state();
}

/* dedup_lock holds interrupts off, so a pass over the logs must look for a session's cancel itself. */
static bool
dedup_files_go_on(void)
{
	QLOG_STOP("dedup-reread");
	return MyBackendType == B_BG_WORKER || !(QueryCancelPending || ProcDiePending);
}

/* The log files are opened anew, because reclaim may have replaced those that this process has open. */
static QcStatus
dedup_files_reread(QcDedupFiles *runs, uint64_t from, uint64_t end, int64_t now, QcDedupCells *cells, QcError *err)
{
	QcFiles		logs;
	QcStatus	status;

	qc_files_init(&logs, runs->io, qlog_files()->layout);
	logs.directory_id = qlog_state->directory_id;
	status = qc_dedup_reread(runs, &logs, qlog_write_noerror, dedup_files_go_on, from, end, now, cells, err);
	qc_files_close(&logs);
	return status;
}

static QcDedupFiles files = {.lock = dedup_files_lock, .reread = dedup_files_reread};

static QcDedupFiles *
dedup_files_get(void)
{
	if (files.io == NULL)
		files.io = qlog_io();
	files.st = qlog_state;
	return &files;
}

void
qlog_dedup_close(void)
{
	qc_dedup_close(&files);
}

/* Waits for dedup_lock are short sleeps, so that the caller can be cancelled between them. */
static void
dedup_files_pause(void)
{
	qlog_pause(1, QLOG_PAUSE_WHOLE, QLOG_WAIT_EVENT("QlogDedupFiles"));
}

/* Take one step towards mending the runs, or wait for the process that does. No lock is held. */
static void
dedup_files_mend(int64 now)
{
	QcError		err;
	QcStatus	status;

	CHECK_FOR_INTERRUPTS();
	if (!LWLockConditionalAcquire(&qlog_shared->dedup_lock, LW_EXCLUSIVE))
	{
		dedup_files_pause();
		return;
	}
	status = qc_runs_mend(dedup_files_get(), now, &err);
	qlog_dedup_close();
	LWLockRelease(&qlog_shared->dedup_lock);
	CHECK_FOR_INTERRUPTS();
	if (status != QC_OK && status != QC_END)
		qlog_report(ERROR, &err, "could not rebuild a damaged file of dedup ids");
}

static void
dedup_files_find(QcDedupKey key, uint64 since, int64 window, const QcDedupPassed *passed, QcDedupTwin *twin)
{
	for (bool told = false;; told = true)
	{
		QcError		err;
		int64		now = qlog_now_looked();
		QcStatus	status = qc_dedup_find(dedup_files_get(), key, since, now, window, passed, twin, &err);
		bool		mendable;

		if (status == QC_OK)
			return;
		qlog_unlock_state();

		/* The follower writes runs without dedup_lock, so on a standby only its process may mend. */
		mendable = (status == QC_DAMAGED || status == QC_MISSING) && qc_dedup_is_path(err.file) &&
			pg_atomic_read_u32(&qlog_shared->gate) == QLOG_GATE_READY;
		if (!mendable)
			qlog_report(ERROR, &err, "could not look up a dedup id");
		if (!told)
			qlog_report(LOG, &err, "a lookup of a dedup id waits for a damaged file");
		dedup_files_mend(now);
		qlog_lock_state();
	}
}

void
qlog_dedup_find(QcDedupKey key, uint64 since, int64 window, QcDedupTwin *twin)
{
	dedup_files_find(key, since, window, NULL, twin);
}

void
qlog_dedup_find_unfinished(QcDedupKey key, uint64 since, int64 window, const QcDedupPassed *passed, QcDedupTwin *twin)
{
	dedup_files_find(key, since, window, passed, twin);
}

bool
qlog_dedup_may_be_shared(uint64 queue_id)
{
	const QcQueue *queue = qc_queue_by_id(qlog_state, queue_id);

	for (const QcGroup *group = queue == NULL ? NULL : QC_AT(qlog_state, QcGroup, queue->groups); group != NULL;
		 group = QC_AT(qlog_state, QcGroup, group->next))
	{
		if (group->dead_partition != 0)
			return true;
	}
	return false;
}

QcStatus
qlog_dedup_make_room(uint32 n, QcError *err)
{
	QcStatus	status = QC_BUSY;

	if (LWLockConditionalAcquire(&qlog_shared->dedup_lock, LW_EXCLUSIVE))
	{
		const QcDedups *dedups = &qlog_state->dedups;
		int64		now;

		qlog_lock_state();
		now = qlog_now_looked();

		/* If mostly credits take the room, their plans are about to use it. */
		if (qc_dedup_room(qlog_state) >= n)
			status = QC_OK;
		else if (dedups->head - dedups->tail >= dedups->capacity / 4)
			status = QC_FULL;
		qlog_unlock_state();
		if (status == QC_FULL)
			status = qc_runs_make_room(dedup_files_get(), now, err);
		qlog_dedup_close();
		LWLockRelease(&qlog_shared->dedup_lock);
	}

	if (status == QC_INTERRUPTED)
		CHECK_FOR_INTERRUPTS();

	/* A merge that has met a damaged run is given up, and a later step mends the run. */
	if ((status == QC_DAMAGED || status == QC_MISSING) && qc_dedup_is_path(err->file))
		return QC_OK;
	if (status != QC_BUSY)
		return status;
	dedup_files_pause();
	return QC_OK;
}

QcStatus
qlog_dedup_work(QcError *err)
{
	QcStatus	status;
	int64		now;
	uint64		mark;

	qlog_lock_state();
	now = qlog_now_looked();
	mark = qlog_state->checkpoint_seq;
	qlog_unlock_state();

	/* A backup copies the store as it was before the first diverted checkpoint. */
	if (files.backup_mark == 0 && qlog_backup_runs())
		files.backup_mark = mark;
	else if (files.backup_mark != 0 && !qlog_backup_runs() && !qlog_store_is_diverted())
		files.backup_mark = 0;
	LWLockAcquire(&qlog_shared->dedup_lock, LW_EXCLUSIVE);
	status = qc_runs_work(dedup_files_get(), now, err);
	qlog_dedup_close();
	LWLockRelease(&qlog_shared->dedup_lock);
	return status;
}
