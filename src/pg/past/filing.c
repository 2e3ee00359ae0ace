/*
 * filing.c
 *		From rows to blocks in files (filing.h).
 */
#include "pg/past/filing.h"

#include "lib/stringinfo.h"

#include "pg/base/settings.h"
#include "pg/base/times.h"
#include "pg/log/dependency.h"
#include "pg/past/buffered.h"
#include "pg/past/summary.h"

#define ROW_SERIES		QC_SERIES_TOTALS	/* the number of those that have rows */
#define ROUND_MAX		((Size) 1024 * 1024)	/* bytes of the buffer that are filed at once */
#define RECORD_ROOM		((Size) 64 * 1024)	/* more than the largest record */
#define BUSY_ROWS		10		/* of a queue in one round, which is about a second */
#define BUSY_SLOTS		1024
#define ROWS_SHARE		8		/* a file takes the rows of this part of their lifetime */
#define TEXTS_SHARE		16
#define LIFETIME_MIN_US (5 * USECS_PER_SEC)

/* The rows of a series that are not written yet. */
typedef struct Pending
{
	QcPastBuilder builder;
	StringInfoData blocks;		/* without data until there is one */
	int64		oldest;
} Pending;

/* One round through the buffer. */
typedef struct Round
{
	const QlogRecord *record;	/* whose rows are being visited */
	bool		is_busy;		/* its queue */
	QcPastSeries series;		/* of the previous row */
	uint32		rows[BUSY_SLOTS];	/* by queue */
} Round;

static Pending pending[ROW_SERIES];

int64
qlog_past_text_lifetime(void)
{
	int64		us = (qlog_history_error_retention >= 0 ? qlog_history_error_retention : qlog_reclaim_timeout) * USECS_PER_SEC;

	return Max(us, LIFETIME_MIN_US);
}

/* ---- blocks ---- */

static void
filing_finish_block(Pending *of)
{
	if (of->builder.block.nwords == 0)
		return;
	if (of->blocks.data == NULL)
	{
		initStringInfo(&of->blocks);
		of->oldest = PG_INT64_MAX;
	}
	of->oldest = Min(of->oldest, of->builder.block.oldest);
	enlargeStringInfo(&of->blocks, (int) (QC_PAST_HEADER_SIZE + 8 * of->builder.block.nwords + of->builder.block.body_len));
	of->blocks.len += (int) qc_past_builder_finish(&of->builder, (uint8 *) of->blocks.data + of->blocks.len);
}

static void
filing_add_to(QcPastSeries series, const QcPastRow *row)
{
	pending[series].builder.keeps_texts = series == QC_SERIES_TEXTS;
	if (!qc_past_builder_add(&pending[series].builder, row))
		filing_finish_block(&pending[series]);
}

void
qlog_filing_add(QcPastSeries series, const QcPastRow *row)
{
	if (series != QC_SERIES_TEXTS)
		filing_add_to(series, row);
	if (row->text.bytes != NULL)
		filing_add_to(QC_SERIES_TEXTS, row);
}

/* ---- files ---- */

/*
 * Does an open file take further rows? One of an earlier run does not, because standbys may have other bytes behind its
 * end. A file is deleted whole, so it must not span much time.
 */
static bool
filing_takes_rows(const QlogDraft *draft, const QcPastFile *file)
{
	int64		lifetime = qlog_history_retention * USECS_PER_SEC;
	int64		span = file->series == QC_SERIES_TEXTS ? Min(lifetime, qlog_past_text_lifetime()) / TEXTS_SHARE : lifetime / ROWS_SHARE;

	return file->number >= qlog_archive_own_from() && file->bytes < draft->file_bytes && draft->now - file->opened_at < Max(span, 2 * USECS_PER_SEC);
}

/* Once the newest rows before a crash are known, its gap need not begin much earlier. */
static void
filing_narrow_crash(QcPastInventory *inventory, const QcPastFile *closed)
{
	int64		since = closed->newest - QLOG_PAST_DISORDER_US;

	for (QcPastGap *gap = inventory->gaps; gap < inventory->gaps + inventory->ngaps; gap++)
	{
		if (gap->cause == QC_GAP_CRASH && gap->since < since && gap->until > Max(closed->newest, (int64) closed->number))
			gap->since = since;
	}
}

static void
filing_close_file(QlogDraft *draft, QcPastFile *file)
{
	qlog_summary_close(draft, file);
	if (file->number < qlog_archive_own_from() && file->series <= QC_SERIES_BUSY)
		filing_narrow_crash(draft->inventory, file);
}

/* A file that is merely old stays open until it may be deleted, so that an idle server writes nothing. */
void
qlog_filing_close(QlogDraft *draft, bool all)
{
	int64		horizon = qlog_past_horizon();

	for (QcPastFile *file = draft->inventory->files; file < draft->inventory->files + draft->inventory->nfiles; file++)
	{
		if (!file->is_closed && (all || file->number < qlog_archive_own_from() || file->opened_at < horizon))
			filing_close_file(draft, file);
	}
}

/* Return the file that takes the pending rows of a series. A file of texts is erased by its own age, not by that of its rows. */
static QcPastFile *
filing_open_file(QlogDraft *draft, QcPastSeries series)
{
	for (QcPastFile *file = draft->inventory->files; file < draft->inventory->files + draft->inventory->nfiles; file++)
	{
		if (file->series != series || file->is_closed)
			continue;
		if (filing_takes_rows(draft, file))
			return file;
		filing_close_file(draft, file);
	}
	return qlog_draft_add_file(draft, series, series == QC_SERIES_TEXTS || draft->inventory->tentative != 0 ? draft->now : Min(draft->now, pending[series].oldest));
}

static bool
filing_append(QlogDraft *draft, QcPastFile *file, const StringInfoData *blocks)
{
	QcError		err;

	qc_past_blocks_seal((uint8 *) blocks->data, (size_t) blocks->len, file->number, file->bytes);
	if (!draft->may_write || !qlog_draft_check(draft, qlog_archive_write(QC_CHANGE_BLOCKS, file, (uint8 *) blocks->data, (Size) blocks->len, &err), &err))
		return false;
	file->bytes += (uint32) blocks->len;
	return true;
}

/* New files are listed before they are written. Readers learn of the new rows only at the end, when the buffer loses them. */
bool
qlog_filing_write(QlogDraft *draft, Size buffered)
{
	QcPastFile *files[ROW_SERIES] = {0};
	uint64		bytes = 0;
	bool		is_whole = true;

	for (Pending *of = pending; of < pending + ROW_SERIES; of++)
	{
		filing_finish_block(of);
		bytes += (uint64) of->blocks.len;
	}
	qlog_draft_make_room(draft, bytes);
	for (QcPastSeries series = 0; series < ROW_SERIES; series++)
	{
		if (pending[series].blocks.len > 0)
			files[series] = filing_open_file(draft, series);
	}
	qlog_draft_save(draft);

	/* The texts come first, so that no standby shows a new row as one whose text has gone. */
	for (QcPastSeries series = ROW_SERIES; series-- > 0;)
	{
		if (files[series] == NULL)
			continue;
		is_whole &= filing_append(draft, files[series], &pending[series].blocks);
		pfree(pending[series].blocks.data);
		pending[series].blocks = (StringInfoData) {0};
	}
	qlog_archive_show(draft->inventory, buffered);
	return is_whole;
}

/* ---- the buffer ---- */

static bool
filing_begin_record(void *context, const QlogRecord *record)
{
	Round	   *round = context;

	round->record = record;
	round->is_busy = qlog_record_is_everyday(record) && round->rows[record->queue % BUSY_SLOTS] > BUSY_ROWS;
	return true;
}

/* QcPastVisitor: file a row of the buffer. A success after a failure stays with the failures, since it ends their story. */
static void
filing_take_row(void *context, const QcPastRow *row)
{
	Round	   *round = context;
	QcPastSeries series = round->is_busy && row->attempt <= 1 ? QC_SERIES_BUSY : QC_SERIES_ROWS;

	if (series == round->series || !row->continues)
		qlog_filing_add(series, row);
	else
	{
		QcPastRow	first = *row;

		first.continues = false;
		qlog_filing_add(series, &first);
	}
	round->series = series;
}

/* Count the rows of the whole records in *len bytes, and lower that to their size. Returns their period and their queues. */
static QcPastGap
filing_survey_round(Round *round, const uint8 *records, Size *len, Size wanted, uint64 *nrows)
{
	QcPastGap	extent = {QC_GAP_DROPPED, 0, PG_INT64_MAX, PG_INT64_MIN};
	Size		at = 0;

	for (*nrows = 0; at < Min(*len, wanted); at += ((const QlogRecord *) (records + at))->size)
	{
		const QlogRecord *record = (const QlogRecord *) (records + at);

		round->rows[record->queue % BUSY_SLOTS] += record->njobs;
		*nrows += record->njobs;
		extent.queues |= qc_past_queue_bit(record->queue);
		extent.since = Min(extent.since, record->at);
		extent.until = Max(extent.until, record->at);
	}
	Assert(at <= *len);
	*len = at;
	return extent;
}

static QcPastGap *
filing_open_gap(QcPastInventory *inventory)
{
	for (QcPastGap *gap = inventory->gaps; gap < inventory->gaps + inventory->ngaps; gap++)
	{
		if (gap->cause == QC_GAP_DROPPED && gap->until == PG_INT64_MAX)
			return gap;
	}
	return NULL;
}

/* The gap has no end until writing is possible again. So it is logged once, and standbys know of it meanwhile. */
static void
filing_note_dropped(QlogDraft *draft, uint64 nrows, int64 since)
{
	/* Whoever gives the history no space wants no finding for that. */
	if (qlog_history_max_size != 0)
		qlog_buffer_drop(nrows, (QcPastGap) {0});
	if (filing_open_gap(draft->inventory) == NULL)
		qlog_draft_add_gap(draft, (QcPastGap) {QC_GAP_DROPPED, QC_PAST_ALL_QUEUES, since - QLOG_PAST_DISORDER_US, PG_INT64_MAX});
	qlog_draft_save(draft);
}

bool
qlog_filing_end_gap(QlogDraft *draft)
{
	QcPastGap  *gap = filing_open_gap(draft->inventory);

	if (gap == NULL || !draft->may_write)
		return gap != NULL;
	gap->until = draft->now;
	draft->is_changed = true;
	return false;
}

void
qlog_filing_empty_buffer(QlogDraft *draft)
{
	QlogBufferFigures figures = qlog_buffer_figures();
	Size		wanted = Min(ROUND_MAX, 2 * (Size) draft->file_bytes);
	Size		len = Min(figures.head - figures.tail, wanted + RECORD_ROOM);
	uint8	   *records = palloc(len);
	Round		round = {0};
	QlogBufferedReader reader = {.wants = filing_begin_record, .visit = filing_take_row, .context = &round};
	QcPastGap	extent;
	uint64		nrows;

	(void) qlog_buffer_copy(records, figures.tail, len);
	extent = filing_survey_round(&round, records, &len, wanted, &nrows);
	if (!draft->may_write)
	{
		filing_note_dropped(draft, nrows, extent.since);
		qlog_archive_show(draft->inventory, len);
	}
	else
	{
		/* No file may have the ack of a commit that a crash could still undo. */
		if (qlog_buffer_take_undurable())
			qlog_dependency_flush();
		qlog_buffered_read(&reader, records, len);
		qlog_buffer_drop(reader.nlost, reader.lost);
		if (!qlog_filing_write(draft, len))
			filing_note_dropped(draft, nrows - reader.nlost, extent.since);
	}
	pfree(records);
}
