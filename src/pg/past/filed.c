/*
 * filed.c
 *		Finding the intact blocks of a file, and asking its filter (filed.h).
 */
#include "pg/past/filed.h"

#include "miscadmin.h"

#include "pg/base/settings.h"
#include "pg/base/times.h"

#define BLOCKS_FIRST 64

int64
qlog_past_horizon(void)
{
	return qlog_now() - qlog_history_retention * USECS_PER_SEC;
}

/* A file is opened with the time of its first row. */
QcPastGap
qlog_filed_extent(const QcPastFile *file, QcGapCause cause)
{
	if (file->is_closed)
		return (QcPastGap) {(uint8) cause, file->queues, file->oldest, file->newest};
	return (QcPastGap) {(uint8) cause, QC_PAST_ALL_QUEUES, file->opened_at - QLOG_PAST_DISORDER_US, qlog_now()};
}

/* Note that something is missing behind the first n blocks. */
static void
filed_note_damage(QlogFiled *filed, uint32 n)
{
	int64		since = qlog_filed_extent(filed->file, QC_GAP_UNREADABLE).since;

	/* Totals are not in the order of their hours. */
	if (n > 0 && filed->file->series != QC_SERIES_TOTALS)
		since = Max(since, filed->blocks[n - 1].newest - QLOG_PAST_DISORDER_US);
	filed->damaged_since = filed->is_damaged ? Min(filed->damaged_since, since) : since;
	filed->is_damaged = true;
}

QlogFiled
qlog_filed_read(const QcPastFile *file, uint32 from)
{
	Size		len = file->bytes - from;
	QlogFiled	filed = {.file = file, .bytes = palloc(len), .blocks = palloc(BLOCKS_FIRST * sizeof(QcPastBlock))};
	Size		done = qlog_archive_read(file, from, filed.bytes, len);
	uint32		room = BLOCKS_FIRST;

	Assert(from <= file->bytes);
	CHECK_FOR_INTERRUPTS();
	for (Size at = 0; at < len;)
	{
		QcPastBlock block;
		Size		skipped = qc_past_block_find(filed.bytes + at, done - at, file->number, from + at, &block);

		if (skipped > 0 || at == done)
			filed_note_damage(&filed, filed.nblocks);
		if (at + skipped == done)
			break;
		if (filed.nblocks == room)
			filed.blocks = repalloc(filed.blocks, (room *= 2) * sizeof(QcPastBlock));
		filed.blocks[filed.nblocks++] = block;
		at += skipped + qc_past_block_size(&block);
	}
	return filed;
}

bool
qlog_filed_unpack(QlogFiled *filed, uint32 number, QcPastBlock *block)
{
	static uint8 room[QC_PAST_BODY_MAX];

	CHECK_FOR_INTERRUPTS();
	*block = filed->blocks[number];
	if (qc_past_block_unpack(block, room))
		return true;
	filed_note_damage(filed, number);
	return false;
}

void
qlog_filed_visit(QlogFiled *filed, uint32 number, QcPastVisitor visit, void *context)
{
	QcPastBlock block;

	if (qlog_filed_unpack(filed, number, &block) && !qc_past_rows_visit(&block, visit, context))
		filed_note_damage(filed, number);
}

void
qlog_filed_skim(QlogFiled *filed, uint32 number, const QcPastSkimmer *skimmer)
{
	QcPastBlock block;

	if (qlog_filed_unpack(filed, number, &block) && !qc_past_rows_skim(&block, skimmer))
		filed_note_damage(filed, number);
}

void
qlog_filed_end(QlogFiled *filed, QcPastInventory *inventory)
{
	QcPastSeries series = filed->file->series;

	if (filed->is_damaged && series != QC_SERIES_TEXTS)
	{
		QcPastGap	gap = qlog_filed_extent(filed->file, series == QC_SERIES_TOTALS ? QC_GAP_UNREADABLE_TOTALS : QC_GAP_UNREADABLE);

		gap.since = Min(filed->damaged_since, gap.until);
		qc_past_inventory_add_gap(inventory, gap, gap.until - gap.since + USECS_PER_MINUTE);
	}
	pfree(filed->bytes);
	pfree(filed->blocks);
}

bool
qlog_filed_may_have(const QcPastFile *file, uint64 key)
{
	uint8		cell[QC_PAST_CELL_SIZE];

	if (file->ncells == 0)
		return true;
	return qlog_archive_read(file, file->bytes + (uint64) qc_past_filter_place(file->ncells, key) * sizeof(cell), cell, sizeof(cell)) < sizeof(cell) ||
		qc_past_filter_has(cell, file->ncells, file->number, key);
}
