/*
 * refill_start.c
 *		The step "refill": a start mends holes below the mark from the stash (doc/protocol.md, R14).
 *
 * Replay does not read the logs below the mark, but the stash reaches back to PostgreSQL's last
 * checkpoint. It is the last chance for those records: redo has ended with a new checkpoint, and
 * the stash is removed after the start. So the logs are checked as far back as the stash has
 * messages of theirs. The stash is read a second time only if one of them has a hole.
 */
#include "core/recover/recover_int.h"

#include <stdlib.h>

#include "core/recover/refill.h"

/* Offer all records of the stash that count. stash.c has dealt with those that are damaged. */
static QcStatus
refill_offer_stash(QcRecovery *rc, QcRefill *refill, QcError *err)
{
	const QcRecover *r = rc->r;
	QcStashReader reader = {.io = r->stash};
	QcStatus	status = QC_OK;

	while (status == QC_OK || qc_recover_gives_up(rc, status))
	{
		QcStashRecord record;
		QcWalEntry	wal;

		status = qc_stash_next(&reader, r->in_recovery ? r->redo_end : UINT64_MAX, &record, err);
		if (status == QC_OK && r->hooks.in_history(r->hooks.context, record.timeline, record.end_lsn) &&
			qc_recover_decode(rc, &record, &wal, NULL) == QC_OK)
			status = qc_refill_offer(refill, &wal, err);
		if (status == QC_OK)
			status = qc_recover_tick(rc, rc->phase, 0, 0, err);
	}
	free(reader.bytes);
	return status == QC_END ? QC_OK : status;
}

/* Look for holes in each log of which the stash has messages. A lost log has been given up. */
static QcStatus
refill_find_all(QcRecovery *rc, QcRefill *refill, QcError *err)
{
	QcStatus	status = QC_OK;

	for (uint32_t i = 0; i < rc->stash.nreaches && status == QC_OK; i++)
	{
		const QcStashReach *reach = &rc->stash.reaches[i];
		const QcLogTail *tail = qc_recover_tail(rc, reach->log);
		const QcLog *log = qc_log_by_id(rc->r->st, reach->log);

		if (log != NULL && log->nqueues > 0 && tail != NULL && !tail->lost)
			status = qc_refill_find(refill, log->id, reach->seq, (QcScanPlace) {log->file, log->tail}, rc->r->st->seq, err);

		/*
		 * A start needs no record below the mark. One that is of a later release, or that the disk
		 * cannot read, fails only the calls that read it.
		 */
		if (status == QC_OK || status == QC_VERSION || status == QC_IO)
			status = qc_recover_tick(rc, rc->phase, i, rc->stash.nreaches, err);
	}
	return status;
}

QcStatus
qc_recover_refill(QcRecovery *rc, QcError *err)
{
	QcRecover  *r = rc->r;
	QcRefill	refill = {.files = r->files, .st = r->st};
	QcStatus	status = refill_find_all(rc, &refill, err);

	if (status == QC_OK && refill.nholes > 0)
		status = refill_offer_stash(rc, &refill, err);
	for (uint32_t i = 0; i < refill.nholes && status == QC_OK; i++)
	{
		const QcHole *hole = &refill.holes[i];
		char		path[QC_PATH_MAX];

		if (qc_refill_choice(hole) == NULL)
			continue;
		status = qc_refill_write(&refill, hole, err);
		r->changed = true;
		qc_path_file(path, r->files->layout, hole->log, hole->file, "qlog");
		if (status == QC_OK && r->refilled++ == 0)
			(void) qc_error_at(&r->first_refilled, QC_DAMAGED, path, hole->position, "records could not be read");
	}
	qc_refill_end(&refill);
	return status;
}
