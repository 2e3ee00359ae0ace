/*
 * losses.c
 *		Listing the messages that a salvage gives up, or would give up (doc/internals/protocol.md, R16).
 *
 * A message is lost if its record is given up (rescue.c, fit.c), or if a later entry shows that its
 * position was taken and no record has it. It is no loss if a later entry finishes it. A message
 * that no intact entry mentions cannot be counted, so the list is a lower bound.
 */
#include "core/recover/recover_int.h"

#include <stdlib.h>

#include "core/state/travel.h"

/* Add positions to a set, enlarging the set if it is full. */
static QcStatus
losses_add_to(QcIntervals *set, uint64_t partition, uint64_t first, uint64_t end, QcError *err)
{
	size_t		cap = set->cap * 2 + 1024;
	QcInterval *more;

	qc_assert(set->n <= set->cap);
	if (first >= end || qc_intervals_add(set, partition, first, end))
		return QC_OK;
	more = realloc(set->ranges, cap * sizeof(QcInterval));
	if (more == NULL)
		return qc_error_no_memory(err);
	set->ranges = more;
	set->cap = cap;
	(void) qc_intervals_add(set, partition, first, end);
	return QC_OK;
}

QcStatus
qc_losses_add(QcRecovery *rc, uint64_t partition, uint64_t first, uint64_t end, QcError *err)
{
	return losses_add_to(&rc->given, partition, first, end, err);
}

QcStatus
qc_losses_spare(QcRecovery *rc, uint64_t partition, uint64_t first, uint64_t end, QcError *err)
{
	return losses_add_to(&rc->spared, partition, first, end, err);
}

QcStatus
qc_losses_add_bundle(QcRecovery *rc, QcError *err)
{
	const QcBundle *bundle = &rc->bundle;
	QcStatus	status = QC_OK;

	for (uint32_t i = 0; i < bundle->nrecords && status == QC_OK; i++)
	{
		const QcBundleRecord *record = &bundle->records[i];

		status = qc_losses_add(rc, record->partition, record->first, record->first + record->count, err);
	}
	return status;
}

/* Report the parts of a range that are not spared. */
static void
losses_tell_range(const QcRecoverHooks *hooks, const QcInterval *range, const QcIntervals *spared)
{
	uint64_t	first = range->first;
	uint64_t	to;

	while (first < range->end && (first = qc_intervals_gap(spared, range->partition, first, range->end, &to)) < range->end)
	{
		hooks->given_up(hooks->context, range->partition, first, to);
		first = to;
	}
}

/* A follower and a base backup lack messages of the queues that do not travel, with or without damage. */
static bool
losses_concern(const QcRecovery *rc, uint64_t partition)
{
	const QcQueue *queue = qc_partition_queue(rc->r->st, partition);

	return !qc_recover_is_ragged(rc) || queue == NULL || qc_queue_travels(rc->r->st, queue);
}

void
qc_losses_tell(QcRecovery *rc)
{
	qc_intervals_sort(&rc->given);
	qc_intervals_sort(&rc->spared);
	for (size_t i = 0; i < rc->given.n && rc->r->hooks.given_up != NULL; i++)
		if (losses_concern(rc, rc->given.ranges[i].partition))
			losses_tell_range(&rc->r->hooks, &rc->given.ranges[i], &rc->spared);
}
