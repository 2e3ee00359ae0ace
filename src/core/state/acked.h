/*
 * acked.h
 *		Acknowledged leases, remembered so that a client can repeat an ack whose reply was lost.
 *
 * The messages cannot serve as the record, since retention may remove them as soon as they are
 * acknowledged. A partial ack is remembered too, under a key made from the arguments of the call.
 *
 * The records form a ring of fixed size with a hash table over it, and the newest replaces the
 * oldest. A record is added when the acknowledging entry is settled, so a crash cannot undo it. A
 * checkpoint keeps the newest QC_ACKED_STORED, and replay finds those after the mark. The caller
 * holds the state lock.
 */
#ifndef QC_STATE_ACKED_H
#define QC_STATE_ACKED_H

#include "core/state/state.h"

#define QC_ACKED_STORED 512

/* One remembered ack, of a whole lease or of a part. */
typedef struct QcAckedLease
{
	uint64_t	lease;			/* id, or the key of a part; 0 = not used yet */
	uint64_t	queue;			/* id */
	uint32_t	count;			/* messages acknowledged */
	uint32_t	next;			/* in its bucket, index + 1 */
} QcAckedLease;

/*
 * Return the ring's size for a state memory of state_bytes, and lay the ring out in the zeroed
 * bytes at offset `at` of the block.
 */
extern uint64_t qc_acked_size(uint64_t state_bytes);
extern void qc_acked_init(QcState *st, uint64_t at, uint64_t state_bytes);

/* Remember an ack of `count` messages under a lease id or a key, replacing the oldest record. */
extern void qc_acked_remember(QcState *st, uint64_t lease, uint64_t queue, uint32_t count);

/*
 * The key of an ack that names these sorted message ids (16 bytes each; none = all that the lease
 * still holds). No lock.
 */
extern uint64_t qc_acked_key(uint64_t lease, const uint8_t *ids, uint32_t nids);

/* Return the record of a lease id or key, or NULL if there was none or it has been replaced. */
extern const QcAckedLease *qc_acked_find(const QcState *st, uint64_t lease);

/* Return how many records a checkpoint keeps, and the n-th of them, oldest first. */
extern uint32_t qc_acked_count_stored(const QcState *st);
extern const QcAckedLease *qc_acked_stored(const QcState *st, uint32_t n);

#endif							/* QC_STATE_ACKED_H */
