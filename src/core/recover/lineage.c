/*
 * lineage.c
 *		Lineage: do checkpoint and logs belong to the history that the WAL tells of?
 *
 * An epoch is one server's term on one timeline.  The entry that begins it is in the WAL, so every server of its line gets it, and
 * its seq is above every seq that the WAL had told of before.  Epochs follow one another as their WAL records do, by LSN; one that
 * begins at or below the first seq of an older one has put an end to that too.  What belongs to the line is known from these alone:
 *
 *	 - a checkpoint that reaches to the first seq of an epoch of the stash without knowing it has taken in what others replaced, as
 *	   has one that knows an epoch of a timeline, or a commit, which are not in this server's history
 *	 - logs that hold anything at or above the first seq of such an epoch, and not that epoch, are the line's up to there only
 *
 * That is the state of a server that has been primary and now follows, or followed, the one that replaced it.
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
	QcLineage	   *line = &rc->line;
	QcStatus	status = qc_array_grow(&line->epochs, &line->cap, line->count + 1, sizeof(QcLineageEpoch), err);

	if (status == QC_OK)
		line->epochs[line->count++] = (QcLineageEpoch)
	{
		epoch->epoch, epoch->first_seq, lsn, epoch->timeline
	};
	return status;
}

static int
compare_lsn(const void *a, const void *b)
{
	const QcLineageEpoch *left = a;
	const QcLineageEpoch *right = b;

	return left->lsn < right->lsn ? -1 : left->lsn > right->lsn;
}

/* In the order of the WAL, each once, without those that a later one has put an end to. */
static void
sort_line(QcLineage *line)
{
	uint32_t	n = 0;

	if (line->count > 1)
		qsort(line->epochs, line->count, sizeof(QcLineageEpoch), compare_lsn);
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
knows(const QcState *st, uint64_t epoch)
{
	for (uint32_t i = 0; i < st->nepochs; i++)
		if (st->epochs[i].epoch == epoch)
			return true;
	return false;
}

/* The oldest epochs are forgotten once there are too many. */
static bool
is_forgotten(const QcState *st, const QcLineageEpoch *epoch)
{
	return st->nepochs == QC_EPOCHS_MAX && epoch->first_seq < st->epochs[0].first_seq;
}

static QcStatus
foreign(QcRecovery *rc, uint64_t seq, QcError *err)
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
	QcLineage	   *line = &rc->line;

	sort_line(line);
	for (uint32_t i = 0; i < st->nepochs; i++)
		if (!qc_lineage_has_timeline(rc, st->epochs[i].timeline))
			return foreign(rc, st->epochs[i].first_seq, err);
	if (st->nepochs > 0 && st->commit_lsn > 0 && st->epochs[st->nepochs - 1].timeline != 0 &&
		!hooks->in_history(hooks->context, st->epochs[st->nepochs - 1].timeline, st->commit_lsn))
		return foreign(rc, rc->r->mark, err);
	line->next = 0;
	while (line->next < line->count && line->epochs[line->next].first_seq <= rc->r->mark)
	{
		const QcLineageEpoch *epoch = &line->epochs[line->next++];

		if (!knows(st, epoch->epoch) && !is_forgotten(st, epoch) && !QC_MUTATED(QC_MUTANT_MARK_OF_ANY_LINE))
			return foreign(rc, epoch->first_seq, err);
	}
	line->above = line->next;
	return QC_OK;
}

/* ---- the logs ---- */

static bool
holds_epoch(const QcBundle *bundle, uint64_t epoch)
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
	QcLineage	   *line = &rc->line;

	for (; line->next < line->count && line->epochs[line->next].first_seq <= last; line->next++)
	{
		const QcLineageEpoch *epoch = &line->epochs[line->next];

		/*
		 * its entry may be what damage has made unreadable: that is for whoever looks for what is
		 * missing
		 */
		if (!holds_epoch(&rc->bundle, epoch->epoch) &&
			!(rc->bundle.seq > epoch->first_seq && qc_merge_suspect(rc, epoch->first_seq) != NULL))
			return epoch->first_seq;
	}
	return QC_NO_SEQ;
}

/* ---- afterwards ---- */

QcStatus
qc_lineage_learn(QcRecovery *rc, QcError *err)
{
	QcStatus	status = QC_OK;

	for (uint32_t i = 0; i < rc->line.count && status == QC_OK; i++)
		if (!is_forgotten(rc->r->st, &rc->line.epochs[i]))
			status = qc_epochs_add(rc, rc->line.epochs[i].epoch, rc->line.epochs[i].first_seq, err);
	return status;
}
