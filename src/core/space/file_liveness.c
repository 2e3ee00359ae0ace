/*
 * file_liveness.c
 *		Finding the records of a log file that are still needed (file_liveness.h).
 */
#include "core/space/file_liveness.h"

#include <stdlib.h>
#include <string.h>

#include "core/base/mutant.h"
#include "core/read/hashes.h"
#include "core/read/read_int.h"
#include "core/state/walk.h"

void
qc_liveness_init(QcLiveness *scan, QcState *st, QcReadCache *cache, const QcStateLock *lock)
{
	memset(scan, 0, sizeof(*scan));
	scan->st = st;
	scan->cache = cache;
	scan->lock = lock;
}

void
qc_liveness_end(QcLiveness *scan)
{
	free(scan->answers);
	scan->answers = NULL;
	scan->answers_cap = 0;
}

const char *
qc_live_name(QcLive live)
{
	static const char *const names[QC_LIVE_COUNT] = {
		[QC_LIVE_ASK] = "dedup ids",
		[QC_LIVE_DEDUP] = "dedup ids",
		[QC_LIVE_MESSAGE] = "messages",
		[QC_LIVE_HELD] = "leases",
		[QC_LIVE_DELAYED] = "delayed messages",
		[QC_LIVE_DEAD_LETTER] = "dead letters",
		[QC_LIVE_DAMAGED] = "damaged queue",
		[QC_LIVE_UNKNOWN] = "unknown records"
	};

	qc_assert(live < QC_LIVE_COUNT);
	return names[live];
}

/*
 * Load the file's whole index afresh, because a cached one may never have been verified. Returns
 * QC_DAMAGED if the record headers cannot be followed to the end. No lock is held.
 */
static QcStatus
liveness_load_index(QcLiveness *scan, QcError *err)
{
	QcReadCache *cache = scan->cache;
	QcReadIndex *index;
	char		path[QC_PATH_MAX];
	QcStatus	status;

	qc_assert(scan->file != 0);
	qc_read_forget(cache, scan->log, scan->file);
	index = qc_read_slot(cache, scan->log, scan->file);
	index->used = ++cache->clock;
	cache->lacking_file = 0;
	status = qc_files_size(cache->files, scan->log, scan->file, false, &scan->size, err);
	if (status == QC_OK)
		status = qc_read_refresh(cache, index, scan->log, scan->file, err);
	if (status != QC_OK)
		return status;
	scan->index = index;
	scan->checked = cache->lacking_file == 0;
	scan->length = index->length;
	cache->lacking_file = 0;
	if (index->bad_position == QC_NO_BAD_PLACE)
		return QC_OK;
	qc_path_file(path, cache->files->layout, scan->log, scan->file, "qlog");
	return qc_error_at(err, QC_DAMAGED, path, index->bad_position,
					   "records cannot be followed from here on");
}

static const uint8_t *
liveness_entry(const QcLiveness *scan, uint32_t i)
{
	qc_assert(i < scan->index->count);
	return scan->index->bytes + QC_IDX_HEADER_SIZE + (size_t) i * QC_IDX_ENTRY_SIZE;
}

/* Resolve QC_LIVE_ASK for record i by reading its messages. A damaged one is kept. */
static QcStatus
liveness_dedup_from_record(QcLiveness *scan, uint32_t i, QcError *err)
{
	QcIdxEntry	entry;
	QcLocation	location;
	QcMessage	message = {0};
	int64_t		created_at;
	QcStatus	status = QC_OK;

	qc_assert(scan->answers[i] == QC_LIVE_ASK);
	qc_idx_entry_decode(liveness_entry(scan, i), &entry);
	location = (QcLocation)
	{
		.log = scan->log, .file = scan->file, .position = entry.position, .size = entry.len + 4,
		.first = entry.first, .count = entry.count
	};
	for (uint64_t p = entry.first; p < entry.end && status == QC_OK && message.dedup_len == 0; p++)
		status = qc_read_message(scan->cache, &location, entry.partition, p, &message, &created_at, err);
	scan->answers[i] = status != QC_OK || (message.dedup_len > 0 && !QC_MUTATED(QC_MUTANT_DEDUP_RECORD_GOES)) ?
		QC_LIVE_DEDUP : QC_LIVE_NOT;
	return status == QC_DAMAGED ? QC_OK : status;
}

/*
 * Find the index entry for a record of the .qhsh. Returns false unless its answer is QC_LIVE_ASK.
 */
static bool
liveness_find_undecided(const QcLiveness *scan, const QcHashesRecord *record, uint32_t *i)
{
	QcIdxEntry	entry;

	*i = qc_cells_begun(liveness_entry(scan, 0), QC_IDX_ENTRY_SIZE, scan->index->count, record->partition, record->first);
	if (*i == 0 || scan->answers[--*i] != QC_LIVE_ASK)
		return false;
	qc_idx_entry_decode(liveness_entry(scan, *i), &entry);
	return entry.partition == record->partition && entry.first == record->first &&
		entry.count == record->count;
}

/*
 * Resolve every QC_LIVE_ASK from the file's .qhsh. A record that is not listed there has no dedup
 * ids. Returns QC_NOTFOUND if there is no usable .qhsh.
 */
static QcStatus
liveness_dedup_from_qhsh(QcLiveness *scan, QcError *err)
{
	uint8_t    *bytes;
	size_t		len;
	size_t		at = 0;
	QcHashesRecord record;
	QcStatus	status = qc_hashes_read(scan->cache->files, scan->log, scan->file, &bytes, &len, err);

	if (status != QC_OK)
		return status == QC_DAMAGED ? QC_NOTFOUND : status;
	while (qc_hashes_next(bytes, len, &at, &record))
	{
		uint32_t	i;

		if (liveness_find_undecided(scan, &record, &i))
			scan->answers[i] = QC_LIVE_DEDUP;
	}
	free(bytes);
	for (uint32_t i = 0; i < scan->index->count; i++)
		if (scan->answers[i] == QC_LIVE_ASK)
			scan->answers[i] = QC_LIVE_NOT;
	return QC_OK;
}

/*
 * Decide the records that only a dedup id could keep alive, from the .qhsh or else from the
 * records themselves.
 */
static QcStatus
liveness_resolve_dedup(QcLiveness *scan, QcError *err)
{
	QcStatus	status = QC_OK;

	qc_assert(scan->index->count > 0);
	if (memchr(scan->answers, QC_LIVE_ASK, scan->index->count) == NULL)
		return QC_OK;
	status = liveness_dedup_from_qhsh(scan, err);
	if (status != QC_NOTFOUND)
		return status;
	status = QC_OK;
	for (uint32_t i = 0; i < scan->index->count && status == QC_OK; i++)
		if (scan->answers[i] == QC_LIVE_ASK)
			status = liveness_dedup_from_record(scan, i, err);
	return status;
}

/* Add record i, whose answer is final, to the totals of the file. */
static void
liveness_count_record(QcLiveness *scan, uint32_t i)
{
	QcIdxEntry	entry;

	qc_assert(scan->answers[i] != QC_LIVE_ASK);
	scan->records++;
	if (scan->answers[i] == QC_LIVE_NOT)
		return;
	qc_idx_entry_decode(liveness_entry(scan, i), &entry);
	if (scan->live_records++ == 0)
		scan->held = (QcLive) scan->answers[i];
	scan->live_bytes += (uint64_t) entry.len + 4;
}

/* Judge all records of the index, in short shared holds of the state lock, and sum them up. */
static QcStatus
liveness_judge_records(QcLiveness *scan, int64_t now, QcError *err)
{
	uint32_t	n = scan->index->count;
	QcStatus	status = QC_OK;

	qc_assert(n <= scan->answers_cap);
	for (uint32_t at = 0; at < n;)
	{
		scan->lock->share(scan->lock->context);
		at += qc_live_judge(scan->st, liveness_entry(scan, at), n - at, now, scan->answers + at, QC_WALK_SLICE);
		scan->lock->unlock(scan->lock->context);
	}
	if (n > 0)
		status = liveness_resolve_dedup(scan, err);
	for (uint32_t i = 0; i < n && status == QC_OK; i++)
		liveness_count_record(scan, i);
	return status;
}

QcStatus
qc_liveness_scan(QcLiveness *scan, uint64_t log, uint64_t file, int64_t now, QcError *err)
{
	QcStatus	status;

	scan->log = log;
	scan->file = file;
	scan->records = scan->live_records = 0;
	scan->live_bytes = 0;
	scan->held = QC_LIVE_NOT;
	status = liveness_load_index(scan, err);
	if (status != QC_OK)
		return status;
	if (scan->index->count > scan->answers_cap)
	{
		free(scan->answers);
		scan->answers = malloc(scan->index->count);
		scan->answers_cap = scan->answers == NULL ? 0 : scan->index->count;
		if (scan->answers == NULL)
			return qc_error_no_memory(err);
	}
	return liveness_judge_records(scan, now, err);
}
