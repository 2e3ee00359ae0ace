/*
 * cell_search.c
 *		An interpolation search over cells on disk. The contract is in cell_search.h.
 */
#include "core/read/cell_search.h"

#include <string.h>

#include "core/base/assertion.h"

#define WINDOW_CELLS	64		/* read at once; less than a block of 4 KiB */
#define GUESSES			3		/* before the search begins to halve */

/* A cell that has been read: its number and its key. */
typedef struct CellBound
{
	uint32_t	at;
	uint64_t	partition;
	uint64_t	first;
} CellBound;

static bool
cell_read(const QcCellFile *file, uint32_t at, uint32_t n, uint8_t *cells)
{
	size_t		len = (size_t) n * file->size;
	size_t		done = 0;

	qc_assert(n <= WINDOW_CELLS && at + n <= file->count);
	return file->io->read(file->io->context, file->handle, cells, len, file->offset + (uint64_t) at * file->size,
						  &done) == 0 && done == len;
}

static CellBound
cell_bound(uint32_t at, const uint8_t *cell)
{
	return (CellBound) {at, qc_load_u64(cell), qc_load_u64(cell + 8)};
}

/* Estimate how far a key lies on the way from `low` to `high`, as a number from 0 to 1. */
static double
cell_guess(const CellBound *low, const CellBound *high, uint64_t partition, uint64_t position)
{
	if (partition < low->partition || (partition == low->partition && position <= low->first))
		return 0;
	if (partition > high->partition || (partition == high->partition && position >= high->first))
		return 1;
	if (low->partition == high->partition)
		return (double) (position - low->first) / (double) (high->first - low->first);
	return ((double) (partition - low->partition) + 0.5) / ((double) (high->partition - low->partition) + 1);
}

/* Return the first of n cells that lie between the bounds, as near to `share` of the way as possible. */
static uint32_t
cell_place_window(const CellBound *low, const CellBound *high, uint32_t n, double share)
{
	uint32_t	span = high->at - low->at + 1;
	uint32_t	middle = (uint32_t) (share * span);
	uint32_t	skip = middle < n / 2 ? 0 : middle - n / 2;

	qc_assert(n <= span && middle <= span);
	return low->at + (skip < span - n ? skip : span - n);
}

/* Read the first and the last cell. All searches share these, so their blocks stay cached. */
static bool
cell_read_ends(const QcCellFile *file, CellBound *low, CellBound *high)
{
	uint8_t		first[QC_IDX_ENTRY_SIZE];
	uint8_t		last[QC_IDX_ENTRY_SIZE];

	if (!cell_read(file, 0, 1, first) || !cell_read(file, file->count - 1, 1, last))
		return false;
	*low = cell_bound(0, first);
	*high = cell_bound(file->count - 1, last);
	return true;
}

/*
 * The cells on both sides of the key always lie within [low, high]. Each window either holds them,
 * or moves a bound by at least its own length less one. So the search ends even on damaged cells.
 */
bool
qc_cell_search(const QcCellFile *file, uint64_t partition, uint64_t position, uint8_t *found, QcIdxSide *side)
{
	uint8_t		cells[WINDOW_CELLS * QC_IDX_ENTRY_SIZE];
	CellBound	low = {.at = 0};
	CellBound	high = {.at = file->count - 1};

	qc_assert(file->size <= QC_IDX_ENTRY_SIZE);
	*side = QC_IDX_NOWHERE;
	if (file->count == 0)
		return true;
	if (file->count > WINDOW_CELLS && !cell_read_ends(file, &low, &high))
		return false;
	for (int tries = 0;; tries++)
	{
		uint32_t	n = high.at - low.at < WINDOW_CELLS ? high.at - low.at + 1 : WINDOW_CELLS;
		double		share = tries < GUESSES ? cell_guess(&low, &high, partition, position) : 0.5;
		uint32_t	at = cell_place_window(&low, &high, n, share);
		uint32_t	begun;

		if (!cell_read(file, at, n, cells))
			return false;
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
