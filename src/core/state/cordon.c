/*
 * cordon.c
 *		The cordons of purges and seeks (cordon.h).
 */
#include "core/state/cordon.h"

#include "core/state/walk.h"

bool
qc_scope_has(QcState *st, uint64_t scope, uint64_t partition)
{
	const QcQueue *queue = qc_partition_queue(st, partition);
	const QcPartition *resident = qc_resident_by_id(st, partition);

	if (queue == NULL)
		return false;

	/* A side queue never sleeps. */
	return scope == QC_SCOPE_PARTITION + partition || scope == QC_SCOPE_QUEUE + queue->id ||
		(scope == QC_SCOPE_PARTITIONS + queue->id && (resident == NULL || resident->side == QC_SIDE_NONE));
}

bool
qc_cordon_add(QcState *st, QcRef *chain, QcClaimant owner, uint64_t scope)
{
	return qc_claimed(st, scope, owner.backend) || qc_claim_add(st, chain, owner, scope, owner.backend, QC_URGENCY_EMPTIES) != NULL;
}

/* Is one of the chain's newest claims in the scope? */
static bool
cordon_encloses(QcState *st, uint64_t scope, QcRef chain)
{
	for (uint32_t n = 0; chain != 0 && n < QC_WALK_SLICE; n++, chain = QC_AT(st, QcClaim, chain)->next)
	{
		if (qc_scope_has(st, scope, QC_AT(st, QcClaim, chain)->partition))
			return true;
	}
	return false;
}

const QcClaim *
qc_cordon_find(QcState *st, QcRef chain, uint32_t backend, const QcPartition *partition)
{
	uint64_t	queue = QC_AT(st, QcQueue, partition->queue)->id;
	uint64_t	scopes[] = {QC_SCOPE_PARTITION + partition->id, QC_SCOPE_PARTITIONS + queue, QC_SCOPE_QUEUE + queue};

	if (qc_claim_from(st, QC_SCOPE_PARTITION, 0) == NULL)
		return NULL;
	for (size_t i = 0; i < sizeof(scopes) / sizeof(scopes[0]); i++)
	{
		const QcClaim *cordon = qc_claim_foreign(st, scopes[i], 0, UINT64_MAX, backend);

		/* Its owner waits for those who are inside already, so stopping them would be a deadlock. */
		if (cordon != NULL && qc_scope_has(st, scopes[i], partition->id) && !cordon_encloses(st, scopes[i], chain))
			return cordon;
	}
	return NULL;
}
