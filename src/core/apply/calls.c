/*
 * calls.c
 *		The logged calls of purges and seeks (calls.h).
 */
#include "core/apply/calls.h"

#include <assert.h>

#include "core/base/mutant.h"
#include "core/delivery/standing.h"
#include "core/state/walk.h"

QcStatus
qc_calls_add_item(QcState *st, const QcApply *apply, const QcUnsettledItem *item, QcError *err)
{
	QcCall		call = qc_call_of_item(item);

	call.xid = apply->xid;
	if (call.at != 0 && qc_call_log(st, call, !apply->recovering) == NULL)
		return qc_apply_full(err);
	return qc_apply_add_item(st, apply, item, err);
}

QcCall *
qc_calls_of_item(QcState *st, const QcUnsettledItem *item)
{
	QcCall		name = qc_call_of_item(item);

	return name.at == 0 ? NULL : qc_call_find(st, name.queue, name.partition, name.at);
}

/* A successor starts at the end of each partition in which it has no cursor. So a cursor exempts the messages from it on. */
static void
calls_exempt(QcState *st, QcCall *call, QcPartition *partition, QcExemption exemption)
{
	QcGroup    *successor;

	if (!qc_call_replaces_group(call))
	{
		qc_call_exempt(st, call, exemption);
		return;
	}
	successor = qc_walk_find_group(st, call->queue, call->successor);
	if (successor == NULL || QC_MUTATED(QC_MUTANT_CALL_TAKES_LATER) ||
		(!qc_group_lacks(st, partition, successor) && qc_cursor_of(st, partition, successor)->fetch <= exemption.first))
		return;
	qc_group_seek(st, successor, partition, exemption.first, 0);

	/* The cursor comes from the reserve, as an exemption does (qc_call_exempt). */
	assert(!st->clock.running || !qc_group_lacks(st, partition, successor));
}

void
qc_calls_exempt_append(QcState *st, const QcApply *apply, QcPartition *partition)
{
	for (QcCall *call = NULL; (call = qc_call_next(st, partition, call)) != NULL;)
	{
		if (call->is_logged && call->xid != apply->xid)
			calls_exempt(st, call, partition, qc_exemption_from(partition->id, partition->next));
	}
}

void
qc_calls_apply_exempt(QcState *st, const QcEffect *effect)
{
	const QcExempt *name = &effect->u.exempt;
	QcCall	   *call = qc_apply_find_queue(st, name->queue) == NULL ? NULL : qc_call_find(st, name->queue, name->partition, name->called_at);

	for (uint32_t i = 0; call != NULL && i < effect->nitems; i++)
	{
		QcExemptItem item;
		QcPartition *partition;

		qc_effect_item(effect, i, &item);
		partition = qc_partition_by_id(st, item.partition);
		if (partition == NULL || partition->side != QC_SIDE_NONE)
			continue;
		calls_exempt(st, call, partition, item.count == QC_EXEMPT_REST ? qc_exemption_from(item.partition, item.first) :
					 (QcExemption) {.partition = item.partition, .first = item.first, .count = item.count, .group = item.group});
	}
}
