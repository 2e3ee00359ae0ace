/*
 * cordon.h
 *		Keeping new locks away from the messages that a purge or a seek is about to change (doc/internals/protocol.md, C17).
 *
 * A cordon is a claim (claim.h) on a *scope* instead of a partition, so it ends and is awaited like any other.
 * Its position is its owner's backend, which lets several transactions have one scope. The caller holds the state lock.
 */
#ifndef QC_STATE_CORDON_H
#define QC_STATE_CORDON_H

#include "core/state/claim.h"

/* A scope is one of these kinds, plus the id of a partition or a queue. No id is so large. */
#define QC_SCOPE_PARTITION	(UINT64_C(1) << 62)
#define QC_SCOPE_PARTITIONS (UINT64_C(2) << 62) /* those of a queue, without its side queues */
#define QC_SCOPE_QUEUE		(UINT64_C(3) << 62)
#define QC_SCOPE_ID(scope)	((scope) % QC_SCOPE_PARTITION)

/* Does the partition or side queue with this id belong to the scope? */
extern bool qc_scope_has(QcState *st, uint64_t scope, uint64_t partition);

/* Put up a cordon, with the exclusive lock. Claims that exist already stay. Returns false if the state memory is full. */
extern bool qc_cordon_add(QcState *st, QcRef *chain, QcClaimant owner, uint64_t scope);

/* Return the cordon that keeps a backend with this chain of claims from adding one in the partition, or NULL. */
extern const QcClaim *qc_cordon_find(QcState *st, QcRef chain, uint32_t backend, const QcPartition *partition);

#endif							/* QC_STATE_CORDON_H */
