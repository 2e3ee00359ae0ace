/*
 * totals.c
 *		A table of tallies, and what goes into it (totals.h).
 */
#include "pg/past/totals.h"

#include "datatype/timestamp.h"

#define COUNTS_FIRST	8
#define NO_COUNT		PG_UINT32_MAX
#define SNAPSHOT_TRIES	5

/* What a tally is found by. */
typedef struct SumKey
{
	int64		hour;
	uint64		queue;
	uint64		group;			/* the hash of its name, or 0 without a group */
} SumKey;

/* A tally in the table. */
typedef struct QlogSum
{
	SumKey		key;
	QcTally		tally;
	uint32		room;			/* for counts */
} QlogSum;

/* Return the tally that an hour of a group belongs to, or NULL if it does not count. */
static QlogSum *
totals_find(QlogTotals *totals, int64 hour, uint64 queue, QcStr group)
{
	SumKey		key = {.queue = queue};
	QlogSum    *sum;
	bool		is_known;

	if (hour < totals->first_hour || hour >= totals->end_hour || (totals->queue != 0 && queue != totals->queue))
		return NULL;
	key.hour = hour - (hour - totals->first_hour) % totals->step;
	key.group = group.len > 0 ? qc_past_key(group.bytes, group.len) : group.bytes != NULL;
	if (totals->last != NULL && memcmp(&totals->last->key, &key, sizeof(key)) == 0)
		return totals->last;
	if (totals->sums == NULL)
	{
		HASHCTL		control = {.keysize = sizeof(SumKey), .entrysize = sizeof(QlogSum), .hcxt = CurrentMemoryContext};

		totals->sums = hash_create("qlog totals", 64, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	}
	sum = hash_search(totals->sums, &key, HASH_ENTER, &is_known);
	if (is_known)
		return sum;
	if (group.bytes != NULL)
		group.bytes = memcpy(palloc(group.len), group.bytes, group.len);
	sum->room = COUNTS_FIRST;
	sum->tally = (QcTally) {.hour = (uint32) key.hour, .queue = queue, .group = group, .counts = palloc(COUNTS_FIRST * sizeof(QcTallyCount))};
	return sum;
}

/* Return the place of a slot's count, which is added if need be. */
static uint32
totals_place_of(QlogSum *sum, uint16 slot)
{
	QcTally    *tally = &sum->tally;
	uint32		place = 0;

	while (place < tally->ncounts && tally->counts[place].slot != slot)
		place++;
	if (place < tally->ncounts)
		return place;
	if (place == sum->room)
		tally->counts = repalloc(tally->counts, (sum->room *= 2) * sizeof(QcTallyCount));
	tally->counts[tally->ncounts++] = (QcTallyCount) {.slot = slot};
	return place;
}

/* Count n further rows of the last event. */
static void
totals_add_to_event(QlogTotals *totals, uint32 n)
{
	if (totals->last == NULL)
		return;
	totals->last->tally.counts[totals->last_counts[0]].count += n;
	if (totals->last_counts[1] != NO_COUNT)
		totals->last->tally.counts[totals->last_counts[1]].count += n;
}

/* For a QcPastSkimmer: count an event. An expired lease has had no answer, so its time does not count. */
static void
totals_add_event(void *context, const QcPastRow *event, uint32 nrows)
{
	QlogTotals *totals = context;
	bool		is_answer = event->popped_at != 0 && event->kind != QC_PAST_LEASE_EXPIRED;

	totals->last = (event->flags & QC_PAST_LISTED) ? totals_find(totals, event->at / USECS_PER_HOUR, event->queue, event->group) : NULL;
	if (totals->last == NULL)
		return;
	totals->last_counts[0] = totals_place_of(totals->last, (uint16) qc_past_outcome(event->kind));
	totals->last_counts[1] = is_answer ? totals_place_of(totals->last, qc_tally_bucket(event->at - event->popped_at)) : NO_COUNT;
	totals_add_to_event(totals, nrows);
}

/* QcPastVisitor: count a row. */
static void
totals_add_row(void *context, const QcPastRow *row)
{
	if (row->continues)
		totals_add_to_event(context, 1);
	else
		totals_add_event(context, row, 1);
}

static void
totals_add_tally(QlogTotals *totals, const QcTally *tally)
{
	QlogSum    *sum = totals->last = totals_find(totals, tally->hour, tally->queue, tally->group);

	for (const QcTallyCount *count = tally->counts; sum != NULL && count < tally->counts + tally->ncounts; count++)
	{
		uint32		place = totals_place_of(sum, count->slot);

		sum->tally.counts[place].count += count->count;
	}
}

static bool
totals_overlap(const QlogTotals *totals, int64 oldest, int64 newest)
{
	return newest / USECS_PER_HOUR >= totals->first_hour && oldest / USECS_PER_HOUR < totals->end_hour;
}

static bool
totals_concern(const QlogTotals *totals, const QcPastFile *file)
{
	return !file->is_closed ||
		(totals_overlap(totals, file->oldest, file->newest) && (totals->queue == 0 || (file->queues & qc_past_queue_bit(totals->queue))));
}

bool
qlog_totals_add_file(QlogTotals *totals, const QcPastFile *file, QcPastInventory *inventory)
{
	QlogFiled	filed;

	if (!totals_concern(totals, file))
		return true;
	filed = qlog_filed_read(file, 0);
	for (uint32 i = 0; i < filed.nblocks; i++)
	{
		QcTallyCount room[QC_TALLY_SLOTS];
		QcTally		tally;
		QcPastBlock block;
		QcReader	r;

		if (!totals_overlap(totals, filed.blocks[i].oldest, filed.blocks[i].newest) || !qlog_filed_unpack(&filed, i, &block))
			continue;
		for (qc_reader_init(&r, block.body, block.body_len); qc_reader_left(&r) > 0 && qc_tally_get(&r, &tally, room);)
			totals_add_tally(totals, &tally);
	}
	qlog_filed_end(&filed, inventory);
	return !filed.is_damaged;
}

void
qlog_totals_add_uncounted(QlogTotals *totals, QcPastInventory *inventory)
{
	for (const QcPastFile *file = inventory->files; file < inventory->files + inventory->nfiles; file++)
	{
		QlogFiled	filed;

		if (file->series > QC_SERIES_BUSY || file->counted == file->bytes || !totals_concern(totals, file))
			continue;
		filed = qlog_filed_read(file, file->counted);
		for (uint32 i = 0; i < filed.nblocks; i++)
			qlog_filed_skim(&filed, i, &(QcPastSkimmer) {.event = totals_add_event, .context = totals});
		qlog_filed_end(&filed, inventory);
	}
}

static bool
totals_want_record(void *context, const QlogRecord *record)
{
	const QlogTotals *totals = context;

	return record->is_listed && (totals->queue == 0 || record->queue == totals->queue);
}

/* The sweeper replaces the newest file of totals now and then. If that happens meanwhile, this begins again. */
QlogPastSnapshot
qlog_totals_add_all(QlogTotals *totals)
{
	for (int tries = 1;; tries++)
	{
		QlogPastSnapshot snapshot = qlog_past_snapshot();
		QcPastInventory *inventory = snapshot.inventory;
		bool		is_outdated = false;

		totals->sums = NULL;
		totals->last = NULL;
		for (uint32 i = inventory->nfiles; i-- > 0 && !is_outdated;)
		{
			const QcPastFile *file = &inventory->files[i];

			is_outdated = file->series == QC_SERIES_TOTALS && !qlog_totals_add_file(totals, file, inventory) &&
				tries < SNAPSHOT_TRIES && qlog_past_file_has_gone(file);
		}
		if (is_outdated)
			continue;
		qlog_totals_add_uncounted(totals, inventory);
		qlog_past_snapshot_read(&snapshot, (QlogBufferedReader) {.wants = totals_want_record, .visit = totals_add_row, .context = totals});
		return snapshot;
	}
}

static int
totals_compare(const void *a, const void *b)
{
	const QcTally *x = *(const QcTally *const *) a;
	const QcTally *y = *(const QcTally *const *) b;
	uint16		common = Min(x->group.len, y->group.len);
	int			order = common == 0 ? 0 : memcmp(x->group.bytes, y->group.bytes, common);

	if (x->hour != y->hour)
		return x->hour < y->hour ? -1 : 1;
	if (x->queue != y->queue)
		return x->queue < y->queue ? -1 : 1;
	if (order == 0 && x->group.len == y->group.len)
		return (x->group.bytes == NULL) - (y->group.bytes == NULL);
	return order != 0 ? order : x->group.len - y->group.len;
}

const QcTally **
qlog_totals_sorted(const QlogTotals *totals, Size *n)
{
	const QcTally **sorted;
	HASH_SEQ_STATUS scan;

	*n = 0;
	if (totals->sums == NULL)
		return NULL;
	sorted = palloc_extended((Size) hash_get_num_entries(totals->sums) * sizeof(QcTally *), MCXT_ALLOC_HUGE);
	hash_seq_init(&scan, totals->sums);
	for (const QlogSum *sum; (sum = hash_seq_search(&scan)) != NULL;)
		sorted[(*n)++] = &sum->tally;
	qsort(sorted, *n, sizeof(QcTally *), totals_compare);
	return sorted;
}
