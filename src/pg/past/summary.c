/*
 * summary.c
 *		Closing a file, and counting rows into the totals (summary.h).
 *
 * A new file of totals takes over the tallies of the newest one, if that is small or has only the present hour. So
 * the totals grow with the hours and the groups, but not with the jobs.
 */
#include "pg/past/summary.h"

#include "datatype/timestamp.h"
#include "lib/stringinfo.h"

#include "pg/past/totals.h"

#define KEYS_FIRST		1024
#define RECENT_KEYS		4096
#define SMALL_TOTALS	(16 * 1024)
#define UNCOUNTED_MIN	((uint64) 64 * 1024)
#define URGENT_SHARE	8		/* of the size limit */
#define REWRITE_SHARE	8		/* the rows must be so many times larger than the totals that are
								 * written again for them */

/* What the rows of a file have in them. */
typedef struct PastSurvey
{
	uint32		kinds;
	uint64		queues;
	uint64	   *keys;
	Size		nkeys;
	Size		room;
	uint64		recent[RECENT_KEYS];
} PastSurvey;

/* ---- closing ---- */

/* Add n keys, which the caller fills in. */
static inline uint64 *
summary_add_keys(PastSurvey *survey, Size n)
{
	if (survey->nkeys + n > survey->room)
		survey->keys = repalloc_huge(survey->keys, (survey->room = 2 * (survey->nkeys + n)) * sizeof(uint64));
	survey->nkeys += n;
	return survey->keys + survey->nkeys - n;
}

/* Each key makes the filter larger, so one that many rows have is mostly noted once. */
static inline void
summary_note_common_key(PastSurvey *survey, uint64 key)
{
	if (survey->recent[key % RECENT_KEYS] != key)
		*summary_add_keys(survey, 1) = survey->recent[key % RECENT_KEYS] = key;
}

/* For a QcPastSkimmer: note the kind and the keys of an event. */
static void
summary_note_event(void *context, const QcPastRow *event, uint32 nrows)
{
	PastSurvey *survey = context;

	(void) nrows;
	survey->kinds |= QC_PAST_BIT(event->kind) | ((event->flags & QC_PAST_TRACED) ? QC_PAST_HAS_TRACES : 0);
	survey->queues |= qc_past_queue_bit(event->queue);
	summary_note_common_key(survey, event->queue);
	if (event->flags & QC_PAST_TRACED)
		summary_note_common_key(survey, qc_past_key(event->trace.context.trace_id, QC_ID_SIZE));
}

static void
summary_note_partition(void *context, QcStr name)
{
	if (name.len > 0)
		summary_note_common_key(context, qc_past_key(name.bytes, name.len));
}

/* The words of a block are the keys of its ids and its dedup ids. */
static void
summary_note_block(PastSurvey *survey, QlogFiled *filed, uint32 number)
{
	const QcPastBlock *block = &filed->blocks[number];
	uint64	   *keys = summary_add_keys(survey, block->nwords);

	for (Size i = 0; i < block->nwords; i++)
		keys[i] = qc_load_u64(block->words + 8 * i);
	qlog_filed_skim(filed, number, &(QcPastSkimmer) {summary_note_event, summary_note_partition, survey});
}

static void
summary_write_filter(QlogDraft *draft, QcPastFile *file, const PastSurvey *survey)
{
	uint32		ncells = qc_past_filter_cells(survey->nkeys);
	Size		len = (Size) ncells * QC_PAST_CELL_SIZE;
	uint8	   *cells = palloc(len);
	QcError		err;

	qc_past_filter_put(cells, ncells, file->number, survey->keys, survey->nkeys);
	if (qlog_draft_check(draft, qlog_archive_write(QC_CHANGE_FILTER, file, cells, len, &err), &err))
		file->ncells = ncells;
	pfree(cells);
}

/* A file of totals is open only in an inventory that was made anew. Missing rows are not in the filter, so their gap is stored. */
void
qlog_summary_close(QlogDraft *draft, QcPastFile *file)
{
	PastSurvey *survey = palloc0(sizeof(PastSurvey));
	QlogFiled	filed = qlog_filed_read(file, 0);
	bool		has_rows = file->series != QC_SERIES_TOTALS;

	Assert(!file->is_closed);
	survey->room = KEYS_FIRST;
	survey->keys = palloc(KEYS_FIRST * sizeof(uint64));
	file->oldest = file->newest = file->opened_at;
	for (uint32 i = 0; i < filed.nblocks; i++)
	{
		file->oldest = Min(file->oldest, filed.blocks[i].oldest);
		file->newest = Max(file->newest, filed.blocks[i].newest);
		if (has_rows)
			summary_note_block(survey, &filed, i);
	}
	qlog_filed_end(&filed, draft->inventory);

	file->kinds = survey->kinds;
	file->queues = has_rows ? survey->queues : QC_PAST_ALL_QUEUES;
	if (draft->may_write && survey->nkeys > 0)
		summary_write_filter(draft, file, survey);
	file->is_closed = true;
	draft->is_changed = true;
	pfree(survey->keys);
	pfree(survey);
}

/* ---- counting ---- */

/* Return the file of totals that the next one takes over, or NULL. */
static const QcPastFile *
summary_growing_totals(const QlogDraft *draft)
{
	for (uint32 i = draft->inventory->nfiles; i-- > 0;)
	{
		const QcPastFile *file = &draft->inventory->files[i];

		if (file->series == QC_SERIES_TOTALS)
			return file->bytes < SMALL_TOTALS || file->oldest / USECS_PER_HOUR == draft->now / USECS_PER_HOUR ? file : NULL;
	}
	return NULL;
}

/* Return the bytes of the rows that the totals lack, in the closed files or in all. */
static uint64
summary_uncounted_bytes(const QcPastInventory *inventory, bool only_closed)
{
	uint64		bytes = 0;

	for (const QcPastFile *file = inventory->files; file < inventory->files + inventory->nfiles; file++)
	{
		if (file->series <= QC_SERIES_BUSY && (file->is_closed || !only_closed))
			bytes += file->bytes - file->counted;
	}
	return bytes;
}

bool
qlog_summary_is_due(const QlogDraft *draft)
{
	const QcPastFile *growing = summary_growing_totals(draft);

	return summary_uncounted_bytes(draft->inventory, true) > 0 ||
		summary_uncounted_bytes(draft->inventory, false) >= Max(UNCOUNTED_MIN, growing == NULL ? 0 : (uint64) growing->bytes * REWRITE_SHARE);
}

bool
qlog_summary_is_urgent(const QlogDraft *draft)
{
	return summary_uncounted_bytes(draft->inventory, false) > draft->max_bytes / URGENT_SHARE;
}

/* Encode n tallies as the blocks of a file, and describe them in *file. */
static void
summary_put_tallies(StringInfo out, QcPastFile *file, const QcTally **tallies, Size n)
{
	uint8	   *body = palloc(QC_PAST_BODY_MAX);

	file->oldest = tallies[0]->hour * USECS_PER_HOUR;
	for (Size i = 0; i < n;)
	{
		QcPastBlock block = {.words = body, .body = body, .oldest = tallies[i]->hour * USECS_PER_HOUR};

		for (; i < n && block.body_len + QC_TALLY_ENCODED_MAX <= QC_PAST_BODY_MAX; i++)
		{
			block.body_len = (uint32) (qc_tally_put(body + block.body_len, tallies[i]) - body);
			file->queues |= qc_past_queue_bit(tallies[i]->queue);
		}
		file->newest = block.newest = (tallies[i - 1]->hour + 1) * USECS_PER_HOUR - 1;
		enlargeStringInfo(out, QC_PAST_BLOCK_MAX);
		out->len += (int) qc_past_block_put((uint8 *) out->data + out->len, &block, true);
	}
}

/* The file is written before it is listed, so a crash leaves the old totals. Returns false if that fails. */
static bool
summary_write_totals(QlogDraft *draft, const QcTally **tallies, Size n)
{
	QcPastFile *file = qlog_draft_add_file(draft, QC_SERIES_TOTALS, draft->now);
	StringInfoData blocks;
	QcError		err;

	initStringInfo(&blocks);
	summary_put_tallies(&blocks, file, tallies, n);
	qc_past_blocks_seal((uint8 *) blocks.data, (size_t) blocks.len, file->number, 0);
	if (!qlog_draft_check(draft, qlog_archive_write(QC_CHANGE_BLOCKS, file, (uint8 *) blocks.data, (Size) blocks.len, &err), &err))
	{
		qlog_draft_remove_file(draft, file->number);
		return false;
	}
	file->bytes = (uint32) blocks.len;
	file->is_closed = true;
	return true;
}

void
qlog_summary_count(QlogDraft *draft)
{
	QcPastInventory *inventory = draft->inventory;
	QlogTotals	totals = {.first_hour = qlog_past_horizon() / USECS_PER_HOUR, .end_hour = PG_INT32_MAX, .step = 1};
	const QcPastFile *growing = summary_growing_totals(draft);
	const QcTally **tallies;
	Size		n;

	if (growing != NULL)
		(void) qlog_totals_add_file(&totals, growing, inventory);
	qlog_totals_add_uncounted(&totals, inventory);
	tallies = qlog_totals_sorted(&totals, &n);
	if (n > 0 && !summary_write_totals(draft, tallies, n))
		return;
	for (QcPastFile *file = inventory->files; file < inventory->files + inventory->nfiles; file++)
		file->counted = file->bytes;
	if (growing != NULL)
	{
		/* The hours before the horizon have been left out. */
		if (growing->oldest < totals.first_hour * USECS_PER_HOUR)
			inventory->forgotten = Max(inventory->forgotten, totals.first_hour * USECS_PER_HOUR - 1);
		qlog_draft_remove_file(draft, growing->number);
	}
	draft->is_changed = true;
}
