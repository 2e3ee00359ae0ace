/*
 * lookup.h
 *		Finding the message that holds a dedup id.
 *
 * A cell counts if it is within its queue's window and the state still vouches for the push at
 * its place. A rollback or a cancel thus frees an id without touching a cell, on a standby too.
 * Retention and purges do not, because their ranges are gone and not undone (core/state/range.h).
 * The cell of a delayed message counts while the message waits. Its copy gets a new cell.
 *
 * Beyond the window a cell is *lingering*: it counts only while its message is unfinished. With
 * dedup_until = done, all cells are. Once a cell is found void it may be dropped, so a seek that
 * revives the message need not revive the id.
 */
#ifndef QC_DEDUP_LOOKUP_H
#define QC_DEDUP_LOOKUP_H

#include "core/dedup/run_file.h"

#define QC_DEDUP_LIST QC_DEDUP_NAME "/LIST"
#define QC_DEDUP_DEPTH 16		/* so many cells of one key are kept in a run, and passed by a
								 * lookup */

typedef enum QcDedupVerdict
{
	QC_DEDUP_VOID,				/* it does not count, and never will */
	QC_DEDUP_TAKEN,
	QC_DEDUP_UNSETTLED,			/* its entry may yet be rolled back */
	QC_DEDUP_FREED,				/* neither it nor an older cell of the key counts */
	QC_DEDUP_ASLEEP,			/* only the rows of its partition could tell */
	QC_DEDUP_PASSED				/* it counts, but this lookup seeks another */
} QcDedupVerdict;

/* The answer of a lookup. */
typedef struct QcDedupTwin
{
	QcDedupVerdict verdict;		/* VOID, TAKEN or UNSETTLED */
	QcDedupCell cell;			/* unless VOID */
	uint64_t	seq;			/* its entry is no later; 0 if that is from before the start */
	bool		lingers;		/* unless VOID: it counts only while its message is unfinished */
	bool		met_void;		/* the lookup has passed a cell of the key that does not count */
} QcDedupTwin;

/* The messages that a lookup of an unfinished one leaves out. */
typedef struct QcDedupPassed
{
	int64_t		before;			/* all whose ids were made before this time, in microseconds */
	uint32_t	count;
	uint8_t		ids[QC_DEDUP_DEPTH][QC_ID_SIZE];
} QcDedupPassed;

/*
 * May a cell be dropped? `number` is its number in the ring, or the last one of its run. The caller
 * holds the state lock.
 */
extern bool qc_dedup_is_void(QcState *st, const QcDedupCell *cell, uint64_t number, int64_t now);

/*
 * Find the newest cell of a key that counts. `window` can shorten the queue's, but not lengthen it.
 * Cells with numbers below `since` are known to be void; pass 0, or the ring's head at an earlier
 * lookup that has found nothing.
 *
 * A redrive gives its message a new cell, which may hide another unfinished message with the id. To find
 * that, repeat the lookup in the same hold with `passed`. These messages are then left out, and so are
 * finished ones, unless their cells have come meanwhile.
 *
 * The caller holds the state lock exclusively. It may be released meanwhile, but the answer is that
 * of the hold in which the function returns. The errors are those of qc_run_read and of rousing.
 */
extern QcStatus qc_dedup_find(QcDedupFiles *files, QcDedupKey key, uint64_t since, int64_t now, int64_t window,
							  const QcDedupPassed *passed, QcDedupTwin *twin, QcError *err);

/*
 * Reading a run has failed with this status. If that shows damage, mark the run for qc_runs_mend,
 * and keep a start from using it. Returns false if the run was merged into another one meanwhile.
 * Takes the state lock.
 */
extern bool qc_dedup_blame(QcDedupFiles *files, const QcDedupRun *run, QcStatus status);

#endif							/* QC_DEDUP_LOOKUP_H */
