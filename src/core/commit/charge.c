/*
 * charge.c
 *		Judging a plan by the shares of its queues (charge.h).
 */
#include "core/commit/charge.h"

#include <stdlib.h>

#include "core/state/share.h"

/* The leeway for a forecast: the bytes of one entry and its begun pages, and a part of the usable memory. */
#define LEEWAY_BYTES	(192 * 1024)
#define LEEWAY_DIVISOR	64

static int
charge_compare(const void *a, const void *b)
{
	const QcPlanCharge *x = a;
	const QcPlanCharge *y = b;

	return x->queue != y->queue ? (x->queue > y->queue) - (x->queue < y->queue) : (int) x->kind - (int) y->kind;
}

/* Add a charge to the list, or to its last element if that is for the same queue and kind. */
static void
charge_append(QcPlan *plan, QcPlanCharge charge)
{
	QcPlanCharge *last = plan->ncharges == 0 ? NULL : &plan->charges[plan->ncharges - 1];

	if (last == NULL || charge_compare(last, &charge) != 0)
	{
		plan->charges[plan->ncharges++] = charge;
		return;
	}
	last->partitions += charge.partitions;
	last->bytes += charge.bytes;
}

QcStatus
qc_charges_list(QcPlan *plan, const QcOp *ops, size_t nops, QcAlloc alloc, void *context, QcError *err)
{
	uint32_t	n;

	if (plan->needs.npartitions + plan->needs.ntimers == 0)
		return QC_OK;
	plan->charges = alloc(context, (plan->needs.npartitions + plan->ndeads) * sizeof(QcPlanCharge));
	if (plan->charges == NULL)
		return qc_error_no_memory(err);
	for (uint32_t i = 0; i < plan->neffects; i++)
	{
		const QcPartitionCreate *create = &plan->effects[i].u.partition_create;

		if (plan->effects[i].kind == QC_EFFECT_PARTITION_CREATE && create->side == QC_SIDE_NONE)
			charge_append(plan, (QcPlanCharge) {create->queue, QC_HOLDS_PARTITIONS, 1, qc_share_partition_bytes(create->name.len)});
	}
	for (size_t i = 0; i < nops; i++)
	{
		if (ops[i].kind == QC_OP_DELAY)
			charge_append(plan, (QcPlanCharge) {ops[i].queue, QC_HOLDS_SIDE_ITEMS, 0, ops[i].count * qc_share_item_bytes(QC_SIDE_DELAY)});
	}

	/* Leave one charge for each queue and kind, so that the lock is held for few. */
	qsort(plan->charges, plan->ncharges, sizeof(QcPlanCharge), charge_compare);
	n = plan->ncharges;
	plan->ncharges = 0;
	for (uint32_t i = 0; i < n; i++)
		charge_append(plan, plan->charges[i]);
	return QC_OK;
}

/* Does the plan create a queue or a group? needs.ngroups also counts the groups that seeks replace. */
static bool
charge_creates(const QcPlan *plan)
{
	for (uint32_t i = 0; plan->needs.ngroups > 0 && i < plan->neffects; i++)
	{
		if (plan->effects[i].kind == QC_EFFECT_GROUP_CREATE)
			return true;
	}
	return plan->needs.nqueues > 0;
}

/* Each group gets a cursor in each new partition. */
QcStatus
qc_charges_judge(QcState *st, const QcPlan *plan, QcLack *lack, QcError *err)
{
	bool		eviction_helps;

	if (charge_creates(plan) && qc_share_check_create(st, &eviction_helps, err) != QC_OK)
	{
		*lack = eviction_helps ? QC_LACK_STATE : QC_LACK_NOTHING;
		return QC_FULL;
	}
	for (uint32_t i = 0; i < plan->ncharges && (plan->grows || plan->spares_reserve); i++)
	{
		const QcPlanCharge *charge = &plan->charges[i];
		QcDemand	demand = {.queue = qc_queue_by_id(st, charge->queue), .kind = charge->kind, .bytes = charge->bytes};

		if (demand.queue == NULL)
			continue;
		demand.bytes += (int64_t) charge->partitions * demand.queue->ngroups * QC_BYTES_CURSOR;
		if (!qc_share_would_admit(st, &demand, plan->forecast ? LEEWAY_BYTES + qc_mem_usable(&st->mem) / LEEWAY_DIVISOR : 0))
		{
			/* The forecast has found the room, which partitions may have taken since. */
			*lack = plan->forecast || qc_share_eviction_helps(st, &demand) ? QC_LACK_STATE : QC_LACK_NOTHING;
			return qc_share_refuse(st, &demand, err);
		}
	}
	return QC_OK;
}
