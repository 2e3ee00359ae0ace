/*
 * draft.c
 *		Changing the inventory, and keeping the history within its size and its age (draft.h).
 */
#include "pg/past/draft.h"

#include "pg/base/settings.h"
#include "pg/base/times.h"
#include "pg/files/disk.h"

#define MB				((uint64) 1024 * 1024)
#define DEFAULT_BYTES	(1024 * MB)
#define DEFAULT_SHARE	50		/* of the disk, which is 2% */
#define FILES_OF_BOUND	256		/* so many full files make the bound */
#define FILE_BYTES_MIN	((uint64) 16 * 1024)
#define FILE_BYTES_MAX	(32 * MB)
#define SPARE_SHARE		32		/* of the bound, left for the filters, the totals and the inventory
								 * that come next */
#define SPARE_FILES		8
#define SCARCE_SHARE	16		/* of the bound, which the history may take even on a disk that is
								 * nearly full */
#define DISK_BLOCK		4096
#define PAUSE_US		(10 * USECS_PER_SEC)
#define SPAN_SHARE		8		/* of the retention, for which the gaps of evictions are joined */

static int64 paused_until;		/* on the monotonic clock */

QlogDraft
qlog_draft_begin(void)
{
	return (QlogDraft) {.inventory = qlog_archive_inventory(NULL), .now = qlog_now()};
}

static uint64
draft_file_weight(const QcPastFile *file)
{
	return TYPEALIGN64(DISK_BLOCK, qc_past_file_size(file));
}

static uint64
draft_total_bytes(const QcPastInventory *inventory)
{
	uint64		bytes = 0;

	for (const QcPastFile *file = inventory->files; file < inventory->files + inventory->nfiles; file++)
		bytes += draft_file_weight(file);
	return bytes;
}

static uint64
draft_setting_in_bytes(void)
{
	QlogDiskSpace disk;

	if (qlog_history_max_size >= 0)
		return qlog_history_max_size * MB;
	disk = qlog_disk_space(QLOG_PART_DATA);
	return disk.is_measured ? Min(DEFAULT_BYTES, (uint64) (disk.used + disk.avail) / DEFAULT_SHARE) : DEFAULT_BYTES;
}

/* While the disk is nearly full, the history stays at the size that it had when that began. */
void
qlog_draft_measure(QlogDraft *draft)
{
	static QlogShortage shortage;
	static uint64 size_at_shortage;
	uint64		bound = draft_setting_in_bytes();

	if (shortage == QLOG_SHORTAGE_NONE)
		size_at_shortage = draft_total_bytes(draft->inventory);
	shortage = qlog_disk_shortage(shortage);
	if (shortage != QLOG_SHORTAGE_NONE)
		bound = Min(bound, Max(size_at_shortage + size_at_shortage / (SPARE_SHARE - 1), bound / SCARCE_SHARE));
	draft->max_bytes = bound;
	draft->file_bytes = (uint32) Max(FILE_BYTES_MIN, Min(bound / FILES_OF_BOUND, FILE_BYTES_MAX));
	draft->may_write = bound > 0 && shortage != QLOG_SHORTAGE_REFUSING && qlog_monotonic() >= paused_until;
}

bool
qlog_draft_check(QlogDraft *draft, QcStatus status, const QcError *err)
{
	if (status == QC_OK)
		return true;
	if (draft->err.code == QC_OK)
		draft->err = *err;
	draft->may_write = false;
	paused_until = qlog_monotonic() + PAUSE_US;
	return false;
}

void
qlog_draft_save(QlogDraft *draft)
{
	QcError		err;
	int64		first;

	if (!draft->is_changed)
		return;
	first = qlog_buffer_first_time();
	draft->inventory->filed_at = Min(first, draft->now);
	(void) qlog_draft_check(draft, qlog_archive_save(draft->inventory, &err), &err);
	draft->is_changed = false;
}

/* The number follows the clock, so that two timelines do not use the same. */
QcPastFile *
qlog_draft_add_file(QlogDraft *draft, QcPastSeries series, int64 opened_at)
{
	QcPastInventory *inventory = draft->inventory;
	QcPastFile *file = &inventory->files[inventory->nfiles++];

	Assert(inventory->nfiles <= QC_PAST_FILES_MAX);
	inventory->last_number = Max(inventory->last_number + 1, (uint64) draft->now);
	*file = (QcPastFile) {.number = inventory->last_number, .opened_at = opened_at, .series = (uint8) series};
	draft->is_changed = true;
	return file;
}

void
qlog_draft_remove_file(QlogDraft *draft, uint64 number)
{
	QcPastFile *file = qc_past_inventory_find(draft->inventory, number);

	if (file != NULL)
		qc_past_inventory_remove(draft->inventory, file);
	draft->is_changed = true;
}

void
qlog_draft_add_gap(QlogDraft *draft, QcPastGap gap)
{
	qc_past_inventory_add_gap(draft->inventory, gap, gap.cause == QC_GAP_DROPPED ? USECS_PER_MINUTE : qlog_history_retention * USECS_PER_SEC / SPAN_SHARE);
	draft->is_changed = true;
}

/* Return the oldest file of the series that has the most bytes, or else the most files. */
static const QcPastFile *
draft_choose_victim(const QcPastInventory *inventory, bool by_bytes)
{
	const QcPastFile *oldest[QC_SERIES] = {0};
	uint64		weights[QC_SERIES] = {0};
	QcPastSeries heaviest = inventory->files[0].series;

	for (const QcPastFile *file = inventory->files; file < inventory->files + inventory->nfiles; file++)
	{
		if (oldest[file->series] == NULL)
			oldest[file->series] = file;
		weights[file->series] += by_bytes ? draft_file_weight(file) : 1;
		if (weights[file->series] > weights[heaviest])
			heaviest = file->series;
	}
	return oldest[heaviest];
}

static void
draft_evict(QlogDraft *draft, const QcPastFile *file)
{
	if (file->series <= QC_SERIES_BUSY)
		qlog_draft_add_gap(draft, qlog_filed_extent(file, file->series == QC_SERIES_BUSY ? QC_GAP_EVICTED_BUSY : QC_GAP_EVICTED_ROWS));
	if (file->series == QC_SERIES_TOTALS || (file->series <= QC_SERIES_BUSY && file->counted < file->bytes))
		qlog_draft_add_gap(draft, qlog_filed_extent(file, QC_GAP_EVICTED_TOTALS));
	qlog_draft_remove_file(draft, file->number);
}

void
qlog_draft_make_room(QlogDraft *draft, uint64 bytes)
{
	const QcPastInventory *inventory = draft->inventory;

	while (inventory->nfiles > 0)
	{
		bool		is_too_large = draft_total_bytes(inventory) + bytes > draft->max_bytes - draft->max_bytes / SPARE_SHARE;

		if (!is_too_large && draft->max_bytes > 0 && inventory->nfiles <= QC_PAST_FILES_MAX - SPARE_FILES)
			return;
		draft_evict(draft, draft_choose_victim(inventory, is_too_large));
	}
}

/* An old gap is no reason to write, so it leaves the stored inventory only with the next change. */
void
qlog_draft_forget_old(QlogDraft *draft)
{
	QcPastInventory *inventory = draft->inventory;
	int64		horizon = qlog_past_horizon();
	uint32		ngaps = 0;

	for (uint32 i = inventory->nfiles; i-- > 0;)
	{
		const QcPastFile *file = &inventory->files[i];

		if (!file->is_closed || file->newest >= horizon)
			continue;
		inventory->forgotten = Max(inventory->forgotten, file->newest);
		qlog_draft_remove_file(draft, file->number);
	}
	for (const QcPastGap *gap = inventory->gaps; gap < inventory->gaps + inventory->ngaps; gap++)
	{
		if (gap->until >= horizon)
			inventory->gaps[ngaps++] = *gap;
		else
			inventory->forgotten = Max(inventory->forgotten, gap->until);
	}
	inventory->ngaps = ngaps;
}
