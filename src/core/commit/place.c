/*
 * place.c
 *		Giving an entry's records their places in the logs, and their bytes to the ring.
 */
#include "core/commit/place.h"

#include <assert.h>
#include <string.h>

#include "core/dir/salt.h"
#include "core/format/record.h"

static void
place_add_part(QcPlacer *p, QcLog *log, uint64_t file, uint64_t position, uint32_t size)
{
	assert(p->n < p->entry->nparts);
	qc_ring_parts(p->entry)[p->n++] = (QcPart) {QC_REF(p->st, log), size, file, position, p->offset, 0};
	p->offset += size;
}

QcPlace
qc_place_record(QcPlacer *p, QcLog *log, uint32_t size)
{
	QcPlace		place = qc_log_place(p->st, log, size, p->segment_size);

	qc_assert_exclusive(p->st);
	if (place.rolled)
		place_add_part(p, log, place.file, 0, QC_FILE_HEADER_SIZE);
	place_add_part(p, log, place.file, place.position, size);
	return place;
}

/* The salt of the file that a part goes to. */
static uint64_t
place_salt(const QcFiller *f, const QcPart *part)
{
	const QcLog *log = QC_AT(f->st, QcLog, part->log);

	return part->file == log->plain_file ? 0 : qc_file_salt(f->st->directory_id, log->id, part->file);
}

/*
 * Copy the next part into the ring or, for a big entry, write it to its file. Records get the
 * file's salt; a file header (position 0) does not. The plan's own bytes must stay unsalted for
 * the WAL, so a direct write undoes the salt by applying it again. Needs no lock.
 */
static QcStatus
place_fill_part(QcFiller *f, uint8_t *bytes)
{
	QcPart	   *part = &qc_ring_parts(f->entry)[f->next++];
	QcIoSlice	slice = {bytes, part->size};
	QcHandle	handle;
	QcStatus	status;
	int			rc;

	qc_assert(f->next <= f->entry->nparts);
	if (!f->big)
	{
		memcpy(qc_ring_bytes(f->entry) + part->offset, bytes, part->size);
		if (part->position != 0)
			qc_record_salt(qc_ring_bytes(f->entry) + part->offset, place_salt(f, part));
		return QC_OK;
	}
	status = qc_files_get(f->files, QC_AT(f->st, QcLog, part->log)->id, part->file, true, &handle,
						  f->err);
	if (status != QC_OK)
		return status;
	if (part->position != 0)
		qc_record_salt(bytes, place_salt(f, part));
	rc = f->files->io->write(f->files->io->context, handle, &slice, 1, part->position);
	if (part->position != 0)
		qc_record_salt(bytes, place_salt(f, part));
	part->written = 1;
	return rc == 0 ? QC_OK : qc_error_sys(f->err, rc, "", "could not write log file");
}

QcStatus
qc_place_fill(QcFiller *f, uint8_t *bytes)
{
	const QcPart *part = &qc_ring_parts(f->entry)[f->next];

	if (part->position == 0)
	{
		QcFileHeader header = {part->file, f->seq, place_salt(f, part)};
		uint8_t		encoded[QC_FILE_HEADER_SIZE];
		QcStatus	status;

		qc_file_header_encode(encoded, &header);
		status = place_fill_part(f, encoded);
		if (status != QC_OK)
			return status;
	}
	return place_fill_part(f, bytes);
}
