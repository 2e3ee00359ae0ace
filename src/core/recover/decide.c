/*
 * decide.c
 *		Replaying the decisions on joint entries, and making the missing ones (doc/internals/protocol.md, R5).
 *
 * A logged decision counts if its timeline and LSN lie in the server's history. Of several for one
 * entry, the last wins. Nearly every entry is decided only once, so pass 1 keeps one bit per
 * decided seq and a list of the repeated decisions. Replay uses the first decision unless that
 * list has a later one.
 *
 * An entry that remains undecided has a durable WAL record if it is in the stash, or at or below
 * the confirmed seq. The commit log then decides it. Otherwise it is aborted without asking,
 * because its xid may have been handed out again.
 */
#include "core/recover/recover_int.h"
#include "core/base/search.h"
#include "core/delivery/purge.h"
#include "core/state/walk.h"

#include <stdlib.h>
#include <string.h>

/* Was this decision made in the server's history? */
static bool
decide_in_history(const QcRecovery *rc, const QcEffect *effect, const QcDecisionItem *item)
{
	const QcRecoverHooks *hooks = &rc->r->hooks;

	qc_assert(effect->kind == QC_EFFECT_DECISION);
	return rc->folding || hooks->in_history(hooks->context, effect->u.decision.timeline, item->lsn);
}

/* Enlarge the bitmap, if necessary, so that it has a bit for this seq. */
static QcStatus
decide_grow_bitmap(QcDecisions *decisions, uint64_t seq, QcError *err)
{
	uint64_t	nbits = decisions->nbits * 2 + 65536;
	uint8_t    *bits;

	qc_assert(seq >= decisions->base && decisions->nbits % 8 == 0);
	if (seq - decisions->base < decisions->nbits)
		return QC_OK;
	while (seq - decisions->base >= nbits)
		nbits *= 2;
	bits = realloc(decisions->bits, (size_t) (nbits / 8));
	if (bits == NULL)
		return qc_error_no_memory(err);
	memset(bits + decisions->nbits / 8, 0, (size_t) ((nbits - decisions->nbits) / 8));
	decisions->bits = bits;
	decisions->nbits = nbits;
	return QC_OK;
}

/* Note that entry `at` decides seq: set its bit, or list a repetition if the bit is set. */
static QcStatus
decide_note_item(QcDecisions *decisions, uint64_t seq, uint64_t at, QcError *err)
{
	uint64_t	bit = seq - decisions->base;
	QcStatus	status = decide_grow_bitmap(decisions, seq, err);

	qc_assert(seq < at);
	if (status != QC_OK)
		return status;
	if ((decisions->bits[bit / 8] & (1u << (bit % 8))) == 0)
	{
		decisions->bits[bit / 8] |= (uint8_t) (1u << (bit % 8));
		return QC_OK;
	}
	status = qc_array_grow(&decisions->again, &decisions->cap_again, decisions->nagain + 1,
						   sizeof(QcRedecision), err);
	if (status == QC_OK)
		decisions->again[decisions->nagain++] = (QcRedecision)
	{
		seq, at
	};
	return status;
}

QcStatus
qc_decisions_note(QcRecovery *rc, uint64_t at, const QcEffect *effect, QcError *err)
{
	QcDecisions *decisions = &rc->decisions;
	QcStatus	status = QC_OK;

	qc_assert(effect->kind == QC_EFFECT_DECISION);
	for (uint32_t i = 0; i < effect->nitems && status == QC_OK; i++)
	{
		QcDecisionItem item;

		qc_effect_item(effect, i, &item);

		/* Ignore entries that were settled before the mark, or do not precede the decision. */
		if (item.seq < decisions->base || item.seq >= at || !decide_in_history(rc, effect, &item))
			continue;
		status = decide_note_item(decisions, item.seq, at, err);
	}
	return status;
}

/* Collect the commits in a foreign decision effect that concern our entries and our history. */
static QcStatus
decide_prove_items(QcRecovery *rc, const QcEffect *effect, QcError *err)
{
	QcDecisions *decisions = &rc->decisions;
	QcStatus	status = QC_OK;

	qc_assert(rc->r->foreign_seq != 0);
	for (uint32_t i = 0; i < effect->nitems && status == QC_OK; i++)
	{
		QcDecisionItem item;

		qc_effect_item(effect, i, &item);
		if (!item.committed || item.seq >= rc->r->foreign_seq || !decide_in_history(rc, effect, &item))
			continue;
		status = qc_array_grow(&decisions->proven, &decisions->cap_proven, decisions->nproven + 1, sizeof(uint64_t),
							   err);
		if (status == QC_OK)
			decisions->proven[decisions->nproven++] = item.seq;
	}
	return status;
}

QcStatus
qc_decisions_prove(QcRecovery *rc, QcError *err)
{
	const QcBundle *bundle = &rc->bundle;
	QcStatus	status = QC_OK;

	for (uint32_t i = 0; i < bundle->nparts; i++)
	{
		const QcBundlePart *part = &bundle->parts[i];
		QcEntry		entry;
		QcEffect	effect;

		if (part->end != QC_KIND_ENTRY ||
			qc_entry_decode(bundle->bytes + part->payload, part->payload_len, &entry, NULL) != QC_OK)
			continue;
		while (status == QC_OK && qc_effect_get(&entry.effects, &effect, NULL) == QC_OK)
			if (effect.kind == QC_EFFECT_DECISION)
				status = decide_prove_items(rc, &effect, err);
	}
	return status;
}

/* Is this seq decided again, after `at` and below the end? */
static bool
decide_is_overridden(const QcRecovery *rc, uint64_t seq, uint64_t at)
{
	qc_assert(rc->r->end > rc->r->mark);
	for (uint32_t i = 0; i < rc->decisions.nagain; i++)
	{
		const QcRedecision *again = &rc->decisions.again[i];

		if (again->seq == seq && again->at > at && again->at < rc->r->end)
			return true;
	}
	return false;
}

void
qc_decisions_apply(QcRecovery *rc, uint64_t at, const QcEffect *effect)
{
	QcState    *st = rc->r->st;

	qc_assert_exclusive(st);
	for (uint32_t i = 0; i < effect->nitems; i++)
	{
		QcDecisionItem item;
		QcUnsettled *unsettled;

		qc_effect_item(effect, i, &item);
		unsettled = qc_unsettled_decided(st, item.seq);
		if (unsettled == NULL)
			unsettled = qc_unsettled_by_seq(st, item.seq);
		if (unsettled == NULL || unsettled->xid == 0 || !decide_in_history(rc, effect, &item) ||
			decide_is_overridden(rc, item.seq, at))
			continue;
		if (rc->folding && unsettled->decided == 0 && item.committed)
			qc_ahead_of_commit(rc, unsettled, item.lsn);
		if (unsettled->decided == 0)
			qc_settle(st, unsettled, item.committed != 0, item.lsn, rc->r->monotonic);
		qc_unsettled_forget(st, unsettled);
		while (qc_purge_sweep(st, rc->folding ? QC_WALK_SLICE : UINT32_MAX))
			qc_recover_pause(rc);
		if (rc->folding && i + 1 < effect->nitems)
			qc_recover_pause(rc);
	}
}

/*
 * Find out whether an undecided joint entry committed. It did if another lineage has logged so.
 * Otherwise the commit log is asked, but only if the entry's WAL record was durable.
 */
static QcStatus
decide_outcome(QcRecovery *rc, const QcUnsettled *unsettled, bool *committed, QcError *err)
{
	const QcRecoverHooks *hooks = &rc->r->hooks;
	const QcStashEntry *stashed;
	QcStatus	status;

	qc_assert(unsettled->xid != 0 && unsettled->decided == 0);
	*committed = rc->decisions.nproven > 0 &&
		bsearch(&unsettled->seq, rc->decisions.proven, rc->decisions.nproven, sizeof(uint64_t),
				qc_compare_u64) != NULL;
	if (*committed)
		return QC_OK;
	if (unsettled->seq > rc->r->st->confirmed_seq)
	{
		status = qc_stashed_from(rc, unsettled->seq, &stashed, err);
		if (status != QC_OK || stashed == NULL || stashed->seq != unsettled->seq || stashed->wal.xid != unsettled->xid)
			return status;
	}
	return hooks->xid_committed(hooks->context, unsettled->xid, committed, err);
}

static void
decide_sort_proven(QcDecisions *decisions)
{
	if (decisions->nproven > 1)
		qsort(decisions->proven, decisions->nproven, sizeof(uint64_t), qc_compare_u64);
}

/* The list may be as long as the stash, so only its new end is examined. */
QcStatus
qc_decisions_ordered(QcRecovery *rc, QcDecisionItem *items, uint32_t max, uint32_t *n, QcError *err)
{
	QcState    *st = rc->r->st;
	const QcUnsettled *unsettled = NULL;

	qc_assert_exclusive(st);
	for (const QcUnsettled *at = QC_AT(st, QcUnsettled, st->unsettled.tail);
		 at != NULL && at->seq > rc->decisions.examined; at = QC_AT(st, QcUnsettled, at->all.prev))
		unsettled = at;
	if (unsettled != NULL && rc->decisions.examined == 0)
		decide_sort_proven(&rc->decisions);
	for (*n = 0; unsettled != NULL && *n < max; unsettled = QC_AT(st, QcUnsettled, unsettled->all.next))
	{
		bool		committed;
		QcStatus	status;

		rc->decisions.examined = unsettled->seq;
		if (!qc_unsettled_is_ordered(st, unsettled))
			continue;
		status = decide_outcome(rc, unsettled, &committed, err);
		if (status != QC_OK)
			return status;
		rc->r->committed += committed;
		rc->r->aborted += !committed;
		items[(*n)++] = (QcDecisionItem)
		{
			.seq = unsettled->seq, .committed = committed,
			.lsn = committed ? rc->r->redo_end : 0
		};
	}
	return QC_OK;
}

QcStatus
qc_recover_decide(QcRecovery *rc, QcError *err)
{
	QcState    *st = rc->r->st;
	QcRef		next;

	qc_assert_exclusive(st);
	decide_sort_proven(&rc->decisions);
	for (QcRef ref = st->unsettled.head; ref != 0; ref = next)
	{
		QcUnsettled *unsettled = QC_AT(st, QcUnsettled, ref);
		bool		committed;
		QcStatus	status;

		next = unsettled->all.next;
		if (unsettled->xid == 0 || unsettled->decided != 0)
			continue;
		status = decide_outcome(rc, unsettled, &committed, err);
		if (status != QC_OK)
			return status;
		rc->r->committed += committed;
		rc->r->aborted += !committed;
		qc_settle(st, unsettled, committed, rc->r->redo_end, rc->r->monotonic);
		(void) qc_purge_sweep(st, UINT32_MAX);
	}

	/* Settling cannot fail, so an answer that found no memory is noticed only here. */
	return st->effect_lost ? qc_error_set(err, QC_FULL, "qlog.state_memory is full") : QC_OK;
}
