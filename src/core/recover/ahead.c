/*
 * ahead.c
 *		Keeping a follower's holds of the state lock short.
 *
 * A primary does long work in slices that it does not log, and then logs one short entry. A follower
 * does the same slices in the middle of that entry. Readers may see the state between two of them,
 * as they do on the primary. A checkpoint cannot, because the follower's own process takes it.
 */
#include "core/recover/recover_int.h"

#include "core/apply/standby.h"
#include "core/commit/order.h"
#include "core/state/index.h"
#include "core/state/walk.h"

/* Free most of the flights that the purges and seeks of a committed entry end. */
static void
ahead_free_flights(QcRecovery *rc, const QcUnsettled *unsettled)
{
	QcOrderAhead ahead = {0};

	while (unsettled != NULL && qc_order_ahead(rc->r->st, unsettled, 0, &ahead, QC_WALK_SLICE))
		qc_recover_pause(rc);
}

/* Free the index entries of the empty partitions that an effect removes. */
static void
ahead_forget_index(QcRecovery *rc, const QcEffect *effect)
{
	uint32_t	budget = QC_WALK_SLICE;

	qc_assert(effect->kind == QC_EFFECT_PARTITION_DROP);
	for (uint32_t i = 0; i < effect->nitems; i++)
	{
		QcPartitionDropItem item;
		QcPartition *partition;

		qc_effect_item(effect, i, &item);
		partition = qc_partition_by_id(rc->r->st, item.partition);
		for (; partition != NULL && !qc_index_forget(rc->r->st, partition, &budget); budget = QC_WALK_SLICE)
			qc_recover_pause(rc);
	}
}

void
qc_ahead_of_effect(QcRecovery *rc, const QcEffect *effect)
{
	qc_assert(rc->folding);
	if (effect->kind == QC_EFFECT_PURGE && effect->u.purge.entry != 0 && effect->u.purge.entry != QC_PURGE_REQUEST)
		ahead_free_flights(rc, qc_unsettled_by_seq(rc->r->st, effect->u.purge.entry));
	else if (effect->kind == QC_EFFECT_PARTITION_DROP)
		ahead_forget_index(rc, effect);
}

/* The earlier parts of an ordered entry's transaction are settled first, as qc_settle would do. */
void
qc_ahead_of_commit(QcRecovery *rc, const QcUnsettled *unsettled, uint64_t lsn)
{
	QcState    *st = rc->r->st;
	QcUnsettled *next;

	qc_assert(rc->folding && unsettled->xid != 0);
	if (!qc_unsettled_is_ordered(st, unsettled))
		return;
	for (QcUnsettled *part = QC_AT(st, QcUnsettled, st->unsettled.head); part != unsettled; part = next)
	{
		next = QC_AT(st, QcUnsettled, part->all.next);
		if (part->xid != unsettled->xid)
			continue;
		qc_settle(st, part, true, lsn, rc->r->monotonic);
		qc_recover_pause(rc);
	}
	ahead_free_flights(rc, unsettled);
}

void
qc_ahead_take_over(QcRecovery *rc)
{
	qc_assert(rc->folding);
	rc->r->st->replicating = true;
	for (uint64_t after = 0; qc_standby_take_over(rc->r->st, rc->r->monotonic, &after);)
		qc_recover_pause(rc);
}
