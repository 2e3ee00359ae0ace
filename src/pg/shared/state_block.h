/*
 * state_block.h
 *		The size of the state's block, and its place in memory.
 *
 * The block lies in PostgreSQL's segment. But Linux refuses a segment that exceeds the RAM and the swap,
 * however little of it is used. Then the block gets a mapping of its own, which is exempt from that rule.
 * Such a mapping has no huge pages, and is not part of shared_memory_size or pg_shmem_allocations.
 *
 * The block also gets one if the stored work needs more than the default ceiling (core/dir/memory_need.h).
 * The segment keeps its size then, so a pool of huge pages that fits it once fits it at every start.
 */
#ifndef QLOG_SHARED_STATE_BLOCK_H
#define QLOG_SHARED_STATE_BLOCK_H

#include "postgres.h"

#include "core/state/state.h"

/* Return the sizes for which the block is laid out. */
extern QcStateConfig qlog_state_block_config(uint32 waiters);

/* Choose the place, and return the bytes to request of the segment. This is done once. */
extern Size qlog_state_block_request(uint32 waiters);

/* Return the block. With each new segment it is new too, and all zeros. This may raise qlog_ceiling. */
extern void *qlog_state_block_attach(uint32 waiters);

/* Does the block have a mapping of its own? */
extern bool qlog_state_block_is_apart(void);

#endif							/* QLOG_SHARED_STATE_BLOCK_H */
