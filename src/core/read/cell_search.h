/*
 * cell_search.h
 *		Searching the sorted cells of a .qidx or a merged index without loading the file.
 *
 * Each block that is not cached costs a trip to the disk, so the search guesses the place of a cell
 * from its key. If the keys are spread evenly, one read finds it. If they are not, the search falls
 * back to halving. Nothing is allocated, no lock is needed, and no checksum is verified.
 */
#ifndef QC_READ_CELL_SEARCH_H
#define QC_READ_CELL_SEARCH_H

#include "core/base/io.h"
#include "core/format/logfile.h"

/* The cells in an open file. Each begins with a partition, a first position and an end position. */
typedef struct QcCellFile
{
	const QcIo *io;
	QcHandle	handle;
	uint32_t	offset;			/* of the first cell */
	uint32_t	size;			/* of a cell; at most QC_IDX_ENTRY_SIZE */
	uint32_t	count;
} QcCellFile;

/*
 * Answer as qc_cells_seek does. If *side is QC_IDX_HERE, the cell is copied to `found`. Returns
 * false if a read fails.
 */
extern bool qc_cell_search(const QcCellFile *file, uint64_t partition, uint64_t position, uint8_t *found,
						   QcIdxSide *side);

#endif							/* QC_READ_CELL_SEARCH_H */
