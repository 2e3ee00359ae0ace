/*
 * reread.c
 *		Reading cells from the logs of a running server (reread.h).
 */
#include "core/dedup/reread.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/array.h"
#include "core/dedup/lookup.h"
#include "core/delivery/side_queue.h"
#include "core/read/hashes.h"
#include "core/read/read.h"
#include "core/read/scan.h"
#include "core/state/clock.h"
#include "core/state/walk.h"

/* One pass over the logs. */
typedef struct Reread
{
	QcDedupFiles *files;
	QcFiles    *logs;
	bool		(*go_on) (void);
	uint64_t	from;
	uint64_t	end;
	int64_t		since;			/* only records that were made in [since, before) */
	int64_t		before;
	int64_t		now;
	QcDedupCells *cells;
	uint64_t	partition;		/* of the last record */
	uint8_t		side;			/* ... and its kind */
} Reread;

/* The part of a log that may have ids which count. */
typedef struct Stretch
{
	uint64_t	log;
	int64_t		since;
	uint64_t	file;			/* the active one */
	uint64_t	tail;
} Stretch;

uint32_t
qc_dedup_first_file(const QcState *st, QcFiles *logs, uint64_t log, const uint64_t *ids, uint32_t n, int64_t since,
					int64_t now)
{
	uint32_t	low = 0;
	uint32_t	high = n;

	while (low < high)
	{
		uint32_t	middle = low + (high - low) / 2;
		int64_t		begun;

		/* If a file's time cannot be read, assume that earlier files matter too. */
		if (qc_read_begun_at(logs, log, ids[middle], &begun) && qc_clock_told(st, begun, now) < since)
			low = middle + 1;
		else
			high = middle;
	}
	return low > 0 ? low - 1 : 0;
}

/* Find the partition to which a message's dedup id belongs. Returns 0 for a dead letter, or a delayed message that is gone. */
static uint64_t
reread_find_target(Reread *reread, uint64_t id, uint64_t position)
{
	QcState    *st = reread->files->st;
	const QcPartition *partition;
	const QcSideItem *item;
	uint64_t	target;

	if (id == reread->partition && reread->side != QC_SIDE_DELAY)
		return reread->side == QC_SIDE_NONE ? id : 0;

	/* Side queues never sleep. */
	qc_dedup_lock(reread->files, true);
	partition = qc_resident_by_id(st, id);
	reread->partition = id;
	reread->side = partition != NULL ? partition->side : QC_SIDE_NONE;
	item = reread->side == QC_SIDE_DELAY ? qc_side_find(st, partition, position) : NULL;
	target = reread->side == QC_SIDE_NONE ? id : item != NULL ? item->target : 0;
	qc_dedup_lock(reread->files, false);
	return target;
}

static bool
reread_wants(const Reread *reread, int64_t created_at)
{
	return created_at >= reread->since && qc_clock_told(reread->files->st, created_at, reread->now) < reread->before;
}

/* Take the wanted cells from the content of a .qhsh. */
static QcStatus
reread_hashes(Reread *reread, const uint8_t *bytes, size_t len, QcError *err)
{
	QcState    *st = reread->files->st;
	QcDedupCells *cells = reread->cells;
	QcHashesRecord record;

	for (size_t at = 0; qc_hashes_next(bytes, len, &at, &record);)
	{
		for (uint32_t i = 0; i < record.count && reread_wants(reread, record.created_at); i++)
		{
			const uint8_t *hash;
			const uint8_t *id;
			uint64_t	target;
			QcDedupKey	key;
			QcDedupCell *cell;
			QcStatus	status;

			if (!qc_hashes_id(&record, i, &hash, &id) || (target = reread_find_target(reread, record.partition, record.first + i)) == 0)
				continue;
			key = qc_dedup_key(st, target, hash);
			if (qc_dedup_prefix(key) < reread->from || qc_dedup_prefix(key) >= reread->end)
				continue;
			status = qc_array_grow(&cells->at, &cells->cap, cells->count + 1, sizeof(QcDedupCell), err);
			if (status != QC_OK)
				return status;
			cell = &cells->at[cells->count];
			*cell = (QcDedupCell)
			{
				.key = key, .pushed_at = qc_dedup_time(id, record.created_at), .partition = record.partition,
				.position = (record.first + i) & QC_DEDUP_POSITIONS
			};
			memcpy(cell->id, id, QC_ID_SIZE);
			qc_dedup_lock(reread->files, true);
			cells->count += !qc_dedup_is_void(st, cell, UINT64_MAX, reread->now);
			qc_dedup_lock(reread->files, false);
		}
	}
	return QC_OK;
}

/* Do without a .qhsh, and read the file's records before the offset `limit`. Later ones may be half written. */
static QcStatus
reread_records(Reread *reread, uint64_t log, uint64_t file, uint64_t limit, QcError *err)
{
	QcHashesBuild build = {0};
	const uint8_t *bytes;
	size_t		len;
	QcScan		scan;
	QcStatus	taken = QC_END;
	QcStatus	status = qc_scan_begin(&scan, reread->logs, log, file, QC_FILE_HEADER_SIZE, err);

	if (status != QC_OK)
		return status;
	while ((status = qc_scan_next(&scan, err)) == QC_OK && qc_scan_file(&scan) == file && scan.position < limit)
		if ((status = qc_hashes_add(&build, scan.position, qc_scan_bytes(&scan), &scan.record, err)) != QC_OK)
			break;
	if (status == QC_END && scan.end != QC_SCAN_CLEAN && qc_scan_file(&scan) == file && scan.position < limit)
	{
		*err = scan.fault;
		status = QC_DAMAGED;
	}
	qc_scan_end(&scan);

	/* Reclaim may have removed the next file, to which the scan has moved on. */
	if (status == QC_END || status == QC_MISSING)
		status = QC_OK;
	if (status == QC_OK || status == QC_DAMAGED)
		taken = qc_hashes_seal(&build, file, 0, &bytes, &len, err);
	if (taken == QC_OK)
		taken = reread_hashes(reread, bytes, len, err);
	qc_hashes_free(&build);
	return status == QC_OK ? taken : status;
}

/* Take the wanted cells of a file, from its .qhsh if it is closed and has one. */
static QcStatus
reread_file(Reread *reread, const Stretch *stretch, uint64_t file, QcError *err)
{
	bool		closed = file < stretch->file;
	uint8_t    *bytes = NULL;
	size_t		len;
	QcStatus	status;

	if (closed && qc_hashes_read(reread->logs, stretch->log, file, &bytes, &len, err) == QC_OK)
		status = reread_hashes(reread, bytes, len, err);
	else
		status = reread_records(reread, stretch->log, file, closed ? UINT64_MAX : stretch->tail, err);
	free(bytes);
	return status;
}

QcStatus
qc_dedup_reread_file(QcDedupFiles *files, QcFiles *logs, const QcLog *log, uint64_t file, int64_t since, int64_t before,
					 int64_t now, QcDedupCells *cells, QcError *err)
{
	Reread		reread = {.files = files, .logs = logs, .end = QC_PREFIX_END, .since = since, .before = before, .now = now, .cells = cells};

	return reread_file(&reread, &(Stretch) {log->id, since, log->file, log->tail}, file, err);
}

/* A file or a log that vanishes meanwhile had no id that counts, or reclaim would have kept it. */
static QcStatus
reread_log(Reread *reread, const Stretch *stretch, QcError *err)
{
	QcFiles    *logs = reread->logs;
	uint64_t   *ids;
	uint32_t	n;
	QcStatus	status = qc_dir_files(logs->io, logs->layout, stretch->log, &ids, &n, err);

	if (status != QC_OK)
		return err->sys_errno == ENOENT ? QC_OK : status;
	while (n > 0 && ids[n - 1] > stretch->file)
		n--;
	for (uint32_t i = qc_dedup_first_file(reread->files->st, logs, stretch->log, ids, n, stretch->since, reread->now);
		 i < n && (status == QC_OK || status == QC_MISSING); i++)
	{
		if (reread->go_on != NULL && !reread->go_on())
			status = qc_error_set(err, QC_INTERRUPTED, "reading the logs was interrupted");
		else
			status = reread_file(reread, stretch, ids[i], err);
	}
	free(ids);
	return status == QC_MISSING ? QC_OK : status;
}

/* Find the next queue after *id that may have ids which count. Returns false if there is none. */
static bool
reread_next_queue(const Reread *reread, uint64_t *id, Stretch *stretch, uint64_t *seq)
{
	QcState    *st = reread->files->st;
	const QcQueue *queue;

	stretch->log = 0;
	do
	{
		const QcLog *log;

		qc_dedup_lock(reread->files, true);
		queue = qc_queue_after(st, *id);
		log = queue != NULL && queue->state != QC_QUEUE_DEAD ? qc_log_by_id(st, queue->log_id) : NULL;
		if (log != NULL && qc_dedup_may_linger(st, queue))
			*stretch = (Stretch) {log->id, 0, log->file, log->tail};
		else if (log != NULL && qc_clock_told(st, queue->last_dedup, reread->now) >= qc_dedup_since(queue, reread->now))
			*stretch = (Stretch) {log->id, qc_clock_earliest(st, qc_dedup_since(queue, reread->now)), log->file, log->tail};
		*id = queue != NULL ? queue->id : *id;
		*seq = st->seq;
		qc_dedup_lock(reread->files, false);
	} while (queue != NULL && stretch->log == 0);
	return queue != NULL;
}

/* By log, and the longest stretch of a shared log first. */
static int
reread_compare(const void *a, const void *b)
{
	const Stretch *left = a;
	const Stretch *right = b;

	return left->log != right->log ? (left->log < right->log ? -1 : 1) : (left->since > right->since) - (left->since < right->since);
}

QcStatus
qc_dedup_reread(QcDedupFiles *files, QcFiles *logs, QcWriteLogs write_logs, bool (*go_on) (void),
				uint64_t from, uint64_t end, int64_t now, QcDedupCells *cells, QcError *err)
{
	Reread		reread = {.files = files, .logs = logs, .go_on = go_on, .from = from, .end = end, .before = INT64_MAX, .now = now, .cells = cells};
	Stretch    *stretches = NULL;
	uint32_t	n = 0;
	uint32_t	cap = 0;
	uint64_t	queue = 0;
	uint64_t	seq = 0;
	QcStatus	status;

	while ((status = qc_array_grow(&stretches, &cap, n + 1, sizeof(Stretch), err)) == QC_OK &&
		   reread_next_queue(&reread, &queue, &stretches[n], &seq))
		n++;
	if (status == QC_OK && !write_logs(seq, err))
		status = err->code;
	if (status == QC_OK)
		qsort(stretches, n, sizeof(Stretch), reread_compare);
	for (uint32_t i = 0; i < n && status == QC_OK; i++)
		if (i == 0 || stretches[i].log != stretches[i - 1].log)
			status = reread_log(&reread, &stretches[i], err);
	free(stretches);
	return status;
}
