/*
 * cell_search.c
 *		An interpolation search over cells on disk. The contract is in cell_search.h.
 */
#include "core/read/cell_search.h"

#include <string.h>

#include "core/base/assertion.h"

#define WINDOW_CELLS	64		/* read at once; less than a block of 4 KiB */
#define GUESSES			3		/* before the search begins to halve */

static bool
cell_read(const QcCellFile *file, uint32_t at, uint32_t n, uint8_t *cells)
{
	size_t		len = (size_t) n * file->size;
	size_t		done = 0;

	qc_assert(n <= WINDOW_CELLS && at + n <= file->count);
	return file->io->read(file->io->context, file->handle, cells, len, file->offset + (uint64_t) at * file->size,
						  &done) == 0 && done == len;
}

static QcCellBound
cell_bound(uint32_t at, const uint8_t *cell)
{
	return (QcCellBound) {at, qc_load_u64(cell), qc_load_u64(cell + 8)};
}

/* Estimate how far a key lies on the way from `low` to `high`, as a number from 0 to 1. */
static double
cell_guess(const QcCellBound *low, const QcCellBound *high, uint64_t partition, uint64_t position)
{
	if (partition < low->partition || (partition == low->partition && position <= low->first))
		return 0;
	if (partition > high->partition || (partition == high->partition && position >= high->first))
		return 1;
	if (low->partition == high->partition)
		return (double) (position - low->first) / (double) (high->first - low->first);
	return ((double) (partition - low->partition) + 0.5) / ((double) (high->partition - low->partition) + 1);
}

/* Guess the number of a key's cell from the nearest known cells. The marks may be stale, so they are never bounds. */
static uint32_t
cell_aim(const QcCellFile *file, QcCellBound low, QcCellBound high, uint64_t partition, uint64_t position)
{
	for (int i = 0; i < QC_CELL_MARKS && file->outline != NULL; i++)
	{
		const QcCellBound *mark = &file->outline->marks[i];

		if (mark->at <= low.at || mark->at >= high.at)
			continue;
		if (mark->partition < partition || (mark->partition == partition && mark->first <= position))
			low = *mark;
		else
			high = *mark;
	}
	return low.at + (uint32_t) (cell_guess(&low, &high, partition, position) * (high.at - low.at + 1));
}

/* Return the first of n cells that lie between the bounds, with the cell `aim` as near to their middle as possible. */
static uint32_t
cell_place_window(const QcCellBound *low, const QcCellBound *high, uint32_t n, uint32_t aim)
{
	uint32_t	span = high->at - low->at + 1;
	uint32_t	middle = aim - low->at;
	uint32_t	skip = middle < n / 2 ? 0 : middle - n / 2;

	qc_assert(n <= span && middle <= span);
	return low->at + (skip < span - n ? skip : span - n);
}

/* Get the first and the last cell from the outline, or read them and note them there. */
static bool
cell_read_ends(const QcCellFile *file, QcCellBound *low, QcCellBound *high)
{
	uint8_t		first[QC_IDX_ENTRY_SIZE];
	uint8_t		last[QC_IDX_ENTRY_SIZE];

	if (file->outline != NULL && file->outline->high.at == file->count - 1)
	{
		*low = file->outline->low;
		*high = file->outline->high;
		return true;
	}
	if (!cell_read(file, 0, 1, first) || !cell_read(file, file->count - 1, 1, last))
		return false;
	*low = cell_bound(0, first);
	*high = cell_bound(file->count - 1, last);
	if (file->outline != NULL)
	{
		file->outline->low = *low;
		file->outline->high = *high;
		memset(file->outline->marks, 0, sizeof(file->outline->marks));
	}
	return true;
}

QcCellOutline *
qc_cell_outline(QcCellOutline outlines[QC_CELL_OUTLINES], uint64_t log, uint64_t first_file, uint64_t last_file)
{
	/* Neighboring files get neighboring slots, and merged indexes lie far from their files. */
	QcCellOutline *slot = &outlines[(log * 37 + first_file + (last_file - first_file) * 23) % QC_CELL_OUTLINES];

	qc_assert(first_file != 0 && first_file <= last_file);
	if (slot->log != log || slot->first_file != first_file || slot->last_file != last_file)
		*slot = (QcCellOutline) {.log = log, .first_file = first_file, .last_file = last_file};
	return slot;
}

void
qc_cell_forget(QcCellOutline outlines[QC_CELL_OUTLINES], uint64_t log, uint64_t file)
{
	for (QcCellOutline *outline = outlines; outline < outlines + QC_CELL_OUTLINES; outline++)
		if (outline->log == log && (file == 0 || (outline->first_file <= file && file <= outline->last_file)))
			outline->high.at = 0;
}

bool
qc_cell_recognize(QcCellFile *file)
{
	uint64_t	size = 0;

	file->count = file->outline->high.at + 1;
	if (file->count > 1 && file->io->size(file->io->context, file->handle, &size) == 0 &&
		size == file->offset + (uint64_t) file->count * file->size)
		return true;
	file->outline->high.at = 0;
	return false;
}

/*
 * The cells on both sides of the key always lie within [low, high]. Each window either holds them,
 * or moves a bound by at least its own length less one. So the search ends even on damaged cells.
 */
bool
qc_cell_search(const QcCellFile *file, uint64_t partition, uint64_t position, uint8_t *found, QcIdxSide *side)
{
	uint8_t		cells[WINDOW_CELLS * QC_IDX_ENTRY_SIZE];
	QcCellBound low = {.at = 0};
	QcCellBound high = {.at = file->count - 1};

	qc_assert(file->size <= QC_IDX_ENTRY_SIZE);
	*side = QC_IDX_NOWHERE;
	if (file->count == 0)
		return true;
	if (file->count > WINDOW_CELLS && !cell_read_ends(file, &low, &high))
		return false;
	if (file->count > WINDOW_CELLS && (partition < low.partition || partition > high.partition))
		return true;
	for (int tries = 0;; tries++)
	{
		uint32_t	n = high.at - low.at < WINDOW_CELLS ? high.at - low.at + 1 : WINDOW_CELLS;
		uint32_t	aim = tries < GUESSES ? cell_aim(file, low, high, partition, position) : low.at + (high.at - low.at + 1) / 2;
		uint32_t	at = cell_place_window(&low, &high, n, aim);
		uint32_t	begun;

		if (!cell_read(file, at, n, cells))
			return false;
		if (file->outline != NULL)
			file->outline->marks[(uint64_t) at * QC_CELL_MARKS / file->count] = cell_bound(at, cells);
		begun = qc_cells_begun(cells, file->size, n, partition, position);
		if (begun == 0 && at > low.at)
			high = cell_bound(at, cells);
		else if (begun == n && at + n - 1 < high.at)
			low = cell_bound(at + n - 1, cells + (size_t) (n - 1) * file->size);
		else
		{
			*side = qc_cells_seek(cells, file->size, n, partition, position, &at);
			memcpy(found, cells + (size_t) at * file->size, file->size);
			return true;
		}
	}
}
