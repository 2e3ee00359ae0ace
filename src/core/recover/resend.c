/*
 * resend.c
 *		The step "resend": giving the WAL the entries that only the logs have (doc/internals/protocol.md, W4).
 *
 * A crash can lose the end of the WAL and spare the logs. The start keeps those entries: attempts
 * must count, and acknowledged work on queues that do not travel may follow them. Standbys then
 * need them too.
 *
 * A joint entry among them cannot have committed, and its transaction id may be in use again. It
 * is sent with an id that never commits.
 */
#include "core/recover/recover_int.h"

#include <stdlib.h>

#include "core/base/mutant.h"
#include "core/dir/salt.h"
#include "core/state/travel.h"

#define XID_LOST UINT64_MAX

/*
 * Does the entry travel? The state is that of the end. A queue that travels now has always done so,
 * and an effect on a subject that is gone is sent in case it did. Followers drop the surplus.
 */
static bool
resend_is_needed(QcRecovery *rc, const QcWhole *whole)
{
	QcState    *st = rc->r->st;
	QcReader	r = whole->entry.effects;
	QcEffect	effect;

	qc_assert(st->replicating);
	if (whole->solo)
		effect = qc_bundle_solo_effect(rc, whole);
	for (bool solo = whole->solo; solo || qc_effect_get(&r, &effect, NULL) == QC_OK; solo = false)
	{
		QcSubject	subject = qc_effect_subject(&effect);

		if (qc_effect_travels(st, &effect) || (subject.id != 0 && qc_subject_queue(st, subject) == NULL))
			return true;
	}
	return false;
}

/* Read the message records of one part into the WAL record, without their salt. */
static QcStatus
resend_put_messages(QcRecovery *rc, const QcBundlePart *part, QcWriter *w, QcError *err)
{
	for (uint32_t i = 0; i < part->nrecords; i++)
	{
		const QcBundleRecord *record = &rc->bundle.records[part->record + i];
		uint64_t	salt;
		QcStatus	status = qc_files_salt(rc->r->files, part->log, record->file, &salt, err);

		qc_wal_part_put_head(w, part->log, record->size);
		qc_assert(w->cap - w->len >= record->size);
		if (status == QC_OK)
			status = qc_files_read(rc->r->files, part->log, record->file, record->position, w->buf + w->len, record->size, err);
		if (status != QC_OK)
			return status;
		qc_record_salt(w->buf + w->len, salt);
		w->len += record->size;
	}
	return QC_OK;
}

/* Make the entry record again in the WAL record, with this transaction id. */
static void
resend_put_entry(QcRecovery *rc, const QcBundlePart *part, uint64_t xid, QcWriter *w)
{
	uint8_t    *record;

	qc_assert(part->end == QC_KIND_ENTRY);
	qc_wal_part_put_head(w, part->log, QC_RECORD_HEADER_SIZE + part->payload_len);
	record = w->buf + w->len;
	w->len += QC_RECORD_HEADER_SIZE;
	qc_put_bytes(w, rc->bundle.bytes + part->payload, part->payload_len);
	qc_entry_patch_xid(record + QC_RECORD_HEADER_SIZE, xid);
	qc_record_seal_entry(record, part->payload_len, rc->bundle.seq, part->copies, part->epoch, part->created_at);
}

QcStatus
qc_resend_encode(QcRecovery *rc, const QcWhole *whole, QcWalEntry *wal, QcWriter *w, QcError *err)
{
	const QcBundle *bundle = &rc->bundle;
	size_t		size = QC_WALREC_CARRIED_HEAD + QC_WALREC_PREVIOUS_SIZE + QC_WALREC_PART_HEAD + QC_RECORD_HEADER_SIZE + (size_t) whole->part->payload_len;
	QcStatus	status = QC_OK;

	wal->flags = QC_ENTRY_CARRIED;
	wal->directory = rc->r->st->directory_id;
	wal->seq = bundle->seq;
	wal->nparts = !whole->solo;
	for (uint32_t i = 0; i < bundle->nrecords; i++)
		size += QC_WALREC_PART_HEAD + (size_t) bundle->records[i].size;
	for (uint32_t i = 0; i < bundle->nparts; i++)
		wal->nparts += bundle->parts[i].is_void ? 0 : bundle->parts[i].nrecords;
	qc_writer_init(w, malloc(size), size);
	if (w->buf == NULL)
		return qc_error_no_memory(err);
	qc_wal_entry_put(w, wal);
	for (uint32_t i = 0; i < bundle->nparts && status == QC_OK; i++)
		if (!bundle->parts[i].is_void)
			status = resend_put_messages(rc, &bundle->parts[i], w, err);
	if (status == QC_OK && !whole->solo)
		resend_put_entry(rc, whole->part, wal->xid, w);
	return status;
}

/* Make the WAL record of the current bundle, and have it inserted. */
static QcStatus
resend_bundle(QcRecovery *rc, const QcWhole *whole, QcError *err)
{
	QcRecover  *r = rc->r;
	QcWalEntry	wal = {.epoch = qc_epoch(r->st), .xid = whole->entry.xid == 0 ? 0 : XID_LOST, .replicated = true,
		.previous = r->st->replicated_seq};
	QcWriter	w;
	QcStatus	status;

	qc_assert(rc->bundle.seq > rc->vouched);
	if (QC_MUTATED(QC_MUTANT_RESEND_REAL_XID))
		wal.xid = whole->entry.xid;
	status = qc_resend_encode(rc, whole, &wal, &w, err);
	if (status == QC_OK)
		status = r->hooks.send(r->hooks.context, w.buf, w.len, err);
	free(w.buf);
	return status;
}

/* The records are read back from the logs, so the WAL gets what this server has kept of the entry. */
QcStatus
qc_resend_rescued(QcRecovery *rc, QcError *err)
{
	QcRecover  *r = rc->r;
	QcBundleState state;
	QcWhole		whole;
	const char *why;
	QcStatus	status;

	if (!r->st->replicating || rc->following || rc->rehearsing || rc->bundle.seq <= rc->vouched)
		return QC_OK;
	status = qc_bundle_judge(rc, &state, &whole, &why, err);
	if (status != QC_OK || !resend_is_needed(rc, &whole))
		return status;
	status = qc_ring_write(r->st, r->ring, r->files, err);
	if (status == QC_OK)
		status = resend_bundle(rc, &whole, err);
	r->st->replicated_seq = rc->bundle.seq;
	return status;
}

/* Send the current bundle if it travels. A damaged one is only counted, so that standbys see the gap. */
static QcStatus
resend_visit(QcRecovery *rc, QcError *err)
{
	QcBundleState state;
	QcWhole		whole;
	const char *why;
	QcStatus	status = qc_bundle_judge(rc, &state, &whole, &why, err);

	qc_assert(rc->bundle.seq < rc->r->end);
	if (status != QC_OK || state == QC_BUNDLE_VOID || state == QC_BUNDLE_PARTIAL || !resend_is_needed(rc, &whole))
		return status;
	if (state == QC_BUNDLE_WHOLE)
		status = resend_bundle(rc, &whole, err);
	rc->r->st->replicated_seq = rc->bundle.seq;
	return status;
}

/* This third pass over the logs stops where replay did, so it leaves the tails as they were. */
QcStatus
qc_recover_resend(QcRecovery *rc, QcError *err)
{
	QcState    *st = rc->r->st;
	QcStatus	status;

	qc_assert(st->seq + 1 == rc->r->end);
	if (!st->replicating || rc->following)
		return QC_OK;
	if (st->replicated_seq < rc->stash.last_entry)
		st->replicated_seq = rc->stash.last_entry;
	if (st->nepochs > 0 && st->epochs[st->nepochs - 1].first_seq > rc->vouched)
		st->replicated_seq = rc->vouched = st->epochs[st->nepochs - 1].first_seq;
	if (rc->vouched >= st->seq || QC_MUTATED(QC_MUTANT_NO_RESEND))
		return QC_OK;
	status = qc_merge_begin(rc, err);
	while (status == QC_OK && qc_merge_peek(rc) < rc->r->end)
	{
		status = qc_merge_next(rc, err);
		if (status == QC_OK && rc->bundle.seq > rc->vouched)
			status = resend_visit(rc, err);
		if (status == QC_OK)
			status = qc_recover_tick(rc, "resend", rc->bundle.seq, rc->r->end, err);
	}
	qc_merge_end(rc);
	return status;
}
