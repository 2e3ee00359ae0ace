/*
 * refill_start.c
 *		The step "refill": a start mends holes below the mark from the stash (doc/internals/protocol.md, R14).
 *
 * Replay does not read the logs below the mark, but the stash reaches back to PostgreSQL's last
 * checkpoint. It is the last chance for those records: redo has ended with a new checkpoint, and
 * the stash is removed after the start. So the logs are checked as far back as the stash has
 * messages of theirs. The stash is read a second time only if one of them has a hole,
 * or goes on in another file.
 *
 * The system log cannot be refilled, because the WAL lacks its confirms. Its holes are padded instead.
 */
#include "core/recover/recover_int.h"

#include <stdlib.h>

#include "core/base/mutant.h"
#include "core/read/verify.h"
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

/* Look for holes in each log of which the stash has messages, or only in the lost ones among them. */
static QcStatus
refill_find_all(QcRecovery *rc, QcRefill *refill, bool only_lost, QcError *err)
{
	QcStatus	status = QC_OK;

	for (uint32_t i = 0; i < rc->stash.nreaches && status == QC_OK; i++)
	{
		const QcStashReach *reach = &rc->stash.reaches[i];
		const QcLogTail *tail = qc_recover_tail(rc, reach->log);
		const QcLog *log = qc_log_by_id(rc->r->st, reach->log);
		bool		has_messages = log != NULL && log->nqueues > 0 && tail != NULL;

		/*
		 * A lost log ends where the checkpoint expects it to, so that a later start finds that
		 * place.
		 */
		if (has_messages && tail->lost)
			status = qc_refill_find(refill, log->id, reach->seq, tail->lost_at, rc->r->mark, err);
		else if (has_messages && !only_lost)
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

/* Set up *refill with the holes and the stash's records for them. The caller ends it in any case. */
static QcStatus
refill_collect(QcRecovery *rc, QcRefill *refill, bool only_lost, QcError *err)
{
	QcStatus	status;

	/* Replay has just found all that it needs. */
	*refill = (QcRefill) {.files = rc->r->files, .st = rc->r->st, .now = rc->r->now, .low_water = QC_NO_SEQ, .follows = rc->following};
	status = refill_find_all(rc, refill, only_lost, err);
	return status == QC_OK && refill->nholes > 0 ? refill_offer_stash(rc, refill, err) : status;
}

/* Does the stash have all records that the lost logs lack below the mark? All queues must travel. */
static QcStatus
refill_can_mend_lost(QcRecovery *rc, bool *can_mend, QcError *err)
{
	QcRefill	refill;
	QcStatus	status = refill_collect(rc, &refill, true, err);

	*can_mend = status == QC_OK;
	for (uint32_t i = 0; i < rc->nlogs && *can_mend; i++)
	{
		const QcLogTail *tail = &rc->logs[i];
		const QcLog *log = qc_recover_log(rc, tail);

		/* A log without queues has nothing below the mark that is needed. */
		if (tail->lost && log != NULL && log->nqueues > 0)
			*can_mend = qc_refill_reaches_back(&refill, log->id) || QC_MUTATED(QC_MUTANT_SHORT_LOG_TRUSTED);
	}
	qc_refill_end(&refill);
	return status;
}

/*
 * A log that is gone is never spared, because its device may only be missing. The cut has also taken the
 * log's entries above the mark, and nothing need show that. So all work must travel, and the stash's
 * chain of predecessors must reach back to the end of the logs.
 */
QcStatus
qc_refill_spare_logs(QcRecovery *rc, QcError *err)
{
	QcRecover  *r = rc->r;
	QcRescue	later;
	bool		can_mend = false;
	QcStatus	status;

	if (rc->nlost == 0 || rc->has_missing_log || !r->st->replicating || rc->cover.chain == 0)
		return QC_OK;
	status = qc_rescue_survey_range(rc, r->end, rc->cover.highest, &later, err);
	if (status == QC_OK && !later.has_local_queue && later.lost == 0)
		status = refill_can_mend_lost(rc, &can_mend, err);
	if (can_mend)
	{
		rc->nlost = 0;
		r->mended = rc->lost_error;
	}
	return status;
}

/* The callback QcVerify.finding: keep the first place that can be mended, and stop. */
static bool
refill_take_mendable(void *context, const QcFinding *finding)
{
	*(QcFinding *) context = *finding;
	return !qc_verify_mendable(finding);
}

/*
 * The damage that this start has overcome may reach below the mark, in the file in which the system log then
 * ended. The checkpoint has all that stood there, and no queue's repair would ever mend it.
 */
static QcStatus
refill_pad_system_log(QcRecovery *rc, QcError *err)
{
	const QcRecover *r = rc->r;
	const QcLogTail *tail = qc_recover_tail(rc, 0);
	QcScanPlace end = tail->lost ? tail->lost_at : (QcScanPlace) {tail->start_file, tail->start_position};
	QcFinding	finding = {0};
	QcVerify	verify = {.files = r->files, .file = end.file, .end = end.position, .context = &finding, .finding = refill_take_mendable};
	QcStatus	status = QC_OK;

	if ((!tail->lost && r->mended.code == QC_OK && r->given_seq == 0) || end.position <= QC_FILE_HEADER_SIZE)
		return QC_OK;
	for (bool is_done = false; !is_done && status == QC_OK && qc_verify_file(&verify, &(QcError) {0}) == QC_INTERRUPTED;)
	{
		is_done = finding.is_last;
		status = qc_verify_mend(r->files, &finding, end.position, r->mark, r->now, err);
		if (status == QC_OK)
			status = qc_recover_remove_indexes(r->files, 0, end.file, err);
	}
	return status;
}

QcStatus
qc_recover_refill(QcRecovery *rc, QcError *err)
{
	QcRecover  *r = rc->r;
	QcRefill	refill;
	QcStatus	status = refill_collect(rc, &refill, false, err);

	qc_refill_spread(&refill);
	for (uint32_t i = 0; i < refill.nparts && status == QC_OK; i++)
	{
		const QcHolePart *part = &refill.parts[i];
		char		path[QC_PATH_MAX];

		if (!part->is_due || QC_MUTATED(QC_MUTANT_NO_REFILL))
			continue;
		status = qc_refill_write(&refill, part, err);
		r->changed = true;
		qc_path_file(path, r->files->layout, part->log, part->file, "qlog");
		if (status == QC_OK && r->refilled++ == 0)
			(void) qc_error_at(&r->first_refilled, QC_DAMAGED, path, part->position, "records could not be read");
	}
	qc_refill_end(&refill);
	return status == QC_OK ? refill_pad_system_log(rc, err) : status;
}
