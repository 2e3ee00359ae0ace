/*
 * acked.h
 *		Leases that were acknowledged whole, remembered so that an acknowledgement whose answer got lost can be
 *		repeated.
 *
 * The ack of a part of a lease is remembered in the same way, under a key that is made of the arguments of the call.  The
 * messages cannot tell, since they may be removed as soon as they are acknowledged.
 *
 * A ring of fixed size inside the state block, with a hash table over it: the newest ones replace the oldest.  Filled
 * when the acknowledging entry is settled, so nothing stands here that a crash can still undo.  A checkpoint keeps the
 * newest QC_ACKED_STORED; those behind the mark are found again by replay.
 *
 * All functions: state lock.
 */
#ifndef QC_STATE_ACKED_H
#define QC_STATE_ACKED_H

#include "core/state/state.h"

#define QC_ACKED_STORED 512

typedef struct QcAckedLease
{
	uint64_t	lease;			/* id, or the key of a part; 0 = not used yet */
	uint64_t	queue;			/* id */
	uint32_t	count;			/* messages acknowledged */
	uint32_t	next;			/* in its bucket, index + 1 */
} QcAckedLease;

/* Bytes for a state memory of this size, and laying them out at byte `at` of the block, zeroed. */
extern uint64_t qc_acked_size(uint64_t state_bytes);
extern void qc_acked_init(QcState *st, uint64_t at, uint64_t state_bytes);

/* The lease of this queue has ended with all of its count messages acknowledged. */
extern void qc_acked_remember(QcState *st, uint64_t lease, uint64_t queue, uint32_t count);

/* The key of an ack that names these sorted message ids (16 bytes each; none = all that the lease still holds).  No lock. */
extern uint64_t qc_acked_key(uint64_t lease, const uint8_t *ids, uint32_t nids);

/* NULL = never, or too long ago. */
extern const QcAckedLease *qc_acked_find(const QcState *st, uint64_t lease);

/* The newest ones, oldest first, for a checkpoint: calls visit for each. */
extern uint32_t qc_acked_count_stored(const QcState *st);
extern const QcAckedLease *qc_acked_stored(const QcState *st, uint32_t n);

#endif							/* QC_STATE_ACKED_H */
