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

#include "pg/commit/flush.h"
#include "pg/base/times.h"
#include "pg/message/fetch.h"
#include "pg/shared/io.h"
#include "pg/worker/worker.h"

#include "core/read/warm.h"

#define PAUSE_US	100000		/* how long the worker may be busy with this at a time */
#define STEP		200			/* records added in one hold of the state lock */

/* The work list of this process; `at` is the next log. */
typedef struct Warming
{
	bool		begun;
	QcWarm	   *logs;			/* the logs to be warmed */
	uint32		nlogs;
	uint32		at;
} Warming;

static Warming warming;

/*
 * List the logs to be warmed. Returns false if their number, left in nlogs, exceeds max. Takes the
 * state lock in shared mode.
 */
static bool
warm_list_logs(uint32 max)
{
	uint32		n = 0;

	qlog_lock_state_shared();
	for (QcLog *log = QC_AT(qlog_state, QcLog, qlog_state->logs); log != NULL;
		 log = QC_AT(qlog_state, QcLog, log->next))
	{
		QcWarm		warm;

		if (qc_warm_wanted(log, &warm) && n++ < max)
			warming.logs[n - 1] = warm;
	}
	qlog_unlock_state();
	warming.nlogs = n;
	return n <= max;
}

/* Build the work list. Its array is enlarged outside the state lock until all logs fit. */
static void
warm_build_work_list(void)
{
	uint32		max = 0;

	warming.begun = true;
	while (!warm_list_logs(max))
	{
		max = warming.nlogs;
		if (warming.logs != NULL)
			pfree(warming.logs);
		warming.logs = MemoryContextAlloc(TopMemoryContext, max * sizeof(QcWarm));
	}
}

/* Read a log's active file without a lock, then index STEP records per hold of the state lock. */
static void
warm_log(QlogWorker *worker, QcWarm *warm)
{
	QcReadCache cache;
	QcError		err;
	QcStatus	status;
	bool		more;

	qc_error_clear(&err);
	qlog_fetch_cache(&cache);

	/* The records must have been written to the file before they can be read from it. */
	status = qlog_write_noerror(qlog_newest_seq(), &err) ? qc_warm_load(warm, &cache, &err) : err.code;
	if (status != QC_OK && status != QC_MISSING)
		qlog_worker_error(worker, &err, "could not index an active log file");
	for (more = status == QC_OK; more && !qlog_worker_shutdown();)
	{
		qlog_lock_state();
		more = qc_warm_step(qlog_state, warm, STEP);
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
