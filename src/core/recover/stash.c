/*
 * stash.c
 *		The steps "stash" and "judge": selecting the WAL records that count (doc/protocol.md, R1).
 *
 * The stash is read first, because it determines this server's lineage (lineage.c). Records of
 * another directory or from outside the server's history are skipped. After replay, when all
 * epochs are known, records whose epoch had ended by their seq are dropped too. Repeated redo
 * leaves duplicates, so only the record with the highest LSN is kept for each seq.
 *
 * A crash during redo leaves a torn tail, which simply ends the stash. Bad bytes elsewhere are
 * damage, because a record may be the only copy of a committed entry.
 */
#include "core/recover/recover_int.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/mutant.h"
#include "core/base/search.h"

static QcStatus
stash_error_at(QcStatus code, uint64_t position, const QcError *why, QcError *err)
{
	qc_assert(code != QC_OK);
	return qc_error_at(err, code, QC_STASH_PATH, position, "%s", why->text);
}

/* Decode and list an entry's WAL record, unless it belongs to another directory. */
static QcStatus
stash_add_entry(QcRecovery *rc, const QcStashRecord *record, QcError *err)
{
	QcStash    *stash = &rc->stash;
	QcStashEntry entry = {.end_lsn = record->end_lsn};
	QcStatus	status = qc_wal_entry_decode(record->body, record->body_len, &entry.wal, err);

	qc_assert(record->kind == QC_WAL_ENTRY || record->kind == QC_WAL_EPOCH);
	if (status != QC_OK || entry.wal.directory != rc->r->st->directory_id)
		return status;
	entry.seq = entry.wal.seq;
	status = qc_array_grow(&stash->entries, &stash->cap, stash->count + 1, sizeof(QcStashEntry),
						   err);
	if (status == QC_OK)
		stash->entries[stash->count++] = entry;
	return status;
}

/*
 * Find the epoch effect in the entry record, which is the last part of a carried WAL record.
 * Returns QC_DAMAGED unless it agrees with the WAL record's epoch and seq.
 */
static QcStatus
stash_find_epoch(const QcWalEntry *wal, QcEpoch *epoch, QcError *err)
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

/* Add an epoch of this directory to the lineage, and list its entry like any other. */
static QcStatus
stash_add_epoch(QcRecovery *rc, const QcStashRecord *record, QcError *err)
{
	QcWalEntry	wal;
	QcEpoch		epoch;
	QcStatus	status = qc_wal_entry_decode(record->body, record->body_len, &wal, err);

	qc_assert(record->kind == QC_WAL_EPOCH);
	if (status != QC_OK || wal.directory != rc->r->st->directory_id)
		return status;
	status = stash_find_epoch(&wal, &epoch, err);
	if (status == QC_OK)
		status = qc_lineage_add(rc, &epoch, record->end_lsn, err);
	if (status != QC_OK || QC_MUTATED(QC_MUTANT_EPOCH_NOT_CARRIED))
		return status;
	return stash_add_entry(rc, record, err);
}

/* Note a barrier of this directory above the mark. It proves that the seqs up to it were used. */
static QcStatus
stash_add_barrier(QcRecovery *rc, const QcStashRecord *record, QcError *err)
{
	QcStash    *stash = &rc->stash;
	QcWalMark	mark;
	QcStatus	status = qc_wal_mark_decode(record->body, record->body_len, &mark, err);

	qc_assert(stash->nbarriers <= stash->cap_barriers);
	if (status != QC_OK || mark.directory != rc->r->st->directory_id || mark.seq <= rc->r->mark)
		return status;

	/* The highest barrier of each epoch is enough, and an epoch's barriers are mostly adjacent. */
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

/* Handle the record at offset `at` according to its kind, if it lies in this server's history. */
static QcStatus
stash_take_record(QcRecovery *rc, const QcStashRecord *record, size_t at, QcError *err)
{
	const QcRecoverHooks *hooks = &rc->r->hooks;
	QcError		why;
	QcStatus	status = QC_OK;

	qc_assert(at < rc->r->stash_len);
	qc_error_clear(&why);
	if (!hooks->in_history(hooks->context, record->timeline, record->end_lsn))
		return QC_OK;
	if (record->kind == QC_WAL_ENTRY)
		status = stash_add_entry(rc, record, &why);
	else if (record->kind == QC_WAL_EPOCH)
		status = stash_add_epoch(rc, record, &why);
	else
		status = stash_add_barrier(rc, record, &why);
	return status == QC_OK ? QC_OK : stash_error_at(status, at, &why, err);
}

/* Read all records up to the end or a torn tail. Damage is an error unless allow_gap is set. */
static QcStatus
stash_read_records(QcRecovery *rc, QcError *err)
{
	QcRecover  *r = rc->r;
	uint64_t	salt;
	size_t		at = qc_stash_begin(r->stash, r->stash_len, &salt);
	QcStatus	status = QC_OK;

	qc_assert(r->stash_len >= QC_STASH_MAGIC_SIZE && rc->stash.count == 0);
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
			return stash_error_at(status, at, &why, err);
		if (status != QC_OK)
		{
			size_t		next = qc_stash_damage_end(r->stash, r->stash_len, at, salt);

			if (next == 0)
				return QC_OK;
			if (!r->allow_gap)
				return stash_error_at(QC_DAMAGED, at, &why, err);

			/*
			 * This may have been an entry's only copy. Skip it, and have the caller keep the file.
			 */
			r->stash_damaged = true;
			at = next;
			status = QC_OK;
			continue;
		}
		status = stash_take_record(rc, &record, at, err);
		at += size;
	}
	return status;
}

/* By seq, the highest LSN first. */
static int
stash_compare_entries(const void *a, const void *b)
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
 * Sort the entries, and drop repeated and void ones. From the end on, an entry of an unknown epoch
 * is void too.
 *
 * The commit log is asked only about referenced entries that the logs lack. Most others have a
 * logged decision, and the commit log may no longer reach back to them. qc_recover_decide asks
 * about the rest.
 */
static QcStatus
stash_filter_entries(QcRecovery *rc, QcError *err)
{
	const QcRecoverHooks *hooks = &rc->r->hooks;
	QcStash    *stash = &rc->stash;
	uint32_t	kept = 0;

	qc_assert(rc->r->st->seq + 1 == rc->r->end);
	if (stash->count > 1)
		qsort(stash->entries, stash->count, sizeof(QcStashEntry), stash_compare_entries);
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
	status = stash_read_records(rc, err);
	return status == QC_OK ? qc_lineage_check_mark(rc, err) : status;
}

QcStatus
qc_recover_judge_stash(QcRecovery *rc, QcError *err)
{
	QcStatus	status = qc_lineage_learn(rc, err);

	qc_assert(rc->stash.told == 0);
	for (uint32_t i = 0; i < rc->stash.nbarriers; i++)
	{
		const QcWalMark *mark = &rc->stash.barriers[i];

		if (mark->seq > rc->stash.told && qc_epochs_live(&rc->epochs, mark->epoch, mark->seq))
			rc->stash.told = mark->seq;
	}
	return status == QC_OK ? stash_filter_entries(rc, err) : status;
}

const QcStashEntry *
qc_recover_stashed(const QcRecovery *rc, uint64_t seq)
{
	uint32_t	at = QC_LOWER_BOUND(rc->stash.entries, rc->stash.count, QcStashEntry, seq, seq);

	return at < rc->stash.count && rc->stash.entries[at].seq == seq ?
		&rc->stash.entries[at] : NULL;
}
