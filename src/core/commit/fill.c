/*
 * fill.c
 *		Sealing a sequenced plan (plan.h), and copying it into the ring and into a WAL record.
 *
 * No lock is needed: the ring entry and the places in the logs belong to the committing process
 * until it marks the entry as filled.
 */
#include <assert.h>
#include <string.h>

#include "core/commit/plan.h"
#include "core/dir/salt.h"
#include "core/format/walrec.h"

/*
 * Write the seq, positions, time, durable seq and checksums into the records. This happens in the
 * plan's own memory, because the WAL record is copied from there too.
 */
static void
fill_seal_records(QcPlan *plan, uint64_t durable)
{
	qc_assert(durable < plan->seq);
	for (uint32_t a = 0; a < plan->nappends; a++)
	{
		QcPlanAppend *append = &plan->appends[a];
		uint64_t	first = append->first;

		for (uint32_t r = 0; r < append->nrecords; r++)
		{
			QcPlanRecord *record = &plan->records[append->record + r];

			qc_record_seal_message(record->bytes, plan->seq, first, plan->created_at, durable);
			first += record->count;
		}
	}
	if (plan->solo)
		return;
	qc_entry_patch_durable(plan->payload, durable);
	qc_record_seal_entry(plan->payload - QC_RECORD_HEADER_SIZE, plan->payload_len, plan->seq,
						 plan->nlogs, plan->epoch, plan->created_at);
}

/* The progress of a fill. Parts are copied in the order in which qc_plan_sequence placed them. */
typedef struct Filler
{
	QcPlan	   *plan;
	QcState    *st;
	QcFiles    *files;			/* big entries: written by their owner */
	QcPart	   *part;
	uint8_t    *bytes;
	QcError    *err;
} Filler;

/* The salt of the file that a part goes to. */
static uint64_t
fill_salt(const Filler *f, const QcPart *part)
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
fill_part(Filler *f, uint8_t *bytes)
{
	QcPart	   *part = f->part++;
	QcIoSlice	slice = {bytes, part->size};
	QcHandle	handle;
	QcStatus	status;
	int			rc;

	qc_assert(part < qc_ring_parts(f->plan->entry) + f->plan->entry->nparts);
	if (!f->plan->big)
	{
		memcpy(f->bytes + part->offset, bytes, part->size);
		if (part->position != 0)
			qc_record_salt(f->bytes + part->offset, fill_salt(f, part));
		return QC_OK;
	}
	status = qc_files_get(f->files, QC_AT(f->st, QcLog, part->log)->id, part->file, true, &handle,
						  f->err);
	if (status != QC_OK)
		return status;
	if (part->position != 0)
		qc_record_salt(bytes, fill_salt(f, part));
	rc = f->files->io->write(f->files->io->context, handle, &slice, 1, part->position);
	if (part->position != 0)
		qc_record_salt(bytes, fill_salt(f, part));
	part->written = 1;
	return rc == 0 ? QC_OK : qc_error_sys(f->err, rc, "", "could not write log file");
}

/* Fill in the next record, preceded by a file header if it is the first record of its file. */
static QcStatus
fill_record(Filler *f, uint8_t *bytes)
{
	if (f->part->position == 0)
	{
		QcFileHeader header = {f->part->file, f->plan->seq, fill_salt(f, f->part)};
		uint8_t		encoded[QC_FILE_HEADER_SIZE];
		QcStatus	status;

		qc_file_header_encode(encoded, &header);
		status = fill_part(f, encoded);
		if (status != QC_OK)
			return status;
	}
	return fill_part(f, bytes);
}

QcStatus
qc_plan_fill(QcState *st, QcRing *ring, QcPlan *plan, QcFiles *files, QcError *err)
{
	Filler		f = {plan, st, files, qc_ring_parts(plan->entry), qc_ring_bytes(plan->entry), err};
	QcStatus	status = QC_OK;

	qc_assert(plan->entry->seq == plan->seq);
	fill_seal_records(plan, qc_ring_durable(ring));
	for (uint32_t r = 0; r < plan->nrecords && status == QC_OK; r++)
		status = fill_record(&f, plan->records[r].bytes);
	for (uint32_t l = 0; l < plan->nlogs && !plan->solo && status == QC_OK; l++)
	{
		uint8_t		stub[QC_STUB_SIZE];

		if (l > 0)
			qc_record_put_stub(stub, plan->payload, (uint32_t) plan->payload_len, plan->seq,
							   plan->nlogs, plan->epoch, plan->created_at);
		status = fill_record(&f, l == 0 ? plan->payload - QC_RECORD_HEADER_SIZE : stub);
	}
	assert(status != QC_OK || f.part == qc_ring_parts(plan->entry) + plan->entry->nparts);
	if (status == QC_OK)
		qc_ring_fill(plan->entry);
	return status;
}

uint64_t
qc_plan_wal_size(const QcPlan *plan)
{
	uint64_t	size = QC_WALREC_CARRIED_HEAD;

	if (plan->flags & QC_ENTRY_REFERENCED)
		return QC_WALREC_REFERENCED_SIZE;
	for (uint32_t r = 0; r < plan->nrecords; r++)
		size += QC_WALREC_PART_HEAD + (uint64_t) plan->records[r].size;
	return size + QC_WALREC_PART_HEAD + QC_RECORD_HEADER_SIZE + plan->payload_len;
}

static void
fill_wal_part(QcWriter *w, uint64_t log, const uint8_t *record, size_t size)
{
	qc_assert(size >= QC_RECORD_HEADER_SIZE);
	qc_wal_part_put_head(w, log, (uint32_t) size);
	qc_put_bytes(w, record, size);
}

void
qc_plan_wal_put(const QcState *st, const QcPlan *plan, QcWriter *w)
{
	QcWalEntry	entry = {.flags = plan->flags, .directory = st->directory_id, .epoch = plan->epoch,
		.seq = plan->seq, .xid = plan->xid, .nparts = plan->nrecords + 1};

	assert(plan->payload != NULL);
	qc_assert(plan->seq != 0);
	if (plan->flags & QC_ENTRY_REFERENCED)
	{
		entry.digest = qc_digest(plan->payload, plan->payload_len);
		entry.entry_len = (uint32_t) plan->payload_len;
	}
	qc_wal_entry_put(w, &entry);
	if (plan->flags & QC_ENTRY_REFERENCED)
		return;
	for (uint32_t a = 0; a < plan->nappends; a++)
	{
		const QcPlanAppend *append = &plan->appends[a];

		for (uint32_t r = 0; r < append->nrecords; r++)
		{
			const QcPlanRecord *record = &plan->records[append->record + r];

			fill_wal_part(w, append->log, record->bytes, record->size);
		}
	}
	fill_wal_part(w, plan->logs[0], plan->payload - QC_RECORD_HEADER_SIZE,
				  QC_RECORD_HEADER_SIZE + plan->payload_len);
}
