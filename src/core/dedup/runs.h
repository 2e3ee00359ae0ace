/*
 * runs.h
 *		Writing the runs of dedup ids, and finding them again at a start.
 *
 * The ring is spilled into a new run when it is half full. Runs are merged in tiers of about four,
 * and a run is rewritten when half of its cells are void. Only void cells are dropped, and the
 * oldest of a key that has many. Merges and refreshes of the filter go by ranges of prefixes, so
 * each step is short. Newer runs are merged between the steps of a long merge, or they would pile up
 * and slow the lookups.
 *
 * The file LIST names the runs. A start keeps those that are of its own history and reflect no entry
 * after the checkpoint's mark, since later entries can be lost. A merged run therefore replaces
 * such runs only after the next checkpoint, and after a base backup that can use them.
 *
 * A damaged run is mended by a merge of all runs, which takes the ranges that it cannot read from
 * the logs.
 *
 * These functions are called without the state lock, by one process at a time.
 */
#ifndef QC_DEDUP_RUNS_H
#define QC_DEDUP_RUNS_H

#include "core/dedup/lookup.h"

#define QC_RUNS_SAMPLE_US 5000000	/* between searches for runs that are half void */

/* The content of LIST, in the machine's byte order. */
typedef struct QcRunList
{
	uint64_t	checksum;		/* of the rest */
	char		magic[8];
	uint64_t	directory_id;	/* salts the keys */
	uint64_t	node_id;
	uint64_t	nruns;
	QcDedupRun	runs[QC_RUNS_MAX];
} QcRunList;

/*
 * Take over the runs that can be trusted, and remove all others. The filter lets every key pass
 * until qc_runs_work has refreshed it, so this reads no cell.
 */
extern QcStatus qc_runs_open(QcDedupFiles *files, uint64_t node_id, uint64_t mark, int64_t now, QcError *err);

/* The runs have the ids of all records that were created before this time. */
extern int64_t qc_runs_cover(const QcState *st);

/* Take one step towards an empty ring: spill it, or go on merging if there are too many runs. */
extern QcStatus qc_runs_make_room(QcDedupFiles *files, int64_t now, QcError *err);

/* Take one step towards mending the damaged runs. Returns QC_END if there is none. */
extern QcStatus qc_runs_mend(QcDedupFiles *files, int64_t now, QcError *err);

/* Take one step of the work that is due. Returns QC_END if there is none. */
extern QcStatus qc_runs_work(QcDedupFiles *files, int64_t now, QcError *err);

#endif							/* QC_DEDUP_RUNS_H */
