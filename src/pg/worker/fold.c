/*
 * fold.c
 *		Folding the deltas of the checkpoint store (fold.h).
 */
#include "pg/worker/fold.h"

#include "pg/base/fault.h"
#include "pg/base/stop.h"
#include "pg/base/times.h"
#include "pg/files/backup.h"
#include "pg/files/disk.h"
#include "pg/files/sleepers.h"
#include "pg/shared/snapshot.h"
#include "pg/worker/duty.h"
#include "pg/worker/worker.h"

#include "core/checkpoint/rows.h"

#include "store/deltas.h"

#define RETRY_US	QC_SECOND
#define WHAT_FAILED "could not fold the deltas of the checkpoint"

static bool is_wished;
static int64 retry_at;			/* monotonic */

/*
 * While memory is short, a delta would be folded at once, so none is begun. A checkpoint that was asked for may be
 * meant to free memory.
 */
void
qlog_fold_before_checkpoint(void)
{
	if (qc_evict_is_wanted(qlog_state) && (qlog_state->sleep.unfolded == 0 || qlog_checkpoint_is_requested()))
		qlog_state->sleep.awaits_fold = true;
}

/* Reasons never go into a delta. Other processes must be able to read them, and erasure must find them (renew.c). */
QcStatus
qlog_fold_or_append(QsStore *store, const void *batch, size_t len, bool folds, QcError *err)
{
	if (folds || !qs_append_pays(store, batch, len))
		return qs_apply(store, batch, len, err);
	return qs_append(store, batch, len, QC_ROW_REASON, err);
}

void
qlog_fold_evict(void)
{
	qlog_lock_state();
	qc_evict_ahead(qlog_state);
	is_wished = qlog_state->sleep.unfolded > 0 && (is_wished || qc_evict_is_wanted(qlog_state));
	qlog_unlock_state();
}

void
qlog_fold_wish(void)
{
	is_wished = true;
}

/* Write one slice, drawing on the disk reserve if even the smallest does not fit. */
static QcStatus
fold_write(QsStore *store, QcError *err)
{
	char		path[MAXPGPATH];
	QcStatus	status;

	if (qlog_fault(QLOG_FAULT_STORE) != 0)
		return qc_error_sys(err, qlog_fault(QLOG_FAULT_STORE), "store", "could not write");
	qlog_store_path(path);
	do
		status = qs_fold_slice(store, QS_SLICE_ROWS, err);
	while (status == QC_NOSPACE && qlog_disk_give(qlog_disk_device(path)));
	return status;
}

/* Write one slice, unless a base backup is copying this store. If it was the last, tell the state. */
static QcStatus
fold_slice(QsStore *store, QcError *err)
{
	bool		is_first_store = !qlog_store_is_diverted();
	uint32		before = qs_unfolded(store);
	QcStatus	status;

	if (is_first_store && !qlog_backup_keep_out())
		return qc_error_set(err, QC_BUSY, "a base backup is copying the checkpoint");
	status = fold_write(store, err);
	if (is_first_store)
		qlog_backup_let_in();
	if (status != QC_OK)
		return status;
	QLOG_STOP("fold-after-slice");
	if (qs_unfolded(store) == before)
		return QC_OK;
	ereport(DEBUG1, (errmsg_internal("qlog: has folded %u deltas of the checkpoint", before - qs_unfolded(store))));
	qlog_lock_state();
	qc_evict_note_unfolded(qlog_state, qs_unfolded(store));
	qlog_unlock_state();
	return QC_OK;
}

int64
qlog_fold_due_in(const QsStore *store)
{
	return qs_unfolded(store) > 0 && (is_wished || qs_fold_is_due(store)) ? qlog_duty_left(retry_at) : -1;
}

bool
qlog_fold_step(QlogWorker *worker, QsStore *store)
{
	int64		due = store == NULL ? -1 : qlog_fold_due_in(store);
	QcError		err;
	QcStatus	status;

	/* A checkpoint may have folded what a slice could not. */
	if (due < 0)
		qlog_worker_withdraw(worker, WHAT_FAILED);
	if (due != 0)
		return false;
	qc_error_clear(&err);
	status = fold_slice(store, &err);
	if (status != QC_BUSY)
		qlog_worker_report(worker, status, &err, WHAT_FAILED);
	if (status != QC_OK)
	{
		retry_at = qlog_monotonic() + RETRY_US;
		return false;
	}
	is_wished = false;
	if (!qs_fold_is_due(store))
		qlog_fold_evict();
	return true;
}

QcStatus
qlog_fold_all(QsStore *store, QcError *err)
{
	QcStatus	status = qs_deltas_load(store, err);

	while (status == QC_OK && qs_unfolded(store) > 0)
		status = fold_slice(store, err);
	return status;
}

/* The next start is then quicker, and lets every plain partition sleep. */
void
qlog_fold_at_stop(QlogWorker *worker, QsStore *store)
{
	QcError		err;
	QcStatus	status;

	qc_error_clear(&err);
	status = store == NULL ? QC_OK : qlog_fold_all(store, &err);
	if (status != QC_BUSY)
		qlog_worker_report(worker, status, &err, WHAT_FAILED);
}
