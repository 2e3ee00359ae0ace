/*
 * reclaim_size.c
 *		The size of the closed files that a log still has, for the views (QcLog.closed_bytes).
 *
 * The sum is not stored. A log adds a file to it when it closes the file, and reclaim subtracts
 * what it frees. After a start, and with each survey of the log, reclaim counts the sum anew from
 * its notes, so no error lasts. All functions here are called without a lock.
 */
#include "core/space/reclaim_int.h"

#include <stdlib.h>

#include "core/dir/dir.h"

#define LOGS_MAX	64			/* ids taken under one hold of the lock */

/* Replace `old_bytes` of the sum with `new_bytes`. Takes the state lock exclusively, unless they are equal. */
static void
size_replace(QcReclaim *r, uint64_t id, uint64_t old_bytes, uint64_t new_bytes)
{
	QcLog	   *log;

	if (old_bytes == new_bytes)
		return;
	qc_reclaim_lock(r);
	log = qc_log_by_id(r->st, id);

	/* A file can be larger than what was added for it, if zeros followed its last record. */
	if (log != NULL)
		log->closed_bytes = (log->closed_bytes > old_bytes ? log->closed_bytes - old_bytes : 0) + new_bytes;
	qc_reclaim_unlock(r);
}

QcStatus
qc_reclaim_count_bytes(QcReclaim *r, QcLogSeen *seen, const QcLogView *view, const uint64_t *files, uint32_t n,
					   QcError *err)
{
	uint64_t	sum = 0;

	qc_assert(seen->log == view->log);
	for (uint32_t i = 0; i < n && files[i] < view->active; i++)
	{
		QcFileSeen *known;
		QcStatus	status = qc_reclaim_file(seen, files[i], &known, err);

		if (status != QC_OK)
			return status;
		if (known->size == 0 && !r->hooks.go_on(r->hooks.context, "looking", i, n))
			return QC_OK;

		/*
		 * Until its first scan, the whole file counts as needed. The scan reports a file that
		 * cannot be opened.
		 */
		if (known->size == 0 && qc_files_size(r->cache->files, view->log, files[i], false, &known->size, NULL) == QC_OK)
			known->live_bytes = known->size;
		sum += known->size;
	}

	/* Files that were closed after the view was copied are in neither figure, so their bytes stay. */
	size_replace(r, view->log, view->closed_bytes, sum);
	return QC_OK;
}

void
qc_reclaim_note_size(QcReclaim *r, uint64_t log, uint64_t file, uint64_t old_size, uint64_t new_size)
{
	QcLogSeen  *seen = qc_reclaim_log(r, log);
	QcFileSeen *known;

	size_replace(r, log, old_size, new_size);
	if (new_size > 0 && seen != NULL && qc_reclaim_file(seen, file, &known, NULL) == QC_OK)
		known->size = known->live_bytes = new_size;
}

/* Count the closed files of one log. A log that cannot be listed is left to the passes, which report it. */
static void
size_measure_log(QcReclaim *r, uint64_t id)
{
	QcFiles    *files = r->cache->files;
	QcLogView	view;
	QcLogSeen  *seen;
	uint64_t   *ids;
	uint32_t	n;

	if (!qc_reclaim_view_log(r, id, &view) || view.active == 1 || qc_reclaim_remember_log(r, id, &seen, NULL) != QC_OK ||
		qc_dir_files(files->io, files->layout, id, &ids, &n, NULL) != QC_OK)
		return;
	(void) qc_reclaim_count_bytes(r, seen, &view, ids, n, NULL);
	free(ids);
}

void
qc_reclaim_measure(QcReclaim *r)
{
	uint64_t	ids[LOGS_MAX];
	uint32_t	at = 0;

	while (at < r->st->log_ids.nbuckets)
	{
		uint32_t	n;

		qc_reclaim_share(r);
		n = qc_log_ids(r->st, &at, ids, LOGS_MAX);
		qc_reclaim_unlock(r);
		for (uint32_t i = 0; i < n; i++)
		{
			if (!r->hooks.go_on(r->hooks.context, "looking", i, n))
				return;
			size_measure_log(r, ids[i]);
		}
	}
}
