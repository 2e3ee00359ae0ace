/*
 * scrub.c
 *		The scrub duty: checking all closed log files every qlog.scrub_interval.
 *
 * It verifies every record, at the speed of qlog.scrub_rate, and searches the state for messages
 * that no file holds. Findings appear in the view qlog_damage, and once in the server log if the
 * data is still needed. Queues stay in service, since damage affects only the messages at that
 * place (pg/damage/damage.h).
 *
 * A scrub changes nothing on disk and logs no entry. If it is killed, it starts over. Called by
 * duty.c.
 */

#include "pg/worker/duty.h"
#include "postgres.h"

#include "miscadmin.h"
#include "storage/procsignal.h"
#include "utils/memutils.h"

#include "pg/base/args.h"
#include "pg/base/settings.h"
#include "pg/base/times.h"
#include "pg/catalog/list.h"
#include "pg/damage/damage.h"
#include "pg/damage/verify.h"
#include "pg/files/logfiles.h"
#include "pg/files/open_files.h"
#include "pg/shared/snapshot.h"
#include "pg/worker/worker.h"

#include "core/state/log.h"

#define FINDINGS_MAX	64		/* of one file */
#define LOST_MAX		4096	/* records of one place */
#define LOGS_MAX		64		/* ids taken under one hold of the state lock */
#define NAP_US			20000
#define MISSING_MAX		16		/* noted of one queue */

/* A running pass. It is the context of the core's callbacks, which must not raise errors. */
typedef struct Scrub
{
	QlogWorker *worker;
	uint64		log;
	int64		began;			/* monotonic */
	uint64		bytes;			/* read since then */
	uint32		nfindings;
	QcFinding	findings[FINDINGS_MAX];
	uint32		nlost;
	bool		overflow;		/* more was lost than fits */
	QlogLost	lost[LOST_MAX];
	QlogVerify	seen;			/* records of the closed files of this log */
} Scrub;

/* Keep the first FINDINGS_MAX findings. Later ones are dropped, and the check goes on. */
static bool
scrub_note_finding(void *context, const QcFinding *finding)
{
	Scrub	   *scrub = context;

	if (scrub->nfindings < FINDINGS_MAX)
		scrub->findings[scrub->nfindings++] = *finding;
	return true;
}

/* Note an intact record. If memory runs out, only the search for missing messages is skipped. */
static bool
scrub_note_record(void *context, uint64_t partition, uint64_t first, uint32_t count)
{
	Scrub	   *scrub = context;

	if (!scrub->seen.failed)
		(void) qlog_verify_record(&scrub->seen, partition, first, count);
	return true;
}

static bool
scrub_partition_belongs(void *context, uint64_t partition)
{
	return qlog_damage_belongs(((const Scrub *) context)->log, partition);
}

/*
 * Sleep as needed to keep to qlog.scrub_rate, yielding to other duties. Returns false at shutdown.
 */
static bool
scrub_throttle(void *context, uint64_t bytes)
{
	Scrub	   *scrub = context;
	int64		due;

	scrub->bytes += bytes;
	due = scrub->began + (int64) (scrub->bytes * 1000 / ((uint64) qlog_scrub_rate * 1024)) * 1000;
	while (qlog_monotonic() < due && !qlog_worker_shutdown())
	{
		qlog_duty_yield(NAP_US / 1000);
	}
	return !qlog_worker_shutdown();
}

/* Keep a range of lost messages, or set `overflow` if LOST_MAX are kept already. */
static void
scrub_note_lost(void *context, uint64_t partition, uint64_t first, uint32_t count)
{
	Scrub	   *scrub = context;

	scrub->overflow |= scrub->nlost == LOST_MAX;
	if (scrub->nlost < LOST_MAX)
		scrub->lost[scrub->nlost++] = (QlogLost) {partition, first, count};
}

/*
 * Work out which messages a damaged place held and whether any is still needed. Note the place for
 * qlog_damage, and log it if it is new and needed. No lock is held.
 */
static void
scrub_report_finding(Scrub *scrub, const QcFinding *finding)
{
	bool		known;
	bool		needed;
	QcError		err;

	scrub->nlost = 0;
	scrub->overflow = false;
	known = qc_verify_lost(qlog_files(), finding->log, finding->file, finding->foreign ? 0 : finding->position,
						   finding->foreign ? UINT64_MAX : finding->bytes, scrub_note_lost, scrub,
						   &err) == QC_OK && !scrub->overflow;

	/* Records of another log are harmless; only the records that they replace matter. */
	needed = !known && finding->log != 0 && (!finding->foreign || scrub->overflow);

	/* In log 0, entries above the low-water mark are needed, as a start may replay them. */
	if (finding->next_seq == 0 || finding->next_seq > qlog_low_water())
		needed = needed || finding->log == 0;
	for (uint32 i = 0; i < scrub->nlost && !needed; i++)
		needed = qlog_damage_needs(&scrub->lost[i]);
	if (qlog_damage_note(finding, needed) && needed)
		qlog_damage_tell(finding, known && finding->log != 0 ? scrub->lost : NULL, scrub->nlost);
}

/*
 * Verify one closed file and replace its notes in qlog_damage. A file that has vanished is
 * skipped. No lock is held.
 */
static void
scrub_file(Scrub *scrub, uint64 log, uint64 file)
{
	QcVerify	verify = {.files = qlog_files(), .log = log, .file = file, .context = scrub,
		.finding = scrub_note_finding, .record = scrub_note_record, .belongs = scrub_partition_belongs, .progress = scrub_throttle};
	QcError		err;
	QcStatus	status;

	qc_error_clear(&err);
	scrub->log = log;
	scrub->nfindings = 0;
	status = qc_verify_file(&verify, &err);

	/*
	 * The file may have been emptied or replaced while it was read, so confirm by reading it
	 * again.
	 */
	if (status == QC_SHORT || (status == QC_OK && scrub->nfindings > 0))
	{
		scrub->nfindings = 0;
		status = qc_verify_file(&verify, &err);
	}
	if (status == QC_OK && scrub->nfindings > 0 && scrub->findings[scrub->nfindings - 1].by_index &&
		!qlog_verify_ends_early(&scrub->findings[scrub->nfindings - 1]))
		scrub->nfindings--;
	qc_files_forget(qlog_files(), log, file);
	if (status == QC_INTERRUPTED || status == QC_MISSING)
		return;
	if (status != QC_OK)
	{
		qlog_worker_error(scrub->worker, &err, "could not scrub a log file");
		return;
	}
	qlog_damage_forget(log, file);
	for (uint32 i = 0; i < scrub->nfindings; i++)
		scrub_report_finding(scrub, &scrub->findings[i]);
}

/*
 * Fetch the number of a log's active file. Returns false if the log is gone. Takes the state lock
 * in shared mode.
 */
static bool
scrub_active_file(uint64 id, uint64 *active)
{
	const QcLog *log;

	qlog_lock_state_shared();
	log = qc_log_by_id(qlog_state, id);
	if (log != NULL)
		*active = log->file;
	qlog_unlock_state();
	return log != NULL;
}

/* Note the ranges of a queue's messages that no file holds, and warn about new ones. */
static void
scrub_note_missing(Scrub *scrub, uint64 queue)
{
	const QlogVerify *seen = &scrub->seen;

	qlog_verify_queue(&scrub->seen, queue);
	for (uint32 i = 0; i < Min(seen->nmissing, MISSING_MAX); i++)
	{
		const QlogMissing *missing = &seen->missing[i];
		char		name[QLOG_NAME_MAX];
		uint16		len = qlog_verify_partition(missing->partition, name);

		if (!qlog_damage_note_missing(scrub->log, missing->partition, missing->first, missing->end))
			continue;
		ereport(WARNING,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("qlog: messages of a queue are in no file"),
				 errdetail("Log " UINT64_FORMAT ", partition \"%.*s\": " UINT64_FORMAT " messages from position " UINT64_FORMAT " on.",
						   scrub->log, (int) len, name, missing->end - missing->first, missing->first),
				 errhint("The view qlog_damage names the queue. Restore the file before consumers reach the messages, or call qlog_repair(), which restores what the WAL has and discards the rest.")));
	}
}

/*
 * Find the messages of this log that the state lists but no closed file holds. Messages pushed
 * since the scrub of the log began lie in the active file or later, and do not count.
 */
static void
scrub_find_missing(Scrub *scrub)
{
	uint32		n;
	uint64	   *ids = qlog_list_of_log(scrub->log, &n);

	qc_intervals_sort(&scrub->seen.cover);
	qlog_damage_forget(scrub->log, QLOG_DAMAGE_MISSING);
	for (uint32 i = 0; i < n && !scrub->seen.failed && !qlog_worker_shutdown(); i++)
	{
		scrub_note_missing(scrub, ids[i]);
		qlog_worker_interrupts();
	}
	pfree(ids);
}

static void
scrub_begin_log(Scrub *scrub, uint64 log, uint64 active)
{
	QlogVerify *seen = &scrub->seen;

	scrub->log = seen->log = log;
	seen->file = active;
	seen->tail = QC_FILE_HEADER_SIZE;
	seen->cover.n = 0;
	seen->failed = false;
	seen->forgiving = true;
}

/* Verify the closed files of a log, then check for missing files and missing messages. */
static void
scrub_log(Scrub *scrub, uint64 log, uint64 active)
{
	uint32		n;
	uint32		at = 0;
	uint64	   *files = qlog_log_files(log, &n);
	QcFinding	gap;

	scrub_begin_log(scrub, log, active);
	if (log == 0)
		qlog_damage_forget(log, QLOG_DAMAGE_ALL);
	while (n > 0 && files[n - 1] > active)
		n--;
	for (uint32 i = 0; i < n && files[i] < active && !qlog_worker_shutdown(); i++)
		scrub_file(scrub, log, files[i]);
	while (qlog_verify_gap(log, files, n, &at, &gap))
		scrub_report_finding(scrub, &gap);
	if (files != NULL)
		pfree(files);
	if (!qlog_worker_shutdown())
		scrub_find_missing(scrub);
}

/* Forget the damage in files that no longer exist. Takes the damage lock, but not across I/O. */
static void
scrub_forget_deleted_files(void)
{
	QlogDamageNote note;

	for (uint32 i = 0;; i++)
	{
		uint64_t	size;
		bool		found;
		QcError		err;

		LWLockAcquire(&qlog_shared->damage_lock, LW_SHARED);
		found = i < qlog_shared->ndamage;
		if (found)
			note = qlog_shared->damage[i];
		LWLockRelease(&qlog_shared->damage_lock);
		if (!found)
			return;
		qc_files_forget(qlog_files(), note.log, note.file);
		if (note.file == QLOG_DAMAGE_MISSING || note.log == 0 ||
			qc_files_size(qlog_files(), note.log, note.file, false, &size, &err) != QC_MISSING)
			continue;
		qlog_damage_forget(note.log, note.file);
		i--;
	}
}

/* Scrub all logs, yielding to other duties between them. Holds the state lock only briefly. */
static void
scrub_run_pass(Scrub *scrub)
{
	QlogWorker *worker = scrub->worker;
	uint32_t	at = 0;
	uint64_t	ids[LOGS_MAX];
	uint32		n;
	uint64		active;

	qlog_worker_state(worker, "scrub");
	qlog_worker_error(worker, NULL, NULL);
	scrub->began = qlog_monotonic();
	scrub->bytes = 0;
	do
	{
		qlog_lock_state_shared();
		n = qc_log_ids(qlog_state, &at, ids, LOGS_MAX);
		qlog_unlock_state();
		for (uint32 i = 0; i < n && !qlog_worker_shutdown(); i++)
		{
			MemoryContextReset(scrub->seen.context);
			scrub->seen.cover = (QcIntervals) {0};
			scrub->seen.missing = NULL;
			scrub->seen.nmissing = scrub->seen.max_missing = 0;
			if (scrub_active_file(ids[i], &active))
				scrub_log(scrub, ids[i], active);
			qlog_duty_yield(0);
		}
	} while (at < qlog_state->log_ids.nbuckets && !qlog_worker_shutdown());
	MemoryContextReset(scrub->seen.context);
	scrub_forget_deleted_files();
	worker->passes++;
	worker->last_pass_us = qlog_monotonic() - scrub->began;
	worker->last_pass_at = GetCurrentTimestamp();
}

/* Run a pass if qlog.scrub_interval has elapsed since the last one began; 0 disables scrubbing. */
int64
qlog_scrub_step(QlogWorker *row)
{
	static Scrub *scrub = NULL;
	static int64 began;
	int64		left;

	if (scrub == NULL)
	{
		scrub = MemoryContextAllocZero(TopMemoryContext, sizeof(Scrub));
		scrub->worker = row;
		scrub->seen.context = AllocSetContextCreate(TopMemoryContext, "qlog scrub", ALLOCSET_DEFAULT_SIZES);
		began = qlog_monotonic();
	}
	if (qlog_scrub_interval == 0)
		return -1;
	left = qlog_duty_left(began + (int64) qlog_scrub_interval * USECS_PER_SEC);
	if (left > 0)
		return left;
	began = qlog_monotonic();
	scrub_run_pass(scrub);
	qlog_worker_state(row, "idle");
	return qlog_duty_left(began + (int64) qlog_scrub_interval * USECS_PER_SEC);
}
