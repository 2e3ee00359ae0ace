/*
 * salvage_report.c
 *		Listing the messages that a salvage (salvage.c) gives up, or would give up.
 *
 * Pass 1 notes the messages of all entries from the first faulty one on. Those that the WAL carries
 * come back in the step "restore", so they are no loss and are left out.
 */
#include "core/recover/recover_int.h"

#include <stdlib.h>

/* Add the positions of a record to a set of messages, enlarging the set if it is full. */
static QcStatus
salvage_add_messages(QcIntervals *set, uint64_t partition, uint64_t first, uint32_t count, QcError *err)
{
	size_t		cap = set->cap * 2 + 1024;
	QcInterval *more;

	qc_assert(set->n <= set->cap);
	if (count == 0 || qc_intervals_add(set, partition, first, first + count))
		return QC_OK;
	more = realloc(set->ranges, cap * sizeof(QcInterval));
	if (more == NULL)
		return qc_error_no_memory(err);
	set->ranges = more;
	set->cap = cap;
	(void) qc_intervals_add(set, partition, first, first + count);
	return QC_OK;
}

QcStatus
qc_salvage_note(QcRecovery *rc, QcError *err)
{
	const QcBundle *bundle = &rc->bundle;
	QcStatus	status = QC_OK;

	rc->given_last = bundle->seq;
	qc_salvage_note_confirms(rc);
	for (uint32_t i = 0; i < bundle->nrecords && status == QC_OK; i++)
	{
		const QcBundleRecord *record = &bundle->records[i];

		status = salvage_add_messages(&rc->given, record->partition, record->first, record->count, err);
	}
	return status;
}

/* Add the messages that an entry of the stash carries. One that is only referenced has none. */
static QcStatus
salvage_add_carried(QcRecovery *rc, const QcStashEntry *entry, QcIntervals *restored, QcError *err)
{
	QcStatus	status = QC_OK;

	if (qc_parcel_open(&rc->parcel, &entry->wal, NULL) != QC_OK)
		return QC_OK;
	for (uint32_t i = 0; i < rc->parcel.count && status == QC_OK; i++)
	{
		const QcRecord *record = &rc->parcel.pieces[i].record;

		status = salvage_add_messages(restored, record->partition, record->first, record->count, err);
	}
	return status;
}

/*
 * Collect the messages that the step "restore" will bring back if the logs end at seq. This reads
 * the stash ahead of the step "judge", so its window is dropped again. Pass 2 resets the epochs.
 */
static QcStatus
salvage_find_restored(QcRecovery *rc, uint64_t seq, QcIntervals *restored, QcError *err)
{
	const QcStashEntry *entry = NULL;
	QcStatus	status = qc_lineage_learn(rc, err);

	qc_assert(!rc->replaying);
	if (status == QC_OK)
		status = qc_stashed_from(rc, seq, &entry, err);
	while (status == QC_OK && entry != NULL && entry->seq <= rc->given_last)
	{
		status = salvage_add_carried(rc, entry, restored, err);
		if (status != QC_OK || entry->seq == rc->given_last)
			break;
		status = qc_stashed_from(rc, entry->seq + 1, &entry, err);
	}
	qc_stashed_forget(&rc->stash);
	return status;
}

/* Report the parts of a range that are not restored. */
static void
salvage_tell_range(const QcRecoverHooks *hooks, const QcInterval *range, const QcIntervals *restored)
{
	uint64_t	first = range->first;
	uint64_t	to;

	while (first < range->end && (first = qc_intervals_gap(restored, range->partition, first, range->end, &to)) < range->end)
	{
		hooks->given_up(hooks->context, range->partition, first, to);
		first = to;
	}
}

QcStatus
qc_salvage_tell(QcRecovery *rc, uint64_t seq, QcError *err)
{
	QcRecover  *r = rc->r;
	uint64_t	last = rc->given_last > r->required ? rc->given_last : r->required;
	QcIntervals restored = {0};
	QcStatus	status = QC_OK;

	qc_assert(seq > r->mark);
	r->given_seq = seq;
	r->given_entries = last >= seq ? last - seq + 1 : 1;

	/* If replay has refused the entry, its copy in the stash may not apply either. */
	if (!rc->replaying)
		status = salvage_find_restored(rc, seq, &restored, err);
	qc_intervals_sort(&rc->given);
	qc_intervals_sort(&restored);
	for (size_t i = 0; i < rc->given.n && status == QC_OK && r->hooks.given_up != NULL; i++)
		salvage_tell_range(&r->hooks, &rc->given.ranges[i], &restored);
	free(restored.ranges);
	return status;
}
