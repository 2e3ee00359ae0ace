/*
 * prefault.h
 *		Taking page faults before the state lock instead of under it.
 *
 * The kernel allocates a page of shared memory at its first use, and maps it into each process at
 * that process's first use. Either costs as much as the work on dozens of objects. Nothing here
 * takes a lock or raises an error, and correctness never depends on it.
 */
#ifndef QLOG_SHARED_PREFAULT_H
#define QLOG_SHARED_PREFAULT_H

#include "postgres.h"

/* About as many objects as a slice of long work visits. */
#define QLOG_SLICE_OBJECTS 1000

/*
 * Prepare for a hold that makes or visits up to this many objects of the state. For dozens or
 * more, the process maps all of the state that is in use, or a further part of a large one.
 * Once all is mapped, a call costs next to nothing.
 */
extern void qlog_prefault_state(uint64 objects);

/* Prepare a background worker for slices of long work, by mapping all of the state that is in use. */
extern void qlog_prefault_all(void);

/* Prepare for a hold that enters so many dedup ids into their ring. */
extern void qlog_prefault_dedups(uint32 ids);

/* Prepare for a hold that adds so many delayed messages or dead letters. */
extern void qlog_prefault_side_items(uint32 items);

/* Can a hold visit so many objects without a call of qlog_prefault_state? */
extern bool qlog_prefault_done(uint64 objects);

/*
 * Mapping a large state takes longer than a short session would ever spend on faults. So a session's
 * first pops take QLOG_UNMAPPED_SLICE messages in each hold instead. The first function says whether
 * a pop of so many messages should do that. The second counts such a slice.
 */
#define QLOG_UNMAPPED_SLICE 16
extern bool qlog_prefault_can_wait(uint32 messages);
extern void qlog_prefault_note_slice(uint64 lease, uint32 messages);

/* Like qlog_prefault_state for a lease, unless the last of those pops has touched its pages already. */
extern void qlog_prefault_lease(uint64 lease, uint64 objects);

/* Map a part of the state's block, as far as the block reaches. */
extern void qlog_prefault_range(uint64 offset, uint64 bytes);

/* Prepare private memory that a hold is about to fill. Its contents become undefined. */
extern void qlog_prefault_private(void *memory, Size size);

#endif							/* QLOG_SHARED_PREFAULT_H */
