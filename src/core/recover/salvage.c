/*
 * salvage.c
 *		Working out the data that a refused start could give up, and giving it up on request.
 *
 * If a durable entry is damaged, missing or cannot be applied, and the WAL lacks it, it can be given
 * up. The later entries are kept (rescue.c), without the work that rests on it (fit.c).
 * losses.c lists the messages that are lost.
 *
 * If a log that a queue needs is gone or too short, it can continue in a new file. Its queues are
 * then out of service until qlog_repair has found out which messages are missing. The step "refill"
 * writes back what the WAL has. If that is all that a short log lacks, nothing is given up.
 *
 * Nothing is given up unless the previous, refused start has named it: the caller passes that
 * report back in QcRecover.give_up_seq and give_up_logs.
 */
#include "core/recover/recover_int.h"

#include "core/apply/repair.h"
#include "core/read/verify.h"
#include "core/state/travel.h"

/* ---- entries ---- */

/*
 * Raise rc->confirmed to the confirms in one part that lie in this server's history. They remain
 * true although the part is cut, and are needed to decide earlier joint entries.
 */
static void
salvage_note_part_confirms(QcRecovery *rc, const QcBundlePart *part)
{
	const QcRecoverHooks *hooks = &rc->r->hooks;
	QcEntry		entry;
	QcEffect	effect;

	qc_assert(part->payload + part->payload_len <= rc->bundle.nbytes);
	if (part->end != QC_KIND_ENTRY ||
		qc_entry_decode(rc->bundle.bytes + part->payload, part->payload_len, &entry, NULL) != QC_OK)
		return;
	while (qc_effect_get(&entry.effects, &effect, NULL) == QC_OK)
	{
		const QcConfirm *confirm = &effect.u.confirm;

		if (effect.kind == QC_EFFECT_CONFIRM && confirm->seq > rc->confirmed &&
			hooks->in_history(hooks->context, confirm->timeline, confirm->lsn))
			rc->confirmed = confirm->seq;
	}
}

void
qc_salvage_note_confirms(QcRecovery *rc)
{
	for (uint32_t i = 0; i < rc->bundle.nparts; i++)
		salvage_note_part_confirms(rc, &rc->bundle.parts[i]);
}

void
qc_salvage_confirmed(QcRecovery *rc)
{
	QcState    *st = rc->r->st;
	uint64_t	confirmed = rc->confirmed < rc->r->end ? rc->confirmed : rc->r->end - 1;

	qc_assert(rc->r->foreign_seq != 0);
	/* Seqs from the end on are used again. */
	if (confirmed > st->confirmed_seq)
		st->confirmed_seq = confirmed;
}

bool
qc_salvage_has_local_queue(const QcState *st)
{
	for (const QcQueue *queue = QC_AT(st, QcQueue, st->queues.head); queue != NULL; queue = QC_AT(st, QcQueue, queue->all.next))
		if (queue->state != QC_QUEUE_DEAD && !qc_queue_travels(st, queue))
			return true;
	return false;
}

/* ---- logs ---- */

void
qc_salvage_log(QcRecovery *rc, QcLogTail *tail, const QcError *why)
{
	const QcLog *log = qc_recover_log(rc, tail);

	qc_assert(!tail->lost && log != NULL);
	if (rc->nlost++ == 0)
		rc->lost_error = *why;
	rc->has_missing_log |= why->code != QC_DAMAGED;
	tail->lost = true;
	tail->lost_at = (QcScanPlace) {log->file, log->tail};
	tail->clean = true;
	tail->start_file = 0;
}

QcStatus
qc_salvage_judge_logs(QcRecovery *rc, QcError *err)
{
	QcRecover  *r = rc->r;

	qc_assert(rc->nlost <= rc->nlogs);
	r->given_logs = rc->nlost;
	if (rc->nlost == 0 || rc->nlost == r->give_up_logs)
		return QC_OK;
	r->refused = true;
	if (err != NULL)
		*err = rc->lost_error;
	return rc->lost_error.code;
}

/* Put the queues of a lost log out of service, because some of their messages are missing. */
static void
salvage_damage_queues(QcRecovery *rc, const QcLog *log)
{
	QcState    *st = rc->r->st;

	qc_assert_exclusive(st);
	for (QcQueue *queue = QC_AT(st, QcQueue, st->queues.head); queue != NULL;
		 queue = QC_AT(st, QcQueue, queue->all.next))
	{
		if (queue->log_id == log->id && qc_queue_damage(st, queue, log->file, log->tail))
			rc->r->damaged_queues++;
	}
}

/* Lengthen a short file with zeros, so that a later start from the same checkpoint goes on in the new file. */
static QcStatus
salvage_lengthen_file(QcFiles *files, uint64_t log, QcScanPlace end, QcError *err)
{
	uint64_t	size = 0;
	QcStatus	status = qc_files_size(files, log, end.file, true, &size, err);

	if (status != QC_OK || size >= end.position)
		return status == QC_MISSING ? QC_OK : status;
	return qc_verify_overwrite(files, &(QcFinding) {.log = log, .file = end.file, .position = end.position - 1}, (const uint8_t *) "", 1, err);
}

QcStatus
qc_salvage_renew_log(QcRecovery *rc, QcLogTail *tail, QcLog *log, QcError *err)
{
	QcExtend	extend = {.log = log->id, .file = log->file + 1, .to = QC_EXTEND_MIN, .create = true};
	bool		existed;
	QcStatus	status = qc_log_make_directory(rc->r->files, log->id, &existed, err);

	qc_assert(tail->lost && tail->log == log->id);
	if (status == QC_OK)
		status = qc_recover_cut_behind(rc, log->id, log->file, err);
	if (status == QC_OK)
		status = qc_log_extend_io(rc->r->files, &extend, err);
	if (status == QC_OK)
		status = salvage_lengthen_file(rc->r->files, log->id, tail->lost_at, err);
	if (status != QC_OK)
		return status;
	rc->r->changed = true;
	if (rc->nlost > 0)
		salvage_damage_queues(rc, log);
	log->file = log->last_file = log->index_file = extend.file;
	log->tail = log->index_position = QC_FILE_HEADER_SIZE;
	log->allocated = log->last_allocated = extend.to;
	qc_dirty_log(rc->r->st, log);
	tail->start_file = tail->tail_file = extend.file;
	tail->start_position = tail->tail_position = QC_FILE_HEADER_SIZE;
	return QC_OK;
}
