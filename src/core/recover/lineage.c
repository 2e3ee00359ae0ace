/*
 * lineage.c
 *		Checking that the checkpoint and the logs belong to the history in the WAL.
 *
 * An epoch is one server's term on one timeline. Its first entry is in the WAL, so every following
 * server receives it, and its seq is above all seqs that the WAL mentioned before. Epochs are
 * ordered by the LSNs of these records. An epoch that begins at or below the first seq of an older
 * one replaces that one entirely.
 *
 * A checkpoint is foreign if it reaches the first seq of a stashed epoch without knowing that
 * epoch, or if it knows a timeline or a commit outside this server's history. Logs that reach such
 * a seq without holding the epoch are foreign from there on. Both happen on a former primary that
 * has followed its successor.
 *
 * stash.c collects the epochs and has the checkpoint checked; end.c has the logs checked.
 */
#include "core/recover/recover_int.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/mutant.h"

/* ---- epochs of the stash ---- */

QcStatus
qc_lineage_add(QcRecovery *rc, const QcEpoch *epoch, uint64_t lsn, QcError *err)
{
	QcLineage  *line = &rc->line;
	QcStatus	status = qc_array_grow(&line->epochs, &line->cap, line->count + 1, sizeof(QcLineageEpoch), err);

	if (status == QC_OK)
		line->epochs[line->count++] = (QcLineageEpoch)
	{
		epoch->epoch, epoch->first_seq, lsn, epoch->timeline
	};
	return status;
}

static int
lineage_compare_lsn(const void *a, const void *b)
{
	const QcLineageEpoch *left = a;
	const QcLineageEpoch *right = b;

	return left->lsn < right->lsn ? -1 : left->lsn > right->lsn;
}

/* Sort the epochs by LSN, dropping repeated ones and any that a later epoch has replaced. */
static void
lineage_sort(QcLineage *line)
{
	uint32_t	n = 0;

	qc_assert(line->next == 0 && line->above == 0);
	if (line->count > 1)
		qsort(line->epochs, line->count, sizeof(QcLineageEpoch), lineage_compare_lsn);
	for (uint32_t i = 0; i < line->count; i++)
	{
		QcLineageEpoch epoch = line->epochs[i];

		if (n > 0 && line->epochs[n - 1].epoch == epoch.epoch)
			continue;
		while (n > 0 && line->epochs[n - 1].first_seq >= epoch.first_seq)
			n--;
		line->epochs[n++] = epoch;
	}
	line->count = n;
}

/* ---- the checkpoint ---- */

static bool
lineage_state_has_epoch(const QcState *st, uint64_t epoch)
{
	for (uint32_t i = 0; i < st->nepochs; i++)
		if (st->epochs[i].epoch == epoch)
			return true;
	return false;
}

/* Could the state have forgotten this epoch? It keeps only the newest QC_EPOCHS_MAX. */
static bool
lineage_is_forgotten(const QcState *st, const QcLineageEpoch *epoch)
{
	return st->nepochs == QC_EPOCHS_MAX && epoch->first_seq < st->epochs[0].first_seq;
}

static QcStatus
lineage_reject_checkpoint(QcRecovery *rc, uint64_t seq, QcError *err)
{
	rc->r->foreign_seq = seq;
	return qc_error_set(err, QC_HISTORY,
						"the checkpoint at entry %" PRIu64 " is of another line of history: this server's line parts from it before entry %" PRIu64,
						rc->r->mark, seq);
}

bool
qc_lineage_has_timeline(const QcRecovery *rc, uint32_t timeline)
{
	const QcRecoverHooks *hooks = &rc->r->hooks;

	return timeline == 0 || hooks->in_history(hooks->context, timeline, 0);
}

QcStatus
qc_lineage_check_mark(QcRecovery *rc, QcError *err)
{
	const QcRecoverHooks *hooks = &rc->r->hooks;
	const QcState *st = rc->r->st;
	QcLineage  *line = &rc->line;

	qc_assert(st->seq == rc->r->mark);
	lineage_sort(line);
	for (uint32_t i = 0; i < st->nepochs; i++)
		if (!qc_lineage_has_timeline(rc, st->epochs[i].timeline))
			return lineage_reject_checkpoint(rc, st->epochs[i].first_seq, err);
	if (st->nepochs > 0 && st->commit_lsn > 0 && st->epochs[st->nepochs - 1].timeline != 0 &&
		!hooks->in_history(hooks->context, st->epochs[st->nepochs - 1].timeline, st->commit_lsn))
		return lineage_reject_checkpoint(rc, rc->r->mark, err);
	line->next = 0;
	while (line->next < line->count && line->epochs[line->next].first_seq <= rc->r->mark)
	{
		const QcLineageEpoch *epoch = &line->epochs[line->next++];

		if (!lineage_state_has_epoch(st, epoch->epoch) && !lineage_is_forgotten(st, epoch) && !QC_MUTATED(QC_MUTANT_MARK_OF_ANY_LINE))
			return lineage_reject_checkpoint(rc, epoch->first_seq, err);
	}
	line->above = line->next;
	return QC_OK;
}

/* ---- the logs ---- */

static bool
lineage_bundle_has_epoch(const QcBundle *bundle, uint64_t epoch)
{
	for (uint32_t i = 0; i < bundle->nparts; i++)
		if ((bundle->parts[i].end == QC_KIND_ENTRY || bundle->parts[i].end == QC_KIND_STUB) &&
			bundle->parts[i].epoch == epoch)
			return true;
	return false;
}

uint64_t
qc_lineage_parts_at(QcRecovery *rc, uint64_t last)
{
	QcLineage  *line = &rc->line;

	qc_assert(line->above <= line->next && line->next <= line->count);
	qc_assert(last >= rc->bundle.seq);
	for (; line->next < line->count && line->epochs[line->next].first_seq <= last; line->next++)
	{
		const QcLineageEpoch *epoch = &line->epochs[line->next];

		/* If damage may hide the epoch's entry, leave it to the search for missing seqs. */
		if (!lineage_bundle_has_epoch(&rc->bundle, epoch->epoch) &&
			!(rc->bundle.seq > epoch->first_seq && qc_merge_suspect(rc, epoch->first_seq) != NULL))
			return epoch->first_seq;
	}
	return QC_NO_SEQ;
}

bool
qc_lineage_is_foreign(const QcRecovery *rc, const QcWhole *whole)
{
	QcReader	r = whole->entry.effects;
	QcEffect	effect;

	if (whole->solo)
		return false;
	while (qc_effect_get(&r, &effect, NULL) == QC_OK)
		if (effect.kind == QC_EFFECT_EPOCH && !qc_lineage_has_timeline(rc, effect.u.epoch.timeline))
			return true;
	return false;
}

/* ---- afterwards ---- */

QcStatus
qc_lineage_learn(QcRecovery *rc, QcError *err)
{
	QcStatus	status = QC_OK;

	for (uint32_t i = 0; i < rc->line.count && status == QC_OK; i++)
		if (!lineage_is_forgotten(rc->r->st, &rc->line.epochs[i]))
			status = qc_epochs_add(rc, rc->line.epochs[i].epoch, rc->line.epochs[i].first_seq, err);
	return status;
}
