/*
 * refill_find.c
 *		Finding the holes of a log, and their parts (contract in refill.h).
 *
 * A closed file that was cut short between two records, or is gone, looks like the work of reclaim.
 * So each place where one file follows another counts as a hole. Most of them get no record.
 */
#include "core/recover/refill.h"

#include <stdlib.h>

#include "core/dir/salt.h"
#include "core/recover/recover_int.h"

#define GROWTH_MAX	(1024u * 1024 * 1024)	/* bytes of the records of one hole */

/* A search through one log. */
typedef struct HoleSearch
{
	QcRefill   *refill;
	QcScan		scan;
	uint64_t	through;		/* the last seq before the scan's stop */
	bool		lacks_earlier;	/* no record was read yet, and the file before the first one is
								 * gone */
	QcNeighbour last;			/* the record that was read last */
	QcScanPlace behind;			/* the place behind it */
} HoleSearch;

/* Returns false if the file has no header that can be trusted. */
static bool
find_read_header(QcFiles *files, uint64_t log, uint64_t file, QcFileHeader *header)
{
	uint8_t		bytes[QC_FILE_HEADER_SIZE + 4];

	if (qc_files_read(files, log, file, 0, bytes, sizeof(bytes), NULL) != QC_OK ||
		qc_file_header_decode(bytes, sizeof(bytes), header, NULL) != QC_OK)
		return false;

	/*
	 * A header has no checksum, and zeros may have taken its end. The salt comes last, or else the
	 * length of a record.
	 */
	return header->salt != 0 ? header->salt == qc_file_salt(files->directory_id, log, file) : qc_load_u32(bytes + QC_FILE_HEADER_SIZE) != 0;
}

/* Begin the search with the file in which the entry `from` may begin. */
static QcStatus
find_first_file(HoleSearch *search, uint64_t log, uint64_t from, uint64_t newest, QcError *err)
{
	QcFiles    *files = search->refill->files;
	bool		is_found = false;
	QcFileHeader header;
	uint64_t   *ids;
	uint32_t	n;
	QcStatus	status = qc_dir_files(files->io, files->layout, log, &ids, &n, err);

	if (status != QC_OK)
		return status;
	for (search->behind.file = newest; n > 0 && !is_found; n--)
	{
		if (ids[n - 1] > newest)
			continue;
		search->behind.file = ids[n - 1];
		is_found = find_read_header(files, log, ids[n - 1], &header) && header.first_seq < from;
	}
	search->lacks_earlier = !is_found && search->behind.file > 1;
	free(ids);
	return QC_OK;
}

static QcNeighbour
find_neighbour(const QcRecord *record)
{
	return (QcNeighbour) {record->seq, record->count > 0, record->partition, record->first};
}

/* Does the file's header say that the log has passed over it? */
static bool
find_is_unused(QcFiles *files, uint64_t log, uint64_t file)
{
	QcFileHeader header;

	return find_read_header(files, log, file, &header) && header.first_seq == QC_FIRST_SEQ_AHEAD;
}

/* Add a part to the hole. If it ends its file, the file's size is its end. */
static QcStatus
find_add_part(QcRefill *refill, QcHole *hole, QcHolePart part, QcError *err)
{
	uint8_t    *bytes = NULL;
	size_t		len;
	uint64_t	size = 0;
	QcStatus	status = qc_files_size(refill->files, hole->log, part.file, false, &size, err);

	part.log = hole->log;
	part.is_missing = status == QC_MISSING;
	if (status != QC_OK && !part.is_missing)
		return status;

	/* Reclaim has just removed the file of the neighbour. */
	if (part.is_missing && part.position != 0)
		return QC_OK;
	if (part.ends_file)
		part.end = size > part.position ? size : part.position;
	status = qc_refill_read(refill->files, &part, &bytes, &len, err);
	if (status == QC_OK)
		status = qc_array_grow(&refill->parts, &refill->cap_parts, refill->nparts + 1, sizeof(QcHolePart), err);
	if (status == QC_OK)
	{
		part.digest = qc_digest(bytes, len);
		refill->parts[refill->nparts++] = part;
		hole->nparts++;
	}
	free(bytes);
	return status;
}

/* Add a part for this file, which is gone. The first such file of a hole stands for all of them. */
static QcStatus
find_add_missing(QcRefill *refill, QcHole *hole, uint64_t file, QcError *err)
{
	if (hole->lacks_file)
		return QC_OK;
	hole->lacks_file = true;
	return find_add_part(refill, hole, (QcHolePart) {.file = file, .ends_file = true}, err);
}

/* Add the parts of the files from `from` up to the one before the file `to`. */
static QcStatus
find_add_closed_parts(HoleSearch *search, QcHole *hole, QcScanPlace from, uint64_t to, QcError *err)
{
	QcRefill   *refill = search->refill;
	const QcScan *scan = &search->scan;
	uint64_t	expected = from.file;
	QcStatus	status = search->lacks_earlier ? find_add_missing(refill, hole, from.file - 1, err) : QC_OK;

	for (uint32_t i = 0; i < scan->nfiles && scan->file_ids[i] < to && status == QC_OK; i++)
	{
		QcHolePart	part = {.file = scan->file_ids[i], .ends_file = true};

		if (part.file < from.file)
			continue;
		if (part.file > expected)
			status = find_add_missing(refill, hole, expected, err);
		expected = part.file + 1;
		part.position = part.file == from.file ? from.position : 0;
		if (status == QC_OK && (part.position != 0 || !find_is_unused(refill->files, hole->log, part.file)))
			status = find_add_part(refill, hole, part, err);
	}
	return status == QC_OK && expected < to ? find_add_missing(refill, hole, expected, err) : status;
}

/*
 * Choose the part that takes the records for which the others have no room. That is the first closed
 * file that has bad bytes or no record, or else the one that is gone, or else that of the neighbour.
 */
static void
find_growing_part(const QcRefill *refill, QcHole *hole)
{
	const QcHolePart *parts = refill->parts + hole->first_part;

	hole->growing_part = UINT32_MAX;
	for (uint32_t i = 0; i < hole->nparts && parts[i].ends_file; i++)
	{
		if (parts[i].is_bad)
		{
			hole->growing_part = i;
			hole->is_damage = true;
			return;
		}
		if (i == 0 || parts[i].is_missing)
			hole->growing_part = i;
	}
}

/* Limit the memory for the records of a hole to what it can take. */
static void
find_set_limits(const QcRefill *refill, QcHole *hole)
{
	bool		can_grow = hole->growing_part != UINT32_MAX;
	uint64_t	room = 0;

	for (uint32_t i = 0; i < hole->nparts; i++)
		room += qc_refill_room(&refill->parts[hole->first_part + i]);
	room = room < GROWTH_MAX ? room : GROWTH_MAX;
	hole->needed.limit = can_grow ? GROWTH_MAX : (uint32_t) room;

	/* Otherwise all files that reclaim has removed would come back. */
	hole->all.limit = can_grow && !hole->lacks_file ? GROWTH_MAX : (uint32_t) room;
}

/* Add the hole, if there is one, between the last record and the record `next` at `to`. bad.file is 0 if no bad bytes were seen. */
static QcStatus
find_add_hole(HoleSearch *search, QcScanPlace bad, QcScanPlace to, QcNeighbour next, QcError *err)
{
	QcRefill   *refill = search->refill;
	QcHole		hole = {.log = search->scan.log, .first_part = refill->nparts, .is_damage = bad.file != 0,
		.after = search->last, .before = next, .last_seq = next.seq != 0 ? next.seq : search->through};
	QcScanPlace from = search->behind;
	QcHolePart	last = {.file = to.file, .end = to.position};
	QcStatus	status;

	/* A file that shows neither a record nor bad bytes may have lost its header with its records. */
	if (bad.file == from.file)
		from = bad;
	else if (from.position == QC_FILE_HEADER_SIZE)
		from.position = 0;
	last.position = from.file == to.file ? from.position : 0;
	status = find_add_closed_parts(search, &hole, from, to.file, err);

	/*
	 * Zeros look like unused space, but before the stop they were records. Before a record, the
	 * scan has passed over pads.
	 */
	if (status == QC_OK && qc_refill_room(&last) >= QC_RECORD_HEADER_SIZE && (bad.file != 0 || next.seq == 0))
	{
		hole.is_damage = true;
		status = find_add_part(refill, &hole, last, err);
	}
	if (status != QC_OK || hole.nparts == 0)
		return status;
	for (QcHolePart *part = refill->parts + hole.first_part; part < refill->parts + refill->nparts; part++)
		part->is_bad = !part->is_missing && (part->position == 0 || part->file == bad.file);
	find_growing_part(refill, &hole);
	find_set_limits(refill, &hole);
	status = qc_array_grow(&refill->holes, &refill->cap_holes, refill->nholes + 1, sizeof(QcHole), err);
	if (status == QC_OK)
		refill->holes[refill->nholes++] = hole;
	return status;
}

/* Read the next record, and add the hole before it. Returns QC_END at the scan's stop. */
static QcStatus
find_next(HoleSearch *search, QcError *err)
{
	QcScan	   *scan = &search->scan;
	QcScanPlace bad = {0};
	QcScanPlace to = scan->stop;
	QcNeighbour next = {0};
	QcStatus	status = qc_scan_next(scan, err);
	bool		is_last;

	if (status == QC_END && scan->end != QC_SCAN_CLEAN && qc_scan_file(scan) <= to.file)
	{
		bad = (QcScanPlace) {qc_scan_file(scan), scan->position};
		status = qc_scan_resync(scan, err);
	}
	if (status != QC_OK && status != QC_END)
		return status;
	is_last = status == QC_END || scan->record.seq > search->through;
	if (!is_last)
	{
		to = (QcScanPlace) {qc_scan_file(scan), scan->position};
		next = find_neighbour(&scan->record);
	}
	status = QC_OK;
	if (bad.file != 0 || is_last || to.file != search->behind.file || search->lacks_earlier)
		status = find_add_hole(search, bad, to, next, err);
	search->lacks_earlier = false;
	search->last = next;
	search->behind = (QcScanPlace) {to.file, to.position + scan->size};
	return status == QC_OK && is_last ? QC_END : status;
}

QcStatus
qc_refill_find(QcRefill *refill, uint64_t log, uint64_t from, QcScanPlace stop, uint64_t through, QcError *err)
{
	HoleSearch	search = {.refill = refill, .through = through, .behind = {.position = QC_FILE_HEADER_SIZE}};
	QcStatus	status = find_first_file(&search, log, from, stop.file, err);

	if (status == QC_OK)
		status = qc_scan_begin_live(&search.scan, refill->files, log, search.behind, stop, err);

	/* The directory has no file left, so all of the log is one hole. */
	if (status == QC_MISSING && search.scan.log == log && search.scan.nfiles == 0)
		return find_add_hole(&search, (QcScanPlace) {0}, stop, (QcNeighbour) {0}, err);
	if (status != QC_OK)
		return status;
	qc_scan_skip_older(&search.scan, from);
	if (search.scan.next != 0)
	{
		search.behind = (QcScanPlace) {qc_scan_file(&search.scan), search.scan.next};
		search.lacks_earlier = false;
	}
	while (status == QC_OK)
		status = find_next(&search, err);
	qc_scan_end(&search.scan);
	return status == QC_END ? QC_OK : status;
}
