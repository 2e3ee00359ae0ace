/*
 * fill.c
 *		Sealing a sequenced plan (plan.h), and copying it into the ring and into a WAL record.
 *
 * No lock is needed: the ring entry and the places in the logs belong to the committing process
 * until it marks the entry as filled.
 */
#include <assert.h>
#include <string.h>

#include "core/commit/place.h"
#include "core/commit/plan.h"
#include "core/format/walrec.h"

/* The effects of a small plan are often encoded under the state lock, so its head is left until the seal. */
static void
fill_put_small_head(QcPlan *plan, uint64_t durable)
{
	QcWriter	head;

	qc_writer_init(&head, plan->payload, QC_ENTRY_HEAD_SIZE(plan->nlogs));
	qc_entry_put_head(&head, plan->flags, durable, plan->xid, plan->logs, plan->nlogs, plan->neffects);
	assert(!head.full);
}

/*
 * Write the seq, positions, time, durable seq and checksums into the records. This happens in the
 * plan's own memory, because the WAL record is copied from there too.
 */
void
qc_plan_seal(QcRing *ring, QcPlan *plan)
{
	uint64_t	durable = qc_ring_durable(ring);

	plan->sealed = true;
	plan->durable_seq = durable;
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
	if (plan->effects == NULL)
		fill_put_small_head(plan, durable);
	else
		qc_entry_patch_durable(plan->payload, durable);
	qc_record_seal_entry(plan->payload - QC_RECORD_HEADER_SIZE, plan->payload_len, plan->seq,
						 plan->nlogs, plan->epoch, plan->created_at);
}

QcStatus
qc_plan_copy(QcState *st, QcRing *ring, QcPlan *plan, QcFiles *files, QcError *err)
{
	QcFiller	f = {st, files, plan->entry, plan->seq, plan->big, 0, err};
	QcStatus	status = QC_OK;

	qc_assert(plan->entry->seq == plan->seq);
	if (!plan->sealed)
		qc_plan_seal(ring, plan);
	for (uint32_t r = 0; r < plan->nrecords && status == QC_OK; r++)
		status = qc_place_fill(&f, plan->records[r].bytes);
	for (uint32_t l = 0; l < plan->nlogs && !plan->solo && status == QC_OK; l++)
	{
		uint8_t		stub[QC_STUB_SIZE];

		if (l > 0)
			qc_record_put_stub(stub, plan->payload, (uint32_t) plan->payload_len, plan->seq,
							   plan->nlogs, plan->epoch, plan->created_at);
		status = qc_place_fill(&f, l == 0 ? plan->payload - QC_RECORD_HEADER_SIZE : stub);
	}
	assert(status != QC_OK || f.next == plan->entry->nparts);
	return status;
}

QcStatus
qc_plan_fill(QcState *st, QcRing *ring, QcPlan *plan, QcFiles *files, QcError *err)
{
	QcStatus	status = qc_plan_copy(st, ring, plan, files, err);
	uint32_t	wide_from = plan->is_part ? QC_RING_WIDE_PART_FROM : ring->wide_from;

	if (status != QC_OK)
		return status;

	/* Otherwise the next pop, of any queue, would have to open and write all these files. */
	if (!plan->big && plan->nlogs >= wide_from)
		qc_ring_write_own(st, plan->entry, files);
	qc_ring_fill(plan->entry);
	return QC_OK;
}

uint64_t
qc_plan_wal_size(const QcPlan *plan)
{
	uint64_t	size = QC_WALREC_CARRIED_HEAD + (plan->seq == 0 || plan->replicated ? QC_WALREC_PREVIOUS_SIZE : 0);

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

/* Is the entry a push of one record and nothing else, which the short form can express? */
static bool
fill_is_short(const QcPlan *plan)
{
	bool		joint = plan->xid != 0 && plan->flags == QC_ENTRY_CARRIED && plan->neffects == 1 && plan->nrecords == 1;

	return (plan->solo || joint) && qc_wal_solo_fits(plan->logs[0], plan->seq, plan->previous);
}

void
qc_plan_wal_put(const QcState *st, const QcPlan *plan, QcWriter *w)
{
	QcWalEntry	entry = {.flags = plan->travels ? QC_ENTRY_CARRIED : plan->flags, .directory = st->directory_id, .epoch = plan->epoch,
		.seq = plan->seq, .xid = plan->xid, .nparts = plan->nrecords + !plan->solo,
		.replicated = plan->replicated, .previous = plan->previous,
		.solo = fill_is_short(plan), .log = (uint32_t) plan->logs[0], .durable_seq = plan->durable_seq};

	assert(plan->sealed);
	qc_assert(plan->seq != 0);
	if (plan->flags & QC_ENTRY_REFERENCED)
	{
		entry.digest = qc_digest(plan->payload, plan->payload_len);
		entry.entry_len = (uint32_t) plan->payload_len;
	}
	qc_wal_entry_put(w, &entry);
	if (entry.solo)
		qc_put_bytes(w, plan->records[0].bytes, plan->records[0].size);
	if (entry.solo || (plan->flags & QC_ENTRY_REFERENCED))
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
	if (!plan->solo)
		fill_wal_part(w, plan->logs[0], plan->payload - QC_RECORD_HEADER_SIZE,
					  QC_RECORD_HEADER_SIZE + plan->payload_len);
}
