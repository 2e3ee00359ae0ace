/*
 * decide.c
 *		Decisions on joint entries: which of those logged counts, and taking those that are missing (doc/protocol.md, R5).
 *
 * A logged decision counts when its point lies in the server's history; of several for a seq the one logged at the
 * highest seq counts.  As nearly every entry is decided once, pass 1 notes one bit per decided seq and a list of those
 * that are decided again; replay takes the first decision of a seq unless that list has a later one.
 *
 * An entry left undecided is committed when its WAL record was durable (it is in the stash, or at or below the confirmed
 * seq) and the commit log says so.  Otherwise it is aborted without asking: its xid may have been handed out again.
 */
#include "core/recover/recover_int.h"
#include "core/base/search.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

/* Does this decision effect count here? */
static bool
counts(const QcRecovery *rc, const QcEffect *effect, const QcDecisionItem *item)
{
	const QcRecoverHooks *hooks = &rc->r->hooks;

	return hooks->in_history(hooks->context, effect->u.decision.timeline, item->lsn);
}

/* Make the bitmap reach this seq. */
static QcStatus
reach(QcDecisions *decisions, uint64_t seq, QcError *err)
{
	uint64_t	nbits = decisions->nbits * 2 + 65536;
	uint8_t    *bits;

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

static QcStatus
note_item(QcDecisions *decisions, uint64_t seq, uint64_t at, QcError *err)
{
	uint64_t	bit = seq - decisions->base;
	QcStatus	status = reach(decisions, seq, err);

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

	for (uint32_t i = 0; i < effect->nitems && status == QC_OK; i++)
	{
		QcDecisionItem item;

		qc_effect_item(effect, i, &item);

		/* What was settled before the mark, or comes later, is not decided here. */
		if (item.seq < decisions->base || item.seq >= at || !counts(rc, effect, &item))
			continue;
		status = note_item(decisions, item.seq, at, err);
	}
	return status;
}

/* The commits that one effect tells of. */
static QcStatus
prove_items(QcRecovery *rc, const QcEffect *effect, QcError *err)
{
	QcDecisions *decisions = &rc->decisions;
	QcStatus	status = QC_OK;

	for (uint32_t i = 0; i < effect->nitems && status == QC_OK; i++)
	{
		QcDecisionItem item;

		qc_effect_item(effect, i, &item);
		if (!item.committed || item.seq >= rc->r->foreign_seq || !counts(rc, effect, &item))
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
				status = prove_items(rc, &effect, err);
	}
	return status;
}

static bool
is_proven(const QcDecisions *decisions, uint64_t seq)
{
	return decisions->nproven > 0 &&
		bsearch(&seq, decisions->proven, decisions->nproven, sizeof(uint64_t), qc_compare_u64) != NULL;
}

/* Is this seq decided again, behind `at` and below the end? */
static bool
overridden(const QcRecovery *rc, uint64_t seq, uint64_t at)
{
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

	for (uint32_t i = 0; i < effect->nitems; i++)
	{
		QcDecisionItem item;
		QcUnsettled	   *unsettled;

		qc_effect_item(effect, i, &item);
		unsettled = qc_unsettled_decided(st, item.seq);
		if (unsettled == NULL)
			unsettled = qc_unsettled_by_seq(st, item.seq);
		if (unsettled == NULL || unsettled->xid == 0 || !counts(rc, effect, &item) ||
			overridden(rc, item.seq, at))
			continue;
		if (unsettled->decided == 0)
			qc_settle(st, unsettled, item.committed != 0, item.lsn, rc->r->monotonic);
		qc_unsettled_forget(st, unsettled);
	}
}

/* Was the WAL record of this entry durable, and does the commit log know its transaction as committed? */
static QcStatus
verdict(const QcRecovery *rc, const QcUnsettled *unsettled, bool *committed, QcError *err)
{
	const QcRecoverHooks *hooks = &rc->r->hooks;
	const QcStashEntry *stashed = qc_recover_stashed(rc, unsettled->seq);

	*committed = is_proven(&rc->decisions, unsettled->seq);
	if (*committed)
		return QC_OK;
	if ((stashed != NULL && stashed->wal.xid == unsettled->xid) || unsettled->seq <= rc->r->st->confirmed_seq)
		return hooks->xid_committed(hooks->context, unsettled->xid, committed, err);
	return QC_OK;
}

QcStatus
qc_recover_decide(QcRecovery *rc, QcError *err)
{
	QcState    *st = rc->r->st;
	QcRef		next;

	if (rc->decisions.nproven > 1)
		qsort(rc->decisions.proven, rc->decisions.nproven, sizeof(uint64_t), qc_compare_u64);
	for (QcRef ref = st->unsettled.head; ref != 0; ref = next)
	{
		QcUnsettled	   *unsettled = QC_AT(st, QcUnsettled, ref);
		bool		committed;
		QcStatus	status;

		next = unsettled->all.next;
		if (unsettled->xid == 0 || unsettled->decided != 0)
			continue;
		status = verdict(rc, unsettled, &committed, err);
		if (status != QC_OK)
			return status;
		rc->r->committed += committed;
		rc->r->aborted += !committed;
		qc_settle(st, unsettled, committed, rc->r->redo_end, rc->r->monotonic);
	}
	return QC_OK;
}
