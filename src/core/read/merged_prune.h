/*
 * merged_prune.h
 *		Pruning: writing a merged index again, without the cells of records that are gone.
 *
 * One old message keeps its file while all later files are deleted. The merged indexes over these
 * files cannot be removed, because a search would then try each of their numbers. So an index is
 * *stale* if it has more than QC_PRUNE_RATIO cells for each record that is left in its files, plus a
 * slack. It is then written again from the .qidx of those files, under the same name, even if it
 * becomes empty. It has at most one cell for each record afterwards, so the work comes to an end.
 *
 * The sizes of the files decide this, so nothing is stored, and a start needs no knowledge of the past.
 *
 * A *round* examines each merged index of one log once. It can pause after any file, and reclaim may
 * delete or rewrite files meanwhile. That only leaves cells which lead nowhere (doc/internals/protocol.md, K5).
 * Only the process that builds merged indexes may prune them. No lock is needed, and memory comes from malloc.
 */
#ifndef QC_READ_MERGED_PRUNE_H
#define QC_READ_MERGED_PRUNE_H

#include "core/read/merged_index.h"

#define QC_PRUNE_RATIO	4
#define QC_PRUNE_SLACK	120		/* cells that fit into one block, so that pruning them frees
								 * nothing */

typedef struct QcPruneRound QcPruneRound;

/* The pruning of one log. Zero it first, and set the slack. */
typedef struct QcPrune
{
	uint32_t	slack;
	QcPruneRound *round;		/* the paused round, or NULL */
	uint64_t	pruned;			/* counts the indexes that were written */
} QcPrune;

/*
 * Run a round, or go on with the paused one. Returns QC_END if make->go_on has paused it, which is
 * asked after each step. Any other result ends the round. Of `make`, only files, log, active, go_on
 * and context are used.
 */
extern QcStatus qc_merged_prune(const QcMergedMake *make, QcPrune *prune, QcError *err);

/* Give up the paused round, if there is one. */
extern void qc_merged_prune_cancel(QcPrune *prune);

#endif							/* QC_READ_MERGED_PRUNE_H */
