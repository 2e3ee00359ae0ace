/*
 * reclaim_seal.c
 *		Closing the active file early, so that the space of an idle log can be reclaimed.
 *
 * The next file is created first, so a log always has an active file. That costs QC_EXTEND_MIN
 * bytes, which are deducted from the gain.
 */
#include "core/space/reclaim_int.h"

/* The initial size of a new file. */
static uint64_t
seal_next_size(const QcReclaim *r)
{
	return r->segment_size < QC_EXTEND_MIN ? r->segment_size : QC_EXTEND_MIN;
}

/* Make the next file unless there is one. */
static QcStatus
seal_create_next(QcReclaim *r, const QcLogView *view, QcError *err)
{
	QcExtend	extend = {.log = view->log, .file = view->last_file + 1, .create = true};

	qc_assert(view->last_file >= view->active);
	if (view->last_file != view->active)
		return QC_OK;
	extend.to = seal_next_size(r);
	return r->hooks.extend(r->hooks.context, &extend, err);
}

/*
 * Compute the bytes that deleting or rewriting the active file would free. Returns QC_MISSING if
 * the file is gone or cannot be written out now. Called without a lock.
 */
static QcStatus
seal_estimate_gain(QcReclaimPass *pass, const QcLogView *view, uint64_t *gain, QcError *err)
{
	uint64_t	kept = seal_next_size(pass->r);
	QcStatus	status = QC_OK;

	qc_assert(view->tail != QC_FILE_HEADER_SIZE);
	/* The system log holds entries only. */
	if (view->log != 0)
	{
		if (!pass->r->hooks.write(pass->r->hooks.context, view->seq))
			return QC_MISSING;
		status = qc_liveness_scan(&pass->look, view->log, view->active, pass->now, err);
		pass->report->looked++;
		if (status == QC_OK)
			kept += pass->look.live_bytes;
	}
	*gain = view->allocated > kept ? view->allocated - kept : 0;
	return status;
}

QcStatus
qc_reclaim_seal(QcReclaimPass *pass, QcLogSeen *seen, const QcLogView *view, QcError *err)
{
	QcReclaim  *r = pass->r;
	QcLog	   *log;
	uint64_t	gain;
	bool		sealed = false;
	QcStatus	status;

	qc_assert(seen->log == view->log && seen->active == view->active);
	if (r->seal_us == 0 || view->tail == QC_FILE_HEADER_SIZE ||
		view->allocated < seal_next_size(r) + r->gain ||
		qc_reclaim_clock(r) - seen->active_since < r->seal_us ||
		(view->log != 0 && seen->seal_removals == view->removals))
		return QC_OK;
	status = seal_estimate_gain(pass, view, &gain, err);
	if (status != QC_OK)
		return status == QC_MISSING ? QC_OK : status;
	seen->seal_removals = view->removals;
	if (gain < r->gain)
		return QC_OK;

	/*
	 * Sealing fails if there is no room for the next file, or if outstanding credits need the rest
	 * of this one. Setting seal_removals back makes the next pass try again.
	 */
	status = seal_create_next(r, view, err);
	if (status != QC_OK)
	{
		seen->seal_removals = view->removals - 1;
		return status;
	}
	qc_reclaim_step(r, "seal-next");
	qc_reclaim_lock(r);
	log = qc_log_by_id(r->st, view->log);
	if (log != NULL && log->file == view->active)
		sealed = qc_log_seal(r->st, log, r->segment_size);
	qc_reclaim_unlock(r);
	qc_reclaim_step(r, "sealed");
	if (!sealed)
		seen->seal_removals = view->removals - 1;
	pass->report->sealed += sealed;
	pass->report->more |= sealed;
	return QC_OK;
}
