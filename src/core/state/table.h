/*
 * table.h
 *		Widening the hash tables that waiting work fills.
 *
 * A table that is sized for the ceiling of the state memory would cost every small server cache
 * misses and page faults. So such a table begins with the buckets for the first budget, and has
 * wider ones behind the allocator's pages. Once it is crowded, each insertion moves one chain
 * there. Until then nothing touches the wide buckets, so they take no memory.
 */
#ifndef QC_STATE_TABLE_H
#define QC_STATE_TABLE_H

#include "core/state/state.h"

/* Return the hash under which an object was entered. */
typedef uint64_t (*QcTableHash) (const QcState *st, QcRef ref);

/*
 * After an insertion, move one chain if the table is crowded. The chain field of its objects is at
 * byte next_offset. Pointers to buckets become invalid. Needs the exclusive state lock.
 */
extern void qc_table_widen(QcState *st, QcTable *table, QcTableHash hash, size_t next_offset);

#endif							/* QC_STATE_TABLE_H */
