/*
 * resident.c
 *		Keeping the partitions of a replayed entry in memory, and letting the others sleep.
 *
 * A server that replays an entry need not have the same partitions resident as the one that wrote
 * it. They are roused and pinned beforehand, because the readers of a standby may evict at any time.
 * A replay may be far longer than the time between two checkpoints, so it also frees what the
 * checkpointer would have freed: ended leases and entries, and dropped queues and groups.
 * These functions take the state lock if a follower shares the state.
 */
#include "core/apply/sweep.h"
#include "core/base/array.h"
#include "core/checkpoint/rouse.h"
#include "core/recover/recover_int.h"
#include "core/state/reason.h"
#include "core/state/walk.h"

#define SWEEP_ROWS	1000
#define LOW_SHARE	8			/* of the state memory, as a divisor: with less headroom ... */
#define DIRTY_SHARE	64			/* ... dirty rows are stored once they take so much */

/* Rouse and pin a partition, if it exists. Needs the state lock, and may pause. */
static QcStatus
resident_pin(QcRecovery *rc, uint64_t id, QcError *err)
{
	QcState    *st = rc->r->st;
	QcRoom		room = {.urgency = QC_URGENCY_REPLAYS};
	QcSleepers	sleepers = {1, {id}};
	QcStatus	status = QC_OK;

	if (rc->npinned == rc->cap_pinned || rc->npinned % QC_WALK_SLICE == QC_WALK_SLICE - 1)
	{
		qc_recover_lock(rc, false);
		status = qc_array_grow(&rc->pinned, &rc->cap_pinned, rc->npinned + 1, sizeof(uint64_t), err);
		qc_recover_lock(rc, true);
	}
	if (status == QC_OK)
		status = qc_rouse(st, &sleepers, &room, err);
	if (status != QC_OK || qc_partition_by_id(st, id) == NULL)
		return status;
	qc_sleep_pin(st, id, true);
	rc->pinned[rc->npinned++] = id;
	return QC_OK;
}

/* Pin the partitions that an effect uses. A creation uses an older partition with the same name. */
static QcStatus
resident_pin_effect(QcRecovery *rc, const QcEffect *effect, QcError *err)
{
	const QcPartitionCreate *create = &effect->u.partition_create;
	QcPartition *twin = NULL;
	QcStatus	status = QC_OK;
	uint64_t	id;

	if (effect->kind == QC_EFFECT_PARTITION_CREATE && create->side == QC_SIDE_NONE)
		status = qc_rouse_name(rc->r->st, create->queue, create->name, QC_URGENCY_REPLAYS, &twin, err);
	if (twin != NULL)
		return resident_pin(rc, twin->id, err);
	for (uint32_t i = 0; status == QC_OK && qc_effect_partition(effect, i, &id); i++)
		status = resident_pin(rc, id, err);
	return status;
}

/* Damage to the store is reported as QC_IO, because QC_DAMAGED would propose to give the entry up. */
static QcStatus
resident_hold(QcRecovery *rc, uint64_t solo_partition, QcReader r, QcError *err)
{
	QcEffect	effect;
	QcStatus	status = QC_OK;

	if (!rc->r->st->sleep.active)
		return QC_OK;
	qc_recover_lock(rc, true);
	if (solo_partition != 0)
		status = resident_pin(rc, solo_partition, err);
	while (solo_partition == 0 && status == QC_OK && qc_effect_get(&r, &effect, NULL) == QC_OK)
		status = resident_pin_effect(rc, &effect, err);
	qc_recover_lock(rc, false);
	if (status == QC_DAMAGED && err != NULL)
		err->code = QC_IO;
	return status == QC_DAMAGED ? QC_IO : status;
}

QcStatus
qc_resident_hold(QcRecovery *rc, const QcWhole *whole, QcError *err)
{
	return resident_hold(rc, whole->solo ? rc->bundle.records[whole->part->record].partition : 0, whole->entry.effects, err);
}

QcStatus
qc_resident_hold_parcel(QcRecovery *rc, QcError *err)
{
	return resident_hold(rc, rc->parcel.solo ? rc->parcel.pieces[0].record.partition : 0, rc->parcel.entry.effects, err);
}

/* Free the objects of dropped queues and groups. A follower leaves that to the checkpointer's upkeep. */
static void
resident_sweep(QcState *st)
{
	while (st->dead_queues != 0 && qc_queue_sweep(st, SWEEP_ROWS))
		continue;
	while (st->dead_groups.head != 0 && qc_group_sweep(st, SWEEP_ROWS))
		continue;
}

/* Is it time to store the dirty rows? Deleted objects keep their memory until then. Staging leaves the logs dirty. */
static bool
resident_has_much_dirty(const QcState *st)
{
	uint64_t	total = st->mem.total[QC_BUDGET_STATE];

	return st->ndirty > st->mem.pools[QC_CLASS_LOG].nused + total / DIRTY_SHARE / sizeof(QcLease) &&
		qc_mem_headroom(&st->mem) < (int64_t) (total / LOW_SHARE);
}

/* Do reasons call for a checkpoint? Not while the last one could not be stored: a promotion must not wait for their sake. */
static bool
resident_has_many_reasons(const QcState *st)
{
	return qc_reasons_crowded(st) && st->copies == st->copies_stored;
}

QcStatus
qc_resident_release(QcRecovery *rc, QcError *err)
{
	QcRecover  *r = rc->r;
	QcStatus	status;
	bool		is_short;

	/* Most servers never have sleepers. Only this process allocates then, so this needs no lock. */
	if (!r->st->sleep.active && r->st->mem.left[QC_BUDGET_STATE] > r->st->mem.total[QC_BUDGET_STATE] / 2 && !resident_has_many_reasons(r->st))
		return QC_OK;
	qc_recover_lock(rc, true);
	while (rc->npinned > 0)
	{
		qc_sleep_pin(r->st, rc->pinned[--rc->npinned], false);
		if (rc->npinned % QC_WALK_SLICE == QC_WALK_SLICE - 1)
			qc_recover_pause(rc);
	}
	if (!rc->folding)
		resident_sweep(r->st);
	is_short = r->hooks.store_rows != NULL && (resident_has_much_dirty(r->st) || resident_has_many_reasons(r->st) || qc_evict_for_replay(r->st));
	qc_recover_lock(rc, false);
	if (!is_short)
		return QC_OK;
	status = r->hooks.store_rows(r->hooks.context, err);
	qc_recover_lock(rc, true);
	if (status == QC_OK)
		qc_evict_ahead(r->st);
	else
		r->st->sleep.replay_headroom = 0;
	qc_recover_lock(rc, false);
	return status;
}
