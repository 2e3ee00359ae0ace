/*
 * merged_prune.c
 *		A round of pruning, in steps that each read at most one file or one directory. The contract is in merged_prune.h.
 */
#include "core/read/merged_prune.h"

#include <stdlib.h>

#include "core/base/mutant.h"
#include "core/read/merged_int.h"

/* What the next step does with the current merged index. */
typedef enum PruneStep
{
	PRUNE_CHOOSE,				/* compare its size with the number of its files */
	PRUNE_COUNT,				/* count the records of one file */
	PRUNE_COLLECT,				/* add the cells of one file to the draft */
	PRUNE_WRITE
} PruneStep;

/* A round under way: the directory as it was listed, and the progress with the current index. */
struct QcPruneRound
{
	QcMergedList list;
	QcMergedFiles files;
	uint32_t	current;		/* in `list` */
	PruneStep	step;
	uint32_t	from;			/* the files of the current index, as positions in `files` */
	uint32_t	to;
	uint32_t	next;			/* the file of the next step */
	uint64_t	needed_from;	/* the index is not stale if its files have this many records */
	uint64_t	records;		/* counted so far */
	QcMergedDraft draft;
};

static void
prune_next_index(QcPruneRound *round)
{
	qc_assert(round->current < round->list.n);
	free(round->draft.bytes);
	round->draft = (QcMergedDraft) {0};
	round->current++;
	round->step = PRUNE_CHOOSE;
}

/* Begin to count the records under the current index, unless it is clearly not stale. */
static QcStatus
prune_choose(const QcMergedMake *make, const QcPrune *prune, QcError *err)
{
	QcPruneRound *round = prune->round;
	const QcMergedIndex *merged = &round->list.merged[round->current];

	/* An index over a file that is not closed is outdated, and qc_merged_make removes it. */
	uint64_t	cells = merged->last < make->active ? qc_merged_cells(make, merged) : 0;
	QcStatus	status;

	qc_assert(round->step == PRUNE_CHOOSE);
	round->needed_from = cells > prune->slack ? (cells - prune->slack) / QC_PRUNE_RATIO : 0;
	if (round->needed_from == 0)
	{
		prune_next_index(round);
		return QC_OK;
	}
	status = qc_merged_find_files(make, merged, &round->files, &round->from, &round->to, err);
	if (status != QC_OK)
		return status;

	/*
	 * An index that ends before the oldest file is about to be removed. And since reclaim deletes
	 * a file without records, an index over many files is not stale, which spares opening them.
	 */
	if (round->to == 0 || round->to - round->from >= round->needed_from)
	{
		prune_next_index(round);
		return QC_OK;
	}
	round->step = PRUNE_COUNT;
	round->next = round->from;
	round->records = 0;
	return QC_OK;
}

static void
prune_count(const QcMergedMake *make, QcPruneRound *round)
{
	qc_assert(round->next <= round->to);
	if (round->records >= round->needed_from)
		prune_next_index(round);
	else if (round->next < round->to)
		round->records += qc_merged_records(make, round->files.ids[round->next++]);
	else
	{
		round->step = PRUNE_COLLECT;
		round->next = round->from + (QC_MUTATED(QC_MUTANT_PRUNE_SKIPS_FILE) && round->from < round->to);
	}
}

static QcStatus
prune_collect(const QcMergedMake *make, QcPruneRound *round, QcError *err)
{
	const QcMergedIndex *merged = &round->list.merged[round->current];
	QcStatus	status;

	qc_assert(round->next <= round->to);
	if (round->next == round->to)
	{
		qc_merged_sort(&round->draft);
		round->step = PRUNE_WRITE;
		return QC_OK;
	}
	status = qc_merged_add_file(make, merged, round->files.ids[round->next++], &round->draft, err);
	if (status != QC_NOTFOUND)
		return status;

	/*
	 * The new index would hide the records of a file whose .qidx cannot be read, so the old one
	 * stays.
	 */
	prune_next_index(round);
	return QC_OK;
}

static QcStatus
prune_write(const QcMergedMake *make, QcPrune *prune, QcError *err)
{
	QcPruneRound *round = prune->round;
	QcStatus	status = qc_merged_write(make, &round->list.merged[round->current], &round->draft, err);

	if (status == QC_OK)
		prune->pruned++;
	prune_next_index(round);
	return status;
}

static QcStatus
prune_step(const QcMergedMake *make, QcPrune *prune, QcError *err)
{
	switch (prune->round->step)
	{
		case PRUNE_CHOOSE:
			return prune_choose(make, prune, err);
		case PRUNE_COUNT:
			prune_count(make, prune->round);
			return QC_OK;
		case PRUNE_COLLECT:
			return prune_collect(make, prune->round, err);
		default:
			return prune_write(make, prune, err);
	}
}

QcStatus
qc_merged_prune(const QcMergedMake *make, QcPrune *prune, QcError *err)
{
	QcStatus	status = QC_OK;

	if (prune->round == NULL)
	{
		prune->round = calloc(1, sizeof(QcPruneRound));
		if (prune->round == NULL)
			return qc_error_no_memory(err);
		status = qc_merged_list(make->files, make->log, &prune->round->list, err);
	}
	while (status == QC_OK && prune->round->current < prune->round->list.n)
	{
		status = prune_step(make, prune, err);
		if (status == QC_OK && !make->go_on(make->context))
			return QC_END;
	}
	qc_merged_prune_cancel(prune);
	return status;
}

void
qc_merged_prune_cancel(QcPrune *prune)
{
	if (prune->round == NULL)
		return;
	free(prune->round->list.merged);
	free(prune->round->files.ids);
	free(prune->round->draft.bytes);
	free(prune->round);
	prune->round = NULL;
}
