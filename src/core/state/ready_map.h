/*
 * ready_map.h
 *		Which partition ids may have ready messages, so that a scan can pass over sleeping jobs.
 *
 * The map has a counter for each run of QC_CHUNK_IDS partition ids, and distant runs share one. It
 * counts the resident cursors of all groups whose nready is not 0. The caller holds the state lock.
 */
#ifndef QC_STATE_READY_MAP_H
#define QC_STATE_READY_MAP_H

#include "core/state/state.h"

#define QC_READY_MAP_STEPS 256	/* counters that one search reads */

static inline uint32_t *
qc_ready_map_counter(QcState *st, uint64_t partition)
{
	return (uint32_t *) ((uint8_t *) st + st->ready_map) + (partition / QC_CHUNK_IDS & st->ready_map_mask);
}

/* Every change of QcCursor.nready comes through here. It is set to 0 before the cursor is freed. */
static inline void
qc_cursor_set_nready(QcState *st, QcCursor *cursor, uint64_t nready)
{
	if ((cursor->nready == 0) != (nready == 0))
		*qc_ready_map_counter(st, QC_AT(st, QcPartition, cursor->partition)->id) += nready == 0 ? UINT32_MAX : 1;
	cursor->nready = nready;
}

/* Go from an id toward the next one that may have ready messages, and return the id reached, which is never 0. */
static inline uint64_t
qc_ready_map_skip(QcState *st, uint64_t id, bool backward)
{
	for (int i = 0; i < QC_READY_MAP_STEPS && id < st->next_partition_id && *qc_ready_map_counter(st, id) == 0; i++)
	{
		uint64_t	first = id - id % QC_CHUNK_IDS;

		if (backward && first == 0)
			break;
		id = backward ? first - 1 : first + QC_CHUNK_IDS;
	}
	return id;
}

#endif							/* QC_STATE_READY_MAP_H */
