/*
 * rescue.c
 *		Finding the entries behind a damaged one that only the logs have (doc/internals/protocol.md, R15).
 *
 * Every replay needs logs without holes. So a start cuts them at the damaged entry, and appends the
 * later ones again: from the stash if it carries them, and otherwise from a file into which they are
 * copied before the cut (rescue_file.c). The seqs that neither has become void.
 *
 * One walk over the logs serves the survey, the rehearsal and the copy, so all three see the same
 * entries. It goes up to the last required entry, and on while whole entries follow without a gap.
 */
#include "core/recover/recover_int.h"

#include <stdlib.h>
#include <string.h>

#include "core/base/mutant.h"
#include "core/format/options.h"

/* Note if the entry makes a queue local, whose work the WAL does not have. */
static void
rescue_note_local_queue(QcRescue *rescue, const QcEntry *entry)
{
	QcReader	r = entry->effects;
	QcEffect	effect;
	QcOptions	options;

	while (qc_effect_get(&r, &effect, NULL) == QC_OK)
	{
		QcStr		text = effect.kind == QC_EFFECT_QUEUE_CREATE ? effect.u.queue_create.options : effect.u.queue_alter.options;

		if ((effect.kind == QC_EFFECT_QUEUE_CREATE || effect.kind == QC_EFFECT_QUEUE_ALTER) &&
			qc_options_get(text.bytes, text.len, &options, NULL) == QC_OK && options.value[QC_OPT_REPLICATION] == QC_REPLICATION_NONE)
			rescue->has_local_queue = true;
	}
}

/* Set *stashed to the stash's record of this seq, or to NULL. */
static QcStatus
rescue_find_stashed(QcRecovery *rc, uint64_t seq, const QcStashEntry **stashed, QcError *err)
{
	QcStatus	status = qc_stashed_from(rc, seq, stashed, err);

	if (status != QC_OK || (*stashed != NULL && (*stashed)->seq != seq))
		*stashed = NULL;
	return status;
}

/*
 * Count an entry that the logs lack, unless the stash carries it. If the WAL of a replicating server
 * covers the seq and has no record, the entry was about local queues or the log itself, or was never
 * acknowledged.
 */
static QcStatus
rescue_note_missing(QcRecovery *rc, QcRescue *rescue, uint64_t seq, bool *is_carried, QcError *err)
{
	const QcStashEntry *stashed;
	QcStatus	status = rescue_find_stashed(rc, seq, &stashed, err);

	*is_carried = stashed != NULL && stashed->wal.nparts > 0;
	if (*is_carried && !rc->rehearsing && qc_parcel_open(&rc->parcel, &stashed->wal, NULL) == QC_OK)
		rescue_note_local_queue(rescue, &rc->parcel.entry);
	if (*is_carried || rescue->is_surveyed)
		return status;
	if (stashed == NULL && rc->r->st->replicating && rc->cover.chain != 0 && seq > rc->cover.needed)
		rescue->untravelled++;
	else
		rescue->lost++;
	return status;
}

/* Pass over the missing seqs below `end`. */
static QcStatus
rescue_skip_missing(QcRecovery *rc, uint64_t end, QcError *err)
{
	bool		is_carried;
	QcStatus	status = QC_OK;

	while (rc->rescue.expected < end && status == QC_OK)
		status = rescue_note_missing(rc, &rc->rescue, rc->rescue.expected++, &is_carried, err);
	return status;
}

/*
 * Can the entry be kept without some of its message records? That needs its effects. If one of them
 * moved messages, the lost copy would take its original along, so such an entry is lost whole.
 */
static bool
rescue_can_trim(const QcWhole *whole)
{
	QcReader	r = whole->entry.effects;
	QcEffect	effect;

	if (whole->part == NULL || whole->part->end != QC_KIND_ENTRY || whole->entry.nlogs == 0)
		return false;
	while (qc_effect_get(&r, &effect, NULL) == QC_OK)
	{
		if (effect.kind == QC_EFFECT_DEAD || effect.kind == QC_EFFECT_FIRE || effect.kind == QC_EFFECT_REDRIVE ||
			effect.kind == QC_EFFECT_FINISH || effect.kind == QC_EFFECT_QUEUE_DROP || effect.kind == QC_EFFECT_VOID)
			return false;
	}
	return qc_reader_left(&r) == 0;
}

/* Put the WAL record of the current bundle into rescue.body. The survey needs none. */
static QcStatus
rescue_encode(QcRecovery *rc, const QcWhole *whole, QcError *err)
{
	QcWalEntry	wal = {.epoch = whole->solo ? 0 : whole->part->epoch, .xid = whole->entry.xid};
	QcWriter	w;
	QcStatus	status;

	if (!rc->rescue.is_surveyed)
		return QC_OK;
	status = qc_resend_encode(rc, whole, &wal, &w, err);
	free(rc->rescue.body);
	rc->rescue.body = w.buf;
	rc->rescue.body_len = (uint32_t) w.len;
	return status;
}

/* Account for the current bundle. Returns QC_NOTFOUND unless the rescue must keep it. */
static QcStatus
rescue_take(QcRecovery *rc, QcBundleState state, const QcWhole *whole, QcError *err)
{
	uint64_t	seq = rc->bundle.seq;
	const QcStashEntry *stashed;
	bool		is_carried;
	QcStatus	status;

	/* The logs may have the first entry whole, if replay has refused it. */
	if (state == QC_BUNDLE_WHOLE && seq != rc->rescue.from)
	{
		rc->rescue.expected = whole->last + 1;
		rescue_note_local_queue(&rc->rescue, &whole->entry);
		status = rescue_find_stashed(rc, seq, &stashed, err);
		if (status != QC_OK || (stashed != NULL && stashed->wal.nparts > 0) || QC_MUTATED(QC_MUTANT_RESCUE_KEEPS_NOTHING))
			return status != QC_OK ? status : QC_NOTFOUND;
		return rescue_encode(rc, whole, err);
	}
	rc->rescue.expected = seq + 1;
	status = rescue_note_missing(rc, &rc->rescue, seq, &is_carried, err);
	if (status != QC_OK || is_carried)
		return status != QC_OK ? status : QC_NOTFOUND;
	if (state != QC_BUNDLE_WHOLE && rescue_can_trim(whole))
		return rescue_encode(rc, whole, err);
	status = qc_losses_add_bundle(rc, err);
	return status != QC_OK ? status : QC_NOTFOUND;
}

/*
 * Does the walk end before the current bundle? Above the required entries it ends as pass 1 does.
 * Ragged logs are trusted only up to the entries that the stash has.
 */
static bool
rescue_ends_here(const QcRecovery *rc, QcBundleState state)
{
	uint64_t	seq = rc->bundle.seq;
	uint64_t	required = rc->r->required;

	if (seq <= required || seq == rc->rescue.from)
		return false;
	if (qc_recover_is_ragged(rc) && seq > rc->before_wal)
		return true;
	return state != QC_BUNDLE_WHOLE || (seq > rc->rescue.expected && seq > required + 1);
}

/* Judge the next bundle. Returns QC_NOTFOUND if there is nothing to keep, and QC_END after the last. */
static QcStatus
rescue_visit_next(QcRecovery *rc, QcError *err)
{
	QcBundleState state;
	QcWhole		whole;
	const char *why;
	uint64_t	parts_at;
	QcStatus	status = qc_merge_next(rc, err);

	if (status == QC_OK && (parts_at = qc_lineage_parts_at(rc, rc->bundle.seq)) != QC_NO_SEQ)
		return (status = rescue_skip_missing(rc, parts_at, err)) == QC_OK ? QC_END : status;
	if (status == QC_OK && rc->bundle.seq < rc->rescue.expected)
		return QC_NOTFOUND;
	if (status == QC_OK)
		status = qc_bundle_judge(rc, &state, &whole, &why, err);
	if (status == QC_OK && state == QC_BUNDLE_VOID)
		return QC_NOTFOUND;
	if (status == QC_END || (status == QC_OK && rescue_ends_here(rc, state)))
		return (status = rescue_skip_missing(rc, rc->r->required + 1, err)) == QC_OK ? QC_END : status;
	if (status == QC_OK)
		status = rescue_skip_missing(rc, rc->bundle.seq, err);
	if (status == QC_OK && state == QC_BUNDLE_WHOLE && qc_lineage_is_foreign(rc, &whole))
		return QC_END;
	return status == QC_OK ? rescue_take(rc, state, &whole, err) : status;
}

QcStatus
qc_rescue_walk(QcRecovery *rc, QcError *err)
{
	qc_assert(rc->rescue.from == rc->r->end && !rc->rescue.is_stored);
	rc->rescue.expected = rc->rescue.from;
	rc->line.next = rc->line.above;
	return qc_merge_begin(rc, err);
}

QcStatus
qc_rescue_step(QcRecovery *rc, QcError *err)
{
	QcStatus	status;

	do
		status = qc_recover_tick(rc, rc->phase, 0, 0, err);
	while (status == QC_OK && (status = rescue_visit_next(rc, err)) == QC_NOTFOUND);
	return status;
}

QcStatus
qc_rescue_each(QcRecovery *rc, QcStatus (*visit) (QcRecovery *rc, void *context, QcError *err), void *context, QcError *err)
{
	size_t		size = rc->nlogs * sizeof(QcLogTail);
	QcLogTail  *tails = malloc(size);
	QcStatus	status;

	if (tails == NULL)
		return qc_error_no_memory(err);
	memcpy(tails, rc->logs, size);
	status = qc_rescue_walk(rc, err);
	while (status == QC_OK && (status = qc_rescue_step(rc, err)) == QC_OK)
		status = visit == NULL ? QC_OK : visit(rc, context, err);
	qc_merge_end(rc);
	memcpy(rc->logs, tails, size);
	free(tails);
	return status == QC_END ? QC_OK : status;
}

/* Beside a local queue, an entry that the WAL was not meant to have may have been its work. */
static void
rescue_end_survey(QcRescue *rescue)
{
	if (rescue->has_local_queue)
		rescue->lost += rescue->untravelled;
	rescue->is_surveyed = true;
}

QcStatus
qc_rescue_survey_range(QcRecovery *rc, uint64_t first, uint64_t last, QcRescue *survey, QcError *err)
{
	bool		is_carried;
	QcStatus	status = qc_lineage_learn(rc, err);

	*survey = (QcRescue) {.has_local_queue = rc->rescue.has_local_queue || qc_salvage_has_local_queue(rc->r->st)};
	for (uint64_t seq = first; seq <= last && status == QC_OK; seq++)
	{
		status = rescue_note_missing(rc, survey, seq, &is_carried, err);
		if (status == QC_OK)
			status = qc_recover_tick(rc, rc->phase, 0, 0, err);
	}
	rescue_end_survey(survey);
	return status;
}

QcStatus
qc_rescue_survey_lost_end(QcRecovery *rc, QcError *err)
{
	uint64_t	first = rc->rescue.last >= rc->r->end ? rc->rescue.last + 1 : rc->r->end;
	QcStatus	status = qc_lineage_learn(rc, err);
	uint64_t	witnessed = qc_gap_witnessed(rc);
	QcRescue	survey;

	/* The logs of a backup or a follower may end early without any damage. */
	if (status != QC_OK || rc->r->from_backup || rc->following || witnessed < first || witnessed > rc->cover.highest)
		return status;
	status = qc_rescue_survey_range(rc, first, witnessed, &survey, err);
	rc->cover.completes_logs = survey.lost == 0 || QC_MUTATED(QC_MUTANT_LOST_END_TRUSTED);
	return status;
}

QcStatus
qc_rescue_survey(QcRecovery *rc, QcError *err)
{
	QcRescue   *rescue = &rc->rescue;
	QcStatus	status = qc_lineage_learn(rc, err);

	rescue->has_local_queue = qc_salvage_has_local_queue(rc->r->st);
	if (status == QC_OK)
		status = qc_rescue_each(rc, NULL, NULL, err);
	rescue_end_survey(rescue);
	rescue->last = rescue->expected - 1;

	/* The damage may have taken the last confirm, of which the witness knows too. */
	rescue->confirmed = rc->confirmed > qc_gap_witnessed(rc) ? rc->confirmed : qc_gap_witnessed(rc);
	if (rescue->confirmed > rescue->last)
		rescue->confirmed = rescue->last;
	return status;
}
