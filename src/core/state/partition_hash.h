/*
 * partition_hash.h
 *		The hash of partition ids.
 */
#ifndef QC_STATE_PARTITION_HASH_H
#define QC_STATE_PARTITION_HASH_H

#include "core/state/state.h"

/*
 * The hash for the table partition_ids. Consecutive ids get adjacent buckets, so a start that loads
 * a million partitions in their order seldom misses the processor's cache.
 */
static inline uint64_t
qc_hash_partition(uint64_t id)
{
	return qc_hash_id(id >> 8) + id;
}

#endif							/* QC_STATE_PARTITION_HASH_H */
