/*
 * cell_search.h
 *		Searching the sorted cells of a .qidx or a merged index without loading the file.
 *
 * Each block that is not cached costs a trip to the disk, so the search guesses the place of a cell
 * from its key. If the keys are spread evenly, one read finds it. If they are not, the cells that earlier
 * searches have seen improve the guess, and at worst the search falls back to halving. Nothing is allocated, no lock is needed, and no checksum is verified.
 */
#ifndef QC_READ_CELL_SEARCH_H
#define QC_READ_CELL_SEARCH_H

#include "core/base/io.h"
#include "core/format/logfile.h"

/* A cell that has been read: its number and its key. */
typedef struct QcCellBound
{
	uint32_t	at;
	uint64_t	partition;
	uint64_t	first;
} QcCellBound;

#define QC_CELL_MARKS 16

/*
 * The first and last cell of a large index, which a process remembers between searches. If the file
 * still has the same size, its head and ends are not read again. A stale outline can only cause a
 * miss, and the reader then searches with verified indexes.
 */
typedef struct QcCellOutline
{
	uint64_t	log;
	uint64_t	first_file;		/* the log files that the index covers */
	uint64_t	last_file;
	QcCellBound low;
	QcCellBound high;			/* its `at` is 0 if nothing is known */
	QcCellBound marks[QC_CELL_MARKS];	/* a cell from each equal part of the index, or `at` is 0 */
} QcCellOutline;

#define QC_CELL_OUTLINES 127

/* The cells in an open file. Each begins with a partition, a first position and an end position. */
typedef struct QcCellFile
{
	const QcIo *io;
	QcHandle	handle;
	uint32_t	offset;			/* of the first cell */
	uint32_t	size;			/* of a cell; at most QC_IDX_ENTRY_SIZE */
	uint32_t	count;
	QcCellOutline *outline;		/* may be NULL */
} QcCellFile;

/* Return the outline of an index. It takes over the slot of another one if necessary. */
extern QcCellOutline *qc_cell_outline(QcCellOutline outlines[QC_CELL_OUTLINES], uint64_t log, uint64_t first_file,
									  uint64_t last_file);

/* Clear the outlines of the indexes that cover this file of the log, or any of its files if that is 0. */
extern void qc_cell_forget(QcCellOutline outlines[QC_CELL_OUTLINES], uint64_t log, uint64_t file);

/* Set file->count from its outline. If that does not fit the file's size, clear it and return false. */
extern bool qc_cell_recognize(QcCellFile *file);

/*
 * Answer as qc_cells_seek does. If *side is QC_IDX_HERE, the cell is copied to `found`. Returns
 * false if a read fails.
 */
extern bool qc_cell_search(const QcCellFile *file, uint64_t partition, uint64_t position, uint8_t *found,
						   QcIdxSide *side);

#endif							/* QC_READ_CELL_SEARCH_H */
