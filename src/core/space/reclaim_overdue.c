/*
 * reclaim_overdue.c
 *		The bound in time: when a file's unneeded records are overdue, and how many files a pass takes.
 *
 * These functions only choose files. What may be removed from a file is decided as for any other.
 * All of them are called without a lock.
 *
 * Reclaim must remove a record that nobody needs any more within a timeout (reclaim.h). A file's
 * "clean_at" is the last time at which the file is known to have had no such record. Half of the
 * timeout later the file is "overdue", and a pass of reclaim seals or rewrites it.
 */
#include "core/space/reclaim_int.h"

#include "core/base/mutant.h"

/* The files that become overdue together are spread over this fraction of the timeout. */
#define SPREAD		8

/* No age is taken to be greater than this, so that a damaged timestamp cannot overflow a sum. */
#define AGE_MAX_US	(UINT64_C(1) << 60)

/*
 * Convert a record's wall-clock timestamp to the monotonic clock, by subtracting the record's age
 * from the start of the pass. The result may be negative.
 */
int64_t
qc_reclaim_pushed_at(const QcReclaimPass *pass, int64_t created_at)
{
	uint64_t	now = (uint64_t) pass->now;
	uint64_t	then = (uint64_t) created_at;

	/*
	 * A time in the future means that the clock was set back. Waiting for that time could take
	 * years, so the distance counts as age in both directions.
	 */
	uint64_t	age = created_at <= pass->now ? now - then : then - now;

	return pass->began - (int64_t) (age < AGE_MAX_US ? age : AGE_MAX_US);
}

/*
 * Return the new clean_at of the file that was just scanned. `known` is its previous clean_at.
 *
 * If all records are needed, the result is the start of this pass. Otherwise it is the push time
 * of the oldest unneeded record, because a record cannot be unneeded before its push. The result
 * is never earlier than `known`.
 */
int64_t
qc_reclaim_clean_at(const QcReclaimPass *pass, int64_t known)
{
	const QcLiveness *look = &pass->look;
	int64_t		oldest = pass->began;

	for (uint32_t i = 0; i < look->index->count; i++)
	{
		QcIdxEntry	entry;
		int64_t		pushed_at;

		/* Only the records that the scan has found unneeded count. */
		if (look->answers[i] != QC_LIVE_NOT)
			continue;
		qc_idx_entry_decode(look->index->bytes + QC_IDX_HEADER_SIZE + (size_t) i * QC_IDX_ENTRY_SIZE, &entry);
		pushed_at = qc_reclaim_pushed_at(pass, entry.created_at);
		if (pushed_at < oldest)
			oldest = pushed_at;
	}
	return oldest > known ? oldest : known;
}

/* Has half of the timeout passed since the file was last known to have no unneeded record? */
bool
qc_reclaim_is_overdue(const QcReclaimPass *pass, int64_t clean_at)
{
	if (QC_MUTATED(QC_MUTANT_NEVER_OVERDUE))
		return false;
	return clean_at <= pass->began - pass->r->timeout_us / 2;
}

/*
 * Return how many overdue files this pass may seal, and how many it may rewrite. The limit spreads
 * the work over many passes if many files become overdue together.
 */
uint32_t
qc_reclaim_overdue_max(const QcReclaimPass *pass)
{
	const QcReclaim *r = pass->r;
	int64_t		period = r->timeout_us / SPREAD;
	uint64_t	files = 0;
	double		share;

	if (period == 0)
		return pass->budget->files;

	/* Count the files of all logs. The 1 is for each log's active file. */
	for (uint32_t i = 0; i < r->nlogs; i++)
		files += r->logs[i].nfiles + 1;

	/*
	 * To handle all files within `period`, this pass must take the fraction that corresponds to
	 * the time since the last pass. Add one so that it is never 0, and stay within the pass's
	 * budget.
	 */
	share = 1 + (double) files * (double) (pass->began - r->last_began) / (double) period;
	return share < pass->budget->files ? (uint32_t) share : pass->budget->files;
}
