/*
 * stash_window.c
 *		Finding the entries of the stash by their seq, without holding them all in memory.
 *
 * The stash of a restored backup has all queue work of that backup. So stash.c notes only the span of
 * seqs in each segment. The highest seqs of the spans divide all seqs into windows, and one window at
 * a time is read, sorted and filtered. The WAL is nearly in seq order, so that is about one segment.
 *
 * Records whose epoch had ended by their seq are dropped. Repeated redo leaves duplicates, so only
 * the record with the highest LSN is kept for each seq.
 */
#include "core/recover/recover_int.h"

#include <stdlib.h>
#include <string.h>

#include "core/base/mutant.h"
#include "core/base/search.h"

void
qc_stashed_forget(QcStash *stash)
{
	while (stash->count > 0)
		free(stash->entries[--stash->count].body);
	stash->after = stash->through = 0;
}

/*
 * Does the epoch of a record count? From the end on, an entry of an unknown epoch is void too,
 * except in a rescue, where the entry that begins the epoch may be yet to come, or lost.
 */
static bool
window_epoch_counts(const QcRecovery *rc, const QcWalEntry *wal)
{
	return wal->seq >= rc->r->end && rc->rescue.from == 0 ? qc_epochs_live(&rc->epochs, wal->epoch, wal->seq) :
		!qc_epochs_ended(&rc->epochs, wal->epoch, wal->seq);
}

/* Is the record an entry of the window that counts? stash.c has already reported any that cannot be decoded. */
static bool
window_wants(QcRecovery *rc, const QcStashRecord *record, QcWalEntry *wal)
{
	const QcRecoverHooks *hooks = &rc->r->hooks;
	QcEpoch		epoch;

	if (record->kind == QC_WAL_BARRIER || !hooks->in_history(hooks->context, record->timeline, record->end_lsn) ||
		qc_recover_decode(rc, record, wal, NULL) != QC_OK || wal->seq <= rc->stash.after || wal->seq > rc->stash.through)
		return false;
	if (record->kind == QC_WAL_EPOCH && (qc_recover_epoch_of(wal, &epoch, NULL) != QC_OK || QC_MUTATED(QC_MUTANT_EPOCH_NOT_CARRIED)))
		return false;
	return window_epoch_counts(rc, wal);
}

/* List a copy of the record that was just read, if the window wants it. */
static QcStatus
window_add(QcRecovery *rc, const QcStashRecord *record, QcError *err)
{
	QcStash    *stash = &rc->stash;
	QcStashEntry *entry;
	QcWalEntry	wal;
	QcStatus	status;

	if (!window_wants(rc, record, &wal))
		return QC_OK;
	status = qc_array_grow(&stash->entries, &stash->cap, stash->count + 1, sizeof(QcStashEntry), err);
	if (status != QC_OK)
		return status;
	entry = &stash->entries[stash->count++];
	*entry = (QcStashEntry)
	{
		.seq = wal.seq, .end_lsn = record->end_lsn, .segment = rc->reader.segment, .position = rc->reader.last,
		.body = malloc(record->body_len)
	};
	if (entry->body == NULL)
		return qc_error_no_memory(err);
	memcpy(entry->body, record->body, record->body_len);
	return qc_wal_entry_decode(entry->body, record->body_len, &entry->wal, err);
}

/* Read a segment again, up to the last record of its span. */
static QcStatus
window_read_span(QcRecovery *rc, const QcStashSpan *span, QcError *err)
{
	QcStashReader *reader = &rc->reader;
	QcStatus	status = QC_OK;

	*reader = (QcStashReader) {.io = rc->r->stash, .segment = span->segment, .bytes = reader->bytes, .cap = reader->cap};
	qc_stash_path(reader->path, span->segment);
	while (status == QC_OK && reader->at <= span->position)
	{
		QcStashRecord record;

		status = qc_stash_next(reader, UINT64_MAX, &record, err);
		if (status == QC_END || reader->segment != span->segment)
		{
			char		path[QC_PATH_MAX];

			qc_stash_path(path, span->segment);
			return qc_error_at(err, QC_IO, path, span->position, "file has changed since the start first read it");
		}
		if (status == QC_OK)
			status = window_add(rc, &record, err);
		else if (qc_recover_gives_up(rc, status))
			status = QC_OK;
	}
	return status;
}

/* By seq, the highest LSN first. */
static int
window_compare(const void *a, const void *b)
{
	const QcStashEntry *left = a;
	const QcStashEntry *right = b;

	if (left->seq != right->seq)
		return left->seq < right->seq ? -1 : 1;
	if (left->end_lsn != right->end_lsn)
		return left->end_lsn > right->end_lsn ? -1 : 1;
	return 0;
}

/* Sort the entries, and drop the repeated ones. */
static void
window_sort(QcStash *stash)
{
	uint32_t	kept = 0;

	if (stash->count > 1)
		qsort(stash->entries, stash->count, sizeof(QcStashEntry), window_compare);
	for (uint32_t i = 0; i < stash->count; i++)
	{
		if (kept > 0 && stash->entries[kept - 1].seq == stash->entries[i].seq)
			free(stash->entries[i].body);
		else
			stash->entries[kept++] = stash->entries[i];
	}
	stash->count = kept;
}

/* Replace the window with the one that contains seq. The last window is empty and has no end. */
static QcStatus
window_load(QcRecovery *rc, uint64_t seq, QcError *err)
{
	QcStash    *stash = &rc->stash;
	QcStatus	status = QC_OK;

	qc_stashed_forget(stash);
	stash->through = QC_NO_SEQ;
	for (uint32_t i = 0; i < stash->nspans; i++)
	{
		uint64_t	high = stash->spans[i].high;

		if (high < seq && high > stash->after)
			stash->after = high;
		if (high >= seq && high < stash->through)
			stash->through = high;
	}
	for (uint32_t i = 0; i < stash->nspans && status == QC_OK; i++)
		if (stash->spans[i].high > stash->after && stash->spans[i].low <= stash->through)
			status = window_read_span(rc, &stash->spans[i], err);
	if (status == QC_OK)
		window_sort(stash);
	else
		qc_stashed_forget(stash);
	return status;
}

QcStatus
qc_stashed_from(QcRecovery *rc, uint64_t seq, const QcStashEntry **entry, QcError *err)
{
	const QcStash *stash = &rc->stash;

	qc_assert(seq > 0);
	for (*entry = NULL;; seq = stash->through + 1)
	{
		QcStatus	status = seq > stash->after && seq <= stash->through ? QC_OK : window_load(rc, seq, err);
		uint32_t	at;

		if (status != QC_OK)
			return status;
		at = QC_LOWER_BOUND(stash->entries, stash->count, QcStashEntry, seq, seq);
		if (at < stash->count)
			*entry = &stash->entries[at];
		if (*entry != NULL || stash->through == QC_NO_SEQ)
			return QC_OK;
	}
}

/*
 * The commit log is asked only about referenced entries that the logs lack. Most others have a logged
 * decision, and the commit log may no longer reach back to them. qc_recover_decide asks about the rest.
 */
QcStatus
qc_stashed_survey(QcRecovery *rc, QcError *err)
{
	const QcRecoverHooks *hooks = &rc->r->hooks;
	const QcStashEntry *entry;
	QcStatus	status = qc_stashed_from(rc, rc->r->end, &entry, err);

	qc_assert(rc->r->st->seq + 1 == rc->r->end);
	while (status == QC_OK && entry != NULL)
	{
		bool		missing = (entry->wal.flags & QC_ENTRY_CARRIED) == 0;

		rc->live_stash = true;
		if (!missing)
			rc->stash.last_carried = entry->seq;
		else if (entry->seq <= rc->rescue.last)
			missing = false;	/* the rescue has it, or has counted its loss */
		else if (entry->wal.xid != 0)
			status = hooks->xid_committed(hooks->context, entry->wal.xid, &missing, err);
		if (missing && rc->stash.first_missing == 0)
			rc->stash.first_missing = entry->seq;
		if (status == QC_OK)
			status = qc_recover_tick(rc, rc->phase, 0, 0, err);
		if (status != QC_OK || entry->seq == QC_NO_SEQ)
			break;
		status = qc_stashed_from(rc, entry->seq + 1, &entry, err);
	}
	return status;
}
