/*
 * cancel.c
 *		Which messages a log may have a cancel effect for (cancel.h).
 */
#include "cancel.h"

#include "core/delivery/finish.h"

bool
cancel_is_possible(QcState *st, uint64_t partition_id, uint64_t position)
{
	QcPartition *partition = qc_partition_by_id(st, partition_id);
	QcHolders	found;

	if (partition == NULL || partition->side == QC_SIDE_DEAD || QC_AT(st, QcQueue, partition->queue)->state == QC_QUEUE_DEAD)
		return false;
	qc_finish_holders(st, partition, position, &found);
	for (uint32_t i = 0; i < found.n; i++)
	{
		if (found.holders[i].flight != NULL && found.holders[i].flight->state == QC_FLIGHT_LEASED)
			return false;
	}
	return found.unfinished;
}
