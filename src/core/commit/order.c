/*
 * order.c
 *		The decision of an entry that changes groups, seeks or purges, logged with its commit.
 */
#include "core/commit/order.h"

#include <assert.h>

#include "core/delivery/purge.h"

size_t
qc_order_size(const QcPlan *plan, uint32_t transactions)
{
	QcDecision	decision = {0};
	QcPurge		purge = {0};
	size_t		size = qc_effect_size(QC_EFFECT_DECISION, &decision, 1);

	for (uint32_t i = 0; i < plan->neffects; i++)
	{
		if (plan->effects[i].kind == QC_EFFECT_PURGE)
			size += qc_effect_size(QC_EFFECT_PURGE, &purge, transactions);
	}
	return size;
}

uint32_t
qc_order_put(QcState *st, const QcPlan *plan, uint32_t timeline, uint64_t lsn, QcWriter *w)
{
	QcDecision	decision = {.timeline = timeline};
	QcDecisionItem item = {.seq = plan->seq, .lsn = lsn, .committed = 1};
	uint32_t	n = 0;

	assert(plan->ordered && plan->xid != 0);
	for (uint32_t i = 0; i < plan->neffects; i++)
	{
		QcPurge		purge;
		const QcQueue *queue;

		if (plan->effects[i].kind != QC_EFFECT_PURGE)
			continue;
		purge = plan->effects[i].u.purge;
		purge.entry = plan->seq;
		queue = qc_queue_by_id(st, purge.queue);
		if (queue == NULL)
			continue;
		qc_purge_put(st, queue, &purge, w);
		n++;
	}
	qc_effect_put(w, QC_EFFECT_DECISION, &decision, 1);
	qc_effect_put_item(w, QC_EFFECT_DECISION, &item);
	assert(!w->full);
	return n + 1;
}
