/*
 * refill.c
 *		Writing the records that the WAL still has into the holes of a log (contract in refill.h).
 */
#include "core/recover/refill.h"

#include <stdlib.h>
#include <string.h>

#include "core/checkpoint/rouse.h"
#include "core/dir/salt.h"
#include "core/read/verify.h"
#include "core/recover/recover_int.h"
#include "core/space/live.h"

/* The offset of the first record that a hole can take. */
static uint64_t
refill_begin(const QcHole *hole)
{
	return hole->position == 0 ? QC_FILE_HEADER_SIZE : hole->position;
}

/* Read the present bytes of a hole. The caller frees *bytes in any case. */
static QcStatus
refill_read(const QcRefill *refill, const QcHole *hole, uint8_t **bytes, QcError *err)
{
	size_t		len = (size_t) (hole->end - hole->position);

	*bytes = malloc(len);
	if (*bytes == NULL)
	{
		(void) qc_error_no_memory(err);
		return QC_FULL;
	}
	return qc_files_read(refill->files, hole->log, hole->file, hole->position, *bytes, len, err);
}

/* ---- finding ---- */

/* A search through one log. */
typedef struct HoleSearch
{
	QcRefill   *refill;
	QcScan		scan;
	uint64_t	through;		/* the last seq before the scan's stop */
	QcNeighbour last;			/* the record that was read last */
	QcScanPlace behind;			/* the place behind it */
} HoleSearch;

/* Find the file in which the entry `from` may begin. A file with an unreadable header tells nothing. */
static QcStatus
refill_first_file(QcFiles *files, uint64_t log, uint64_t from, uint64_t newest, uint64_t *file, QcError *err)
{
	uint64_t   *ids;
	uint32_t	n;
	QcStatus	status = qc_dir_files(files->io, files->layout, log, &ids, &n, err);

	if (status != QC_OK)
		return status;
	for (*file = newest; n > 0; n--)
	{
		uint8_t		bytes[QC_FILE_HEADER_SIZE];
		QcFileHeader header;

		if (ids[n - 1] > newest)
			continue;
		*file = ids[n - 1];
		if (qc_files_read(files, log, *file, 0, bytes, sizeof(bytes), NULL) == QC_OK &&
			qc_file_header_decode(bytes, sizeof(bytes), &header, NULL) == QC_OK && header.first_seq < from)
			break;
	}
	free(ids);
	return QC_OK;
}

static QcNeighbour
refill_neighbour(const QcRecord *record)
{
	return (QcNeighbour) {record->seq, record->count > 0, record->partition, record->first};
}

/*
 * Add the hole from `place` to the record `next` at `to`. Reclaim may have removed records between
 * the two, unless the hole is known to be damage within one file or at the end of one.
 */
static QcStatus
refill_add_hole(HoleSearch *search, QcScanPlace place, QcScanPlace to, QcNeighbour next, bool is_damage, QcError *err)
{
	QcRefill   *refill = search->refill;
	QcHole		hole = {.log = search->scan.log, .file = place.file, .position = place.position, .end = to.position,
		.ends_file = to.file != place.file, .after = search->last, .before = next,
		.last_seq = next.seq != 0 ? next.seq : search->through};
	uint8_t    *bytes = NULL;
	QcStatus	status = QC_OK;

	if (hole.ends_file)
		status = qc_files_size(refill->files, hole.log, hole.file, false, &hole.end, err);
	if (status == QC_MISSING)
		return QC_OK;
	if (status != QC_OK || hole.end < refill_begin(&hole) + QC_RECORD_HEADER_SIZE)
		return status;
	hole.all.is_unusable = !is_damage || to.file > place.file + 1 || search->behind.file + 1 < place.file;
	status = refill_read(refill, &hole, &bytes, err);
	if (status == QC_OK)
		status = qc_array_grow(&refill->holes, &refill->cap_holes, refill->nholes + 1, sizeof(QcHole), err);
	if (status == QC_OK)
	{
		hole.digest = qc_digest(bytes, (size_t) (hole.end - hole.position));
		refill->holes[refill->nholes++] = hole;
	}
	free(bytes);
	return status;
}

/* Read the next record, and add the hole before it. Returns QC_END at the scan's stop. */
static QcStatus
refill_find_next(HoleSearch *search, QcError *err)
{
	QcScan	   *scan = &search->scan;
	QcScanPlace from = search->behind;
	QcScanPlace to = scan->stop;
	QcNeighbour next = {0};
	QcStatus	status = qc_scan_next(scan, err);
	bool		is_damage = status == QC_END && scan->end != QC_SCAN_CLEAN && qc_scan_file(scan) <= to.file;
	bool		is_last;

	if (is_damage)
	{
		from = (QcScanPlace) {qc_scan_file(scan), scan->position};
		status = qc_scan_resync(scan, err);
	}
	if (status != QC_OK && status != QC_END)
		return status;
	is_last = status == QC_END || scan->record.seq > search->through;
	if (!is_last)
	{
		to = (QcScanPlace) {qc_scan_file(scan), scan->position};
		next = refill_neighbour(&scan->record);
	}

	/* An active file that should have records and shows none has lost its header with them. */
	if (is_last && !is_damage && to.position > QC_FILE_HEADER_SIZE && (from.file < to.file || from.position == QC_FILE_HEADER_SIZE))
		from = (QcScanPlace) {to.file, 0};

	/*
	 * Zeros look like unused space. In a closed file they may have been records, and before the
	 * stop they were.
	 */
	if (is_damage || is_last || to.file != from.file)
		status = refill_add_hole(search, from, to, next, is_damage || to.file == from.file, err);
	else
		status = QC_OK;
	search->last = next;
	search->behind = (QcScanPlace) {to.file, to.position + scan->size};
	return status == QC_OK && is_last ? QC_END : status;
}

QcStatus
qc_refill_find(QcRefill *refill, uint64_t log, uint64_t from, QcScanPlace stop, uint64_t through, QcError *err)
{
	HoleSearch	search = {.refill = refill, .through = through, .behind = {.position = QC_FILE_HEADER_SIZE}};
	QcStatus	status = refill_first_file(refill->files, log, from, stop.file, &search.behind.file, err);

	if (status == QC_OK)
		status = qc_scan_begin_live(&search.scan, refill->files, log, search.behind, stop, err);
	if (status != QC_OK)
		return status;
	qc_scan_skip_older(&search.scan, from);
	if (search.scan.next != 0)
		search.behind = (QcScanPlace) {qc_scan_file(&search.scan), search.scan.next};
	while (status == QC_OK)
		status = refill_find_next(&search, err);
	qc_scan_end(&search.scan);
	return status == QC_END ? QC_OK : status;
}

/* ---- collecting ---- */

static void
refill_lock(const QcRefill *refill, bool take)
{
	if (refill->lock != NULL)
		refill->lock(take);
}

/* Does the state need one of the record's messages? In doubt it does. */
static bool
refill_is_needed(const QcRefill *refill, const QcRecord *record)
{
	bool		is_needed = false;

	for (uint32_t i = 0; i < record->count && !is_needed; i++)
	{
		refill_lock(refill, true);
		(void) qc_rouse_id(refill->st, record->partition, NULL);
		is_needed = qc_live_position(refill->st, record->partition, record->first + i);
		refill_lock(refill, false);
	}
	return is_needed;
}

/* Was the entry's epoch in force at its seq? Otherwise the seq has been used again. */
static bool
refill_epoch_counts(const QcRefill *refill, const QcWalEntry *wal)
{
	bool		counts;

	refill_lock(refill, true);
	counts = qc_epochs_live(&(QcEpochList) {.count = refill->st->nepochs, .rows = refill->st->epochs}, wal->epoch, wal->seq);
	refill_lock(refill, false);
	return counts;
}

/*
 * Add a record behind those with the same or a lower seq, unless the hole has no room for it. Only
 * replicated entries are in the WAL in the order of their seqs.
 */
static QcStatus
refill_append(const QcHole *hole, QcFilling *filling, const QcPiece *piece, QcError *err)
{
	uint32_t	size = piece->record.len + 4;
	uint32_t	place = filling->len;
	QcRecord	later;
	QcStatus	status;

	filling->is_unusable |= (uint64_t) filling->len + size > hole->end - refill_begin(hole);
	if (filling->is_unusable)
		return QC_OK;
	status = qc_array_grow(&filling->bytes, &filling->cap, filling->len + size, 1, err);
	if (status != QC_OK)
		return status;
	if (piece->record.seq < filling->last_seq)
	{
		place = 0;
		for (uint32_t at = 0; qc_filling_next(filling, &at, &later) && later.seq <= piece->record.seq;)
			place = at;
	}
	else
		filling->last_seq = piece->record.seq;
	memmove(filling->bytes + place + size, filling->bytes + place, filling->len - place);
	memcpy(filling->bytes + place, piece->bytes, size);
	filling->len += size;
	return QC_OK;
}

static bool
refill_is_neighbour(const QcNeighbour *neighbour, const QcRecord *record)
{
	if (neighbour->seq != record->seq || neighbour->has_messages != (record->count > 0))
		return false;
	return !neighbour->has_messages || (neighbour->partition == record->partition && neighbour->first == record->first);
}

/* Take those records of an entry that lie between the hole's neighbours, which may belong to the same entry. */
static QcStatus
refill_take(const QcRefill *refill, QcHole *hole, const QcParcel *parcel, QcError *err)
{
	bool		is_inside = parcel->pieces[0].record.seq > hole->after.seq;
	QcStatus	status = QC_OK;

	for (uint32_t i = 0; i < parcel->count && status == QC_OK; i++)
	{
		const QcPiece *piece = &parcel->pieces[i];

		if (piece->log != hole->log)
			continue;
		if (refill_is_neighbour(&hole->before, &piece->record))
			break;
		if (is_inside)
			status = refill_append(hole, &hole->all, piece, err);
		if (is_inside && status == QC_OK && piece->record.count > 0 && refill_is_needed(refill, &piece->record))
			status = refill_append(hole, &hole->needed, piece, err);
		is_inside |= refill_is_neighbour(&hole->after, &piece->record);
	}
	return status;
}

QcStatus
qc_refill_offer(QcRefill *refill, const QcWalEntry *wal, QcError *err)
{
	QcParcel	parcel = {0};
	QcStatus	status = QC_OK;

	for (uint32_t i = 0; i < refill->nholes && status == QC_OK && wal->nparts > 0; i++)
	{
		QcHole	   *hole = &refill->holes[i];

		if (wal->seq < hole->after.seq || wal->seq > hole->last_seq || !refill_epoch_counts(refill, wal))
			continue;
		if (parcel.count == 0 && (status = qc_parcel_open(&parcel, wal, err)) == QC_OK)
			status = qc_parcel_finish(&parcel, err);
		if (status == QC_OK)
			status = refill_take(refill, hole, &parcel, err);
	}
	free(parcel.pieces);
	free(parcel.stubs);
	return status;
}

/* Do the records fill the hole, or leave room for a pad? */
static bool
refill_fits(const QcHole *hole, const QcFilling *filling)
{
	uint64_t	rest = hole->end - refill_begin(hole) - filling->len;

	return !filling->is_unusable && filling->len > 0 && rest <= QC_RECORD_LEN_MAX &&
		(rest == 0 || rest >= QC_RECORD_HEADER_SIZE || hole->ends_file);
}

const QcFilling *
qc_refill_choice(const QcHole *hole)
{
	if (refill_fits(hole, &hole->all))
		return &hole->all;
	return refill_fits(hole, &hole->needed) ? &hole->needed : NULL;
}

bool
qc_filling_next(const QcFilling *filling, uint32_t *at, QcRecord *record)
{
	if (*at == filling->len || qc_record_decode(filling->bytes + *at, filling->len - *at, record, NULL) != QC_OK)
		return false;
	*at += record->len + 4;
	return true;
}

/* ---- writing ---- */

/* Compose the new bytes of a hole: the file's header if it lacks one, the salted records, and a pad or zeros. */
static void
refill_compose(const QcHole *hole, const QcFilling *filling, uint64_t salt, uint8_t *bytes)
{
	uint8_t    *records = bytes + (refill_begin(hole) - hole->position);
	uint64_t	rest = hole->end - refill_begin(hole) - filling->len;
	QcRecord	record = {0};

	memcpy(records, filling->bytes, filling->len);
	for (uint32_t at = 0, from = 0; qc_filling_next(filling, &at, &record); from = at)
	{
		if (from == 0 && hole->position == 0)
			qc_file_header_encode(bytes, &(QcFileHeader) {hole->file, record.seq, salt});
		qc_record_salt(records + from, salt);
	}
	memset(records + filling->len, 0, (size_t) rest);
	if (rest == 0 || hole->ends_file)
		return;
	qc_record_put_pad(records + filling->len, rest, record.seq, record.created_at);
	qc_record_salt(records + filling->len, salt);
}

/* Keep the old bytes of the hole, which `bytes` holds, and replace them. */
static QcStatus
refill_replace(QcFiles *files, const QcHole *hole, uint8_t *bytes, QcError *err)
{
	size_t		len = (size_t) (hole->end - hole->position);
	QcFinding	place = {.log = hole->log, .file = hole->file, .position = hole->position};
	uint64_t	salt;
	QcStatus	status = qc_files_salt(files, hole->log, hole->file, &salt, err);

	if (status == QC_OK)
		status = qc_verify_keep(files, &place, bytes, len, err);
	if (status != QC_OK)
		return status;
	refill_compose(hole, qc_refill_choice(hole), salt, bytes);
	status = qc_verify_overwrite(files, &place, bytes, len, err);
	return status == QC_OK ? qc_recover_remove_indexes(files, hole->log, hole->file, err) : status;
}

/* The file is opened for writing first. If reclaim replaces it later, the records go into the old one. */
QcStatus
qc_refill_write(QcRefill *refill, const QcHole *hole, QcError *err)
{
	uint8_t    *bytes = NULL;
	QcHandle	handle;
	QcStatus	status;

	qc_assert(qc_refill_choice(hole) != NULL);
	qc_files_forget(refill->files, hole->log, hole->file);
	status = qc_files_get(refill->files, hole->log, hole->file, true, &handle, err);
	if (status != QC_OK)
		return status;
	status = refill_read(refill, hole, &bytes, err);
	if (status == QC_OK && qc_digest(bytes, (size_t) (hole->end - hole->position)) == hole->digest)
		status = refill_replace(refill->files, hole, bytes, err);
	else if (status == QC_OK || status == QC_SHORT)
		status = qc_error_set(err, QC_BUSY, "a damaged log file has changed meanwhile");
	free(bytes);
	return status;
}

void
qc_refill_end(QcRefill *refill)
{
	for (uint32_t i = 0; i < refill->nholes; i++)
	{
		free(refill->holes[i].all.bytes);
		free(refill->holes[i].needed.bytes);
	}
	free(refill->holes);
	refill->holes = NULL;
	refill->nholes = refill->cap_holes = 0;
}
