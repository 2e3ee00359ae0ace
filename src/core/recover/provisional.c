/*
 * provisional.c
 *		Showing a standby's readers the outcomes that the primary has not logged yet (doc/internals/protocol.md, F6).
 *
 * Replay can stand still between a commit record and its decision: a restore has reached its target,
 * or the primary has died. The rows of that transaction show, so its messages must. Settling it
 * early gives the state that the decision will give, unless an ordered entry is decided in between.
 * The follower cannot know that yet. So it stores no checkpoint until the decisions have come, and
 * begins again from the last one if they may differ.
 *
 * A delete or a reschedule commutes with almost nothing. Settling it early is right only if no other
 * work comes before its decision.
 */
#include "core/recover/follow.h"
#include "core/recover/recover_int.h"

/* A decision that has not come after so many further entries is not waited for. */
#define PATIENCE_ENTRIES 100000

/* Has the transaction an undecided entry that changes groups or queues, seeks or purges? The caller holds the state lock. */
static bool
provisional_is_ordered(const QcState *st, uint64_t xid)
{
	const QcUnsettled *part = QC_AT(st, QcUnsettled, st->unsettled.head);

	while (part != NULL && (part->xid != xid || !qc_unsettled_is_administrative(st, part)))
		part = QC_AT(st, QcUnsettled, part->all.next);
	return part != NULL;
}

/* May a delete or a reschedule that was settled early still lack its decision? */
static bool
provisional_finish_stands(const QcRecovery *rc)
{
	const QcUnsettled *oldest = QC_AT(rc->r->st, QcUnsettled, rc->r->st->decided.head);

	return oldest != NULL && oldest->seq <= rc->provisional_finish;
}

/* All parts wait with an ordered one, or rescheduled messages would show beside their copies. */
void
qc_provisional_settle(QcRecover *r, QcXidEnded ended, uint64_t lsn)
{
	QcRecovery *rc = r->follower;
	QcState    *st = r->st;
	QcRef		next;
	uint64_t	xid = 0;
	bool		ordered = false;

	qc_assert(rc->folding);

	/* Only this process changes the list, so it may be walked while `ended` reads the commit log. */
	for (QcRef ref = st->unsettled.head; ref != 0; ref = next)
	{
		QcUnsettled *unsettled = QC_AT(st, QcUnsettled, ref);
		bool		committed;

		next = unsettled->all.next;
		if (unsettled->xid == 0 || !ended(r->hooks.context, unsettled->xid, &committed))
			continue;
		qc_recover_lock(rc, true);
		if (unsettled->xid != xid)
			ordered = provisional_is_ordered(st, unsettled->xid);
		xid = unsettled->xid;
		if (!ordered)
		{
			if (committed && qc_unsettled_is_ordered(st, unsettled))
			{
				rc->provisional_finishes = provisional_finish_stands(rc);
				if (unsettled->seq > rc->provisional_finish)
					rc->provisional_finish = unsettled->seq;
			}
			rc->provisional_seq = st->seq;
			qc_settle(st, unsettled, committed, lsn, r->monotonic);
		}
		qc_recover_lock(rc, false);
	}
}

bool
qc_provisional_stands(const QcRecover *r)
{
	const QcUnsettled *oldest = QC_AT(r->st, QcUnsettled, r->st->decided.head);

	return r->follower != NULL && oldest != NULL && oldest->seq <= r->follower->provisional_seq;
}

/* Is an ordered entry undecided? Takes the state lock. */
static bool
provisional_meets_order(QcRecovery *rc)
{
	QcState    *st = rc->r->st;
	const QcUnsettled *unsettled;

	qc_recover_lock(rc, true);
	unsettled = QC_AT(st, QcUnsettled, st->unsettled.head);
	while (unsettled != NULL && !qc_unsettled_is_ordered(st, unsettled))
		unsettled = QC_AT(st, QcUnsettled, unsettled->all.next);
	qc_recover_lock(rc, false);
	return unsettled != NULL;
}

/* Could the next entry, or the promotion, give another result now that a finish has come before it? */
static bool
provisional_overtakes(const QcRecovery *rc, const QcParcel *next)
{
	QcReader	r;
	QcEffect	effect;

	if (!provisional_finish_stands(rc) || (next != NULL && next->count == 0))
		return false;
	if (next == NULL || rc->provisional_finishes)
		return true;
	for (r = next->entry.effects; qc_effect_get(&r, &effect, NULL) == QC_OK;)
		if (effect.kind != QC_EFFECT_DECISION && effect.kind != QC_EFFECT_CONFIRM)
			return true;
	return false;
}

QcStatus
qc_provisional_check(QcRecovery *rc, const QcParcel *next, bool new_epoch, QcError *err)
{
	qc_assert(rc->folding);
	if (!qc_provisional_stands(rc->r))
		return QC_OK;
	if (new_epoch || rc->r->st->seq - rc->provisional_seq > PATIENCE_ENTRIES || provisional_meets_order(rc) ||
		provisional_overtakes(rc, next))
		return qc_error_set(err, QC_RETRY, "transactions were shown before their decisions came, so the state is built again");
	return QC_OK;
}
