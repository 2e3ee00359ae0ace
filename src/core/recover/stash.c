/*
 * stash.c
 *		Reading the stash: which WAL records count for this directory (doc/protocol.md, R1).
 *
 * It is read before anything else, as it tells which line of history is this server's (lineage.c).  Records of another
 * directory and of points outside the server's history are passed over; so are, after all epochs that log and stash tell of are
 * known, records of an epoch that had ended at or below their seq.  Repeated redo leaves
 * the same record twice: what remains is one record per seq, the one with the highest LSN.
 *
 * A torn tail is what a crash during redo leaves and ends the stash.  The same in the middle is damage: a record behind
 * it may be the only copy of a committed entry.
 */
#include "core/recover/recover_int.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/mutant.h"
#include "core/base/search.h"

static QcStatus
damaged(QcStatus code, uint64_t position, const QcError *why, QcError *err)
{
	return qc_error_at(err, code, QC_STASH_PATH, position, "%s", why->text);
}

static QcStatus
add_entry(QcRecovery *rc, const QcStashRecord *record, QcError *err)
{
	QcStash    *stash = &rc->stash;
	QcStashEntry entry = {.end_lsn = record->end_lsn};
	QcStatus	status = qc_wal_entry_decode(record->body, record->body_len, &entry.wal, err);

	if (status != QC_OK || entry.wal.directory != rc->r->st->directory_id)
		return status;
	entry.seq = entry.wal.seq;
	status = qc_array_grow(&stash->entries, &stash->cap, stash->count + 1, sizeof(QcStashEntry),
						   err);
	if (status == QC_OK)
		stash->entries[stash->count++] = entry;
	return status;
}

/* The effect with which the entry in a carried record begins an epoch. */
static QcStatus
find_epoch(const QcWalEntry *wal, QcEpoch *epoch, QcError *err)
{
	QcReader	parts = wal->parts;
	uint64_t	log;
	const uint8_t *bytes = NULL;
	uint32_t	size = 0;
	QcRecord	record;
	QcEntry		entry;
	QcEffect	effect;
	QcStatus	status;

	while (qc_wal_part_get(&parts, &log, &bytes, &size, NULL) == QC_OK)
		continue;
	if (wal->nparts == 0)
		return qc_error_set(err, QC_DAMAGED, "epoch is not carried");
	status = qc_record_decode(bytes, size, &record, err);
	if (status == QC_OK && record.kind != QC_KIND_ENTRY)
		status = qc_error_set(err, QC_DAMAGED, "epoch is not begun by an entry");
	if (status == QC_OK)
		status = qc_entry_decode(record.payload, record.payload_len, &entry, err);
	if (status != QC_OK)
		return status;
	while (qc_effect_get(&entry.effects, &effect, NULL) == QC_OK)
	{
		*epoch = effect.u.epoch;
		if (effect.kind == QC_EFFECT_EPOCH && epoch->first_seq == wal->seq && epoch->epoch == wal->epoch)
			return QC_OK;
	}
	return qc_error_set(err, QC_DAMAGED, "entry begins another epoch than its own");
}

/* An entry that begins an epoch. */
static QcStatus
add_epoch(QcRecovery *rc, const QcStashRecord *record, QcError *err)
{
	QcWalEntry	wal;
	QcEpoch		epoch;
	QcStatus	status = qc_wal_entry_decode(record->body, record->body_len, &wal, err);

	if (status != QC_OK || wal.directory != rc->r->st->directory_id)
		return status;
	status = find_epoch(&wal, &epoch, err);
	if (status == QC_OK)
		status = qc_lineage_add(rc, &epoch, record->end_lsn, err);
	if (status != QC_OK || QC_MUTATED(QC_MUTANT_EPOCH_NOT_CARRIED))
		return status;
	return add_entry(rc, record, err);
}

/* Seqs up to the barrier's have been used. */
static QcStatus
add_barrier(QcRecovery *rc, const QcStashRecord *record, QcError *err)
{
	QcStash    *stash = &rc->stash;
	QcWalMark	mark;
	QcStatus	status = qc_wal_mark_decode(record->body, record->body_len, &mark, err);

	if (status != QC_OK || mark.directory != rc->r->st->directory_id || mark.seq <= rc->r->mark)
		return status;

	/* the newest of each epoch is enough, and nearly always follows the one before it */
	if (stash->nbarriers > 0 && stash->barriers[stash->nbarriers - 1].epoch == mark.epoch)
	{
		if (stash->barriers[stash->nbarriers - 1].seq < mark.seq)
			stash->barriers[stash->nbarriers - 1] = mark;
		return QC_OK;
	}
	status = qc_array_grow(&stash->barriers, &stash->cap_barriers, stash->nbarriers + 1, sizeof(QcWalMark),
						   err);
	if (status == QC_OK)
		stash->barriers[stash->nbarriers++] = mark;
	return status;
}

/* One record of the stash. */
static QcStatus
take_record(QcRecovery *rc, const QcStashRecord *record, size_t at, QcError *err)
{
	const QcRecoverHooks *hooks = &rc->r->hooks;
	QcError		why;
	QcStatus	status = QC_OK;

	qc_error_clear(&why);
	if (!hooks->in_history(hooks->context, record->timeline, record->end_lsn))
		return QC_OK;
	if (record->kind == QC_WAL_ENTRY)
		status = add_entry(rc, record, &why);
	else if (record->kind == QC_WAL_EPOCH)
		status = add_epoch(rc, record, &why);
	else
		status = add_barrier(rc, record, &why);
	return status == QC_OK ? QC_OK : damaged(status, at, &why, err);
}

/* Every record of the stash, up to a torn tail. */
static QcStatus
read_records(QcRecovery *rc, QcError *err)
{
	QcRecover  *r = rc->r;
	uint64_t	salt;
	size_t		at = qc_stash_begin(r->stash, r->stash_len, &salt);
	QcStatus	status = QC_OK;

	while (status == QC_OK)
	{
		QcStashRecord record;
		QcError		why;
		size_t		size;

		qc_error_clear(&why);
		status = qc_stash_get_salted(r->stash + at, r->stash_len - at, salt, &record, &size, &why);
		if (status == QC_END)
			return QC_OK;
		if (status == QC_VERSION)
			return damaged(status, at, &why, err);
		if (status != QC_OK)
		{
			size_t		next = qc_stash_damage_end(r->stash, r->stash_len, at, salt);

			if (next == 0)
				return QC_OK;
			if (!r->allow_gap)
				return damaged(QC_DAMAGED, at, &why, err);

			/* It may have been the only copy of something: given up, and the file is kept. */
			r->stash_damaged = true;
			at = next;
			status = QC_OK;
			continue;
		}
		status = take_record(rc, &record, at, err);
		at += size;
	}
	return status;
}

/* By seq, the highest LSN first. */
static int
compare_entries(const void *a, const void *b)
{
	const QcStashEntry *left = a;
	const QcStashEntry *right = b;

	if (left->seq != right->seq)
		return left->seq < right->seq ? -1 : 1;
	if (left->end_lsn != right->end_lsn)
		return left->end_lsn > right->end_lsn ? -1 : 1;
	return 0;
}

/*
 * Drop what is void and all but one record per seq, and ask for the verdicts on what the log lacks.  Of the others most are decided
 * in the log, and the commit log need not reach back to them any more: qc_recover_decide() asks for what it has to know.
 */
static QcStatus
settle_entries(QcRecovery *rc, QcError *err)
{
	const QcRecoverHooks *hooks = &rc->r->hooks;
	QcStash    *stash = &rc->stash;
	uint32_t	kept = 0;

	if (stash->count > 1)
		qsort(stash->entries, stash->count, sizeof(QcStashEntry), compare_entries);
	for (uint32_t i = 0; i < stash->count; i++)
	{
		QcStashEntry *entry = &stash->entries[i];

		if ((entry->seq >= rc->r->end ? !qc_epochs_live(&rc->epochs, entry->wal.epoch, entry->seq) :
			 qc_epochs_ended(&rc->epochs, entry->wal.epoch, entry->seq)) ||
			(kept > 0 && stash->entries[kept - 1].seq == entry->seq))
			continue;
		entry->committed = true;
		if (entry->wal.xid != 0 && entry->seq >= rc->r->end && !(entry->wal.flags & QC_ENTRY_CARRIED))
		{
			QcStatus	status = hooks->xid_committed(hooks->context, entry->wal.xid,
													  &entry->committed, err);

			if (status != QC_OK)
				return status;
		}
		rc->live_stash |= entry->seq >= rc->r->end;
		stash->entries[kept++] = *entry;
	}
	stash->count = kept;
	return QC_OK;
}

QcStatus
qc_recover_read_stash(QcRecovery *rc, QcError *err)
{
	const QcRecover *r = rc->r;
	uint64_t	salt;
	QcStatus	status;

	/* A stash that did not get as far as its magic holds nothing. */
	if (r->stash == NULL || r->stash_len < QC_STASH_MAGIC_SIZE)
		return qc_lineage_check_mark(rc, err);
	if (qc_stash_begin(r->stash, r->stash_len, &salt) == 0)
	{
		if (r->stash_len < QC_STASH_BEGIN_SIZE)
			return qc_lineage_check_mark(rc, err);
		if (!r->allow_gap)
			return qc_error_at(err, QC_DAMAGED, QC_STASH_PATH, 0, "file does not begin as a stash");
		rc->r->stash_damaged = true;
	}
	status = read_records(rc, err);
	return status == QC_OK ? qc_lineage_check_mark(rc, err) : status;
}

QcStatus
qc_recover_judge_stash(QcRecovery *rc, QcError *err)
{
	QcStatus	status = qc_lineage_learn(rc, err);

	for (uint32_t i = 0; i < rc->stash.nbarriers; i++)
	{
		const QcWalMark *mark = &rc->stash.barriers[i];

		if (mark->seq > rc->stash.told && qc_epochs_live(&rc->epochs, mark->epoch, mark->seq))
			rc->stash.told = mark->seq;
	}
	return status == QC_OK ? settle_entries(rc, err) : status;
}

const QcStashEntry *
qc_recover_stashed(const QcRecovery *rc, uint64_t seq)
{
	uint32_t	at = QC_LOWER_BOUND(rc->stash.entries, rc->stash.count, QcStashEntry, seq, seq);

	return at < rc->stash.count && rc->stash.entries[at].seq == seq ?
		&rc->stash.entries[at] : NULL;
}
