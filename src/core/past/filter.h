/*
 * filter.h
 *		The Bloom filter at the end of a closed file, which lets a search pass over the file after one small read.
 *
 * It has the keys of all rows: the second half of the id, the dedup hash, the queue, and the XXH3_64 of a named partition
 * and of a trace id. The filter is a row of cells, and a key sets six bits of one cell. A cell is 60 bytes of bits and their
 * XXH3_64, cut to a u32. The seed is the file's number plus that of the cell. So a hole in the file does not pass for an empty cell.
 */
#ifndef QC_PAST_FILTER_H
#define QC_PAST_FILTER_H

#include "core/past/row.h"

#define QC_PAST_CELL_SIZE 64

/* Return the key of a partition's name or of a trace id. */
extern uint64_t qc_past_key(const uint8_t *bytes, size_t len);

/* Return the number of cells for so many keys. About one test in 500 is then falsely positive. */
extern uint32_t qc_past_filter_cells(size_t nkeys);

/* Make the filter of a file. */
extern void qc_past_filter_put(uint8_t *cells, uint32_t ncells, uint64_t file, const uint64_t *keys, size_t nkeys);

/* Return the number of the cell that answers for a key. */
extern uint32_t qc_past_filter_place(uint32_t ncells, uint64_t key);

/* May the file have the key, according to that cell? It may if the cell is damaged. */
extern bool qc_past_filter_has(const uint8_t cell[QC_PAST_CELL_SIZE], uint32_t ncells, uint64_t file, uint64_t key);

#endif							/* QC_PAST_FILTER_H */
