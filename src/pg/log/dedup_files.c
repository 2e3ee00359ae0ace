/*
 * dedup_files.c
 *		The runs of dedup ids in a running server (dedup_files.h).
 */
#include "pg/log/dedup_files.h"

#include "storage/latch.h"
#include "utils/wait_event.h"

#include "pg/base/report.h"
#include "pg/base/times.h"
#include "pg/files/io.h"
#include "pg/shared/shmem.h"

static void
dedup_files_lock(void *context, bool take)
{
	(void) context;
	if (take)
		qlog_lock_state();
	else
		qlog_unlock_state();
}

static QcDedupFiles files = {.lock = dedup_files_lock};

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

void
qlog_dedup_find(QcDedupKey key, uint64 since, int64 window, QcDedupTwin *twin)
{
	QcError		err;
	QcStatus	status = qc_dedup_find(dedup_files_get(), key, since, qlog_now_looked(), window, twin, &err);

	if (status == QC_OK)
		return;
	qlog_unlock_state();
	qlog_report(ERROR, &err, "could not look up a dedup id");
}

/* Waits are short sleeps, so that the caller can be cancelled between them. */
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
	if (status != QC_BUSY)
		return status;
	(void) WaitLatch(NULL, WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, 1, PG_WAIT_EXTENSION);
	return QC_OK;
}

QcStatus
qlog_dedup_work(QcError *err)
{
	QcStatus	status;
	int64		now;

	qlog_lock_state();
	now = qlog_now_looked();
	qlog_unlock_state();
	LWLockAcquire(&qlog_shared->dedup_lock, LW_EXCLUSIVE);
	status = qc_runs_work(dedup_files_get(), now, err);
	qlog_dedup_close();
	LWLockRelease(&qlog_shared->dedup_lock);
	return status;
}
