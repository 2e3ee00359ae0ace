/*
 * warm.c
 *		Adding the older records of active files to the memory index after a start
 *		(core/read/warm.h).
 *
 * The checkpointer does this in short spells between checkpoints. Until it is done, or if memory
 * is short, readers find these records in the files.
 */
#include "pg/worker/checkpoint.h"

#include "utils/memutils.h"

#include "pg/log/flush.h"
#include "pg/base/times.h"
#include "pg/read/fetch.h"
#include "pg/worker/worker.h"

#include "core/read/warm.h"
#include "core/state/walk.h"

#define PAUSE_US	100000		/* how long the worker may be busy with this at a time */

/* The work list of this process; `at` is the next log. */
typedef struct Warming
{
	bool		begun;
	QcWarm	   *logs;			/* the logs to be warmed */
	uint32		nlogs;
	uint32		at;
} Warming;

static Warming warming;

/* List the logs to be warmed. Takes the state lock in shared mode, once for each slice of logs. */
static void
warm_build_work_list(void)
{
	uint64_t	ids[QC_WALK_SLICE];
	Size		max = QC_WALK_SLICE;
	uint32		at = 0;
	uint32		n;

	warming.begun = true;
	warming.logs = MemoryContextAlloc(TopMemoryContext, max * sizeof(QcWarm));
	do
	{
		if (warming.nlogs + QC_WALK_SLICE > max)
		{
			max *= 2;
			warming.logs = repalloc_huge(warming.logs, max * sizeof(QcWarm));
		}
		qlog_lock_state_shared();
		n = qc_log_ids(qlog_state, &at, ids, QC_WALK_SLICE);
		for (uint32 i = 0; i < n; i++)
		{
			if (qc_warm_wanted(qc_log_by_id(qlog_state, ids[i]), &warming.logs[warming.nlogs]))
				warming.nlogs++;
		}
		qlog_unlock_state();
	} while (at < qlog_state->log_ids.nbuckets);
}

/* Read a log's active file without a lock, then index QC_WALK_SLICE records per hold of the state lock. */
static void
warm_log(QlogWorker *worker, QcWarm *warm)
{
	QcReadCache cache;
	QcError		err;
	QcStatus	status;

	qc_error_clear(&err);
	qlog_fetch_cache(&cache);

	/* The records must have been written to the file before they can be read from it. */
	status = qlog_write_noerror(qlog_newest_seq(), &err) ? qc_warm_load(warm, &cache, &err) : err.code;
	if (status != QC_OK && status != QC_MISSING)
		qlog_upkeep_index_failed(worker, warm->log, warm->file, &err, "could not index an active log file");
	if (status == QC_OK)
	{
		qlog_lock_state();
		while (!qlog_worker_shutdown() && qc_warm_step(qlog_state, warm, QC_WALK_SLICE))
			qlog_next_slice();
		qlog_unlock_state();
	}
	qc_warm_end(warm);
	qc_read_end(&cache);
}

bool
qlog_upkeep_warm(QlogWorker *worker)
{
	int64		end = qlog_monotonic() + PAUSE_US;

	if (!warming.begun)
		warm_build_work_list();
	while (warming.at < warming.nlogs)
	{
		if (qlog_worker_shutdown() || qlog_monotonic() > end)
			return true;
		warm_log(worker, &warming.logs[warming.at++]);
	}
	if (warming.logs != NULL)
		pfree(warming.logs);
	warming.logs = NULL;
	return false;
}
