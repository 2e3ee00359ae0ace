/*
 * parcel.c
 *		The records of one entry on their way from the WAL into the logs.
 *
 * A parcel is checked here as far as that is possible without the state. Stubs do not travel, so
 * they are made again. The callers are restore.c and follow.c, which add the place in the stash to
 * errors.
 */
#include "core/recover/recover_int.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

/* Check and add a record. Its bytes are not copied, and are unchanged once the parcel is written. */
static QcStatus
parcel_add(QcParcel *parcel, uint64_t log, const uint8_t *bytes, size_t size, QcError *err)
{
	QcStatus	status = qc_array_grow(&parcel->pieces, &parcel->cap, parcel->count + 1, sizeof(QcPiece), err);
	QcPiece    *piece;

	if (status != QC_OK)
		return status;
	qc_assert(parcel->count < parcel->cap);
	piece = &parcel->pieces[parcel->count];
	piece->log = log;
	piece->bytes = (uint8_t *) (uintptr_t) bytes;
	piece->order = parcel->count++;
	if (qc_record_decode(bytes, size, &piece->record, err) != QC_OK)
		return qc_error_set(err, QC_DAMAGED, "a record of the entry is damaged");
	return QC_OK;
}

/* Add the record of a short form, and the entry record that it implies if it is joint. */
static QcStatus
parcel_add_short(QcParcel *parcel, const QcWalEntry *wal, QcReader *parts, QcError *err)
{
	size_t		size = qc_reader_left(parts);
	QcStatus	status = parcel_add(parcel, wal->log, qc_get_bytes(parts, size), size, err);

	qc_assert(wal->solo);
	if (status != QC_OK || wal->xid == 0)
		return status;
	qc_wal_implied_entry(wal, &parcel->pieces[0].record, parcel->implied);
	return parcel_add(parcel, wal->log, parcel->implied, sizeof(parcel->implied), err);
}

/* Decode the entry in the last piece, unless that is a solo record. */
static QcStatus
parcel_decode_entry(QcParcel *parcel, QcError *err)
{
	const QcRecord *last = &parcel->pieces[parcel->count - 1].record;

	qc_assert(parcel->count > 0);
	memset(&parcel->entry, 0, sizeof(parcel->entry));
	parcel->solo = last->kind == QC_KIND_SOLO && parcel->count == 1;
	if (parcel->solo)
		return QC_OK;
	if (last->kind != QC_KIND_ENTRY)
		return qc_error_set(err, QC_DAMAGED, "WAL record does not end with its entry");
	return qc_entry_decode(last->payload, last->payload_len, &parcel->entry, err);
}

/* Do the records have the seq, epoch and xid that the head of their WAL record states? */
static bool
parcel_agrees(const QcParcel *parcel, const QcWalEntry *wal)
{
	qc_assert(parcel->count > 0);
	for (uint32_t i = 0; i < parcel->count; i++)
	{
		const QcRecord *record = &parcel->pieces[i].record;

		if (record->seq != wal->seq || (i + 1 < parcel->count && record->kind != QC_KIND_MESSAGES) ||
			(record->kind == QC_KIND_ENTRY && record->epoch != wal->epoch))
			return false;
	}
	return parcel->entry.xid == wal->xid;
}

QcStatus
qc_parcel_open(QcParcel *parcel, const QcWalEntry *wal, QcError *err)
{
	QcReader	parts = wal->parts;
	uint64_t	log;
	const uint8_t *bytes;
	uint32_t	size;
	QcStatus	status = QC_OK;

	parcel->count = 0;
	if (wal->nparts == 0)
		return qc_error_set(err, QC_DAMAGED, "WAL record does not carry its entry");
	if (wal->solo)
		status = parcel_add_short(parcel, wal, &parts, err);
	while (status == QC_OK && (status = qc_wal_part_get(&parts, &log, &bytes, &size, err)) == QC_OK)
		status = parcel_add(parcel, log, bytes, size, err);
	if (status == QC_END)
		status = parcel_decode_entry(parcel, err);
	if (status == QC_OK && !parcel_agrees(parcel, wal))
		return qc_error_set(err, QC_DAMAGED, "entry %" PRIu64 " does not agree with its WAL record", wal->seq);
	return status;
}

QcStatus
qc_parcel_wrap(QcParcel *parcel, uint8_t *record, size_t size, QcError *err)
{
	QcStatus	status;

	parcel->count = 0;
	status = parcel_add(parcel, 0, record, size, err);
	return status == QC_OK ? parcel_decode_entry(parcel, err) : status;
}

static int
parcel_compare_pieces(const void *a, const void *b)
{
	const QcPiece *left = a;
	const QcPiece *right = b;

	if (left->log != right->log)
		return left->log < right->log ? -1 : 1;
	return left->order < right->order ? -1 : left->order > right->order;
}

QcStatus
qc_parcel_finish(QcParcel *parcel, QcError *err)
{
	QcRecord	whole = parcel->pieces[parcel->count - 1].record;
	QcStatus	status = QC_OK;

	qc_assert(parcel->solo || whole.kind == QC_KIND_ENTRY);
	if (parcel->entry.nlogs > 1)
	{
		free(parcel->stubs);
		parcel->stubs = malloc((size_t) parcel->entry.nlogs * QC_STUB_SIZE);
		if (parcel->stubs == NULL)
			return qc_error_no_memory(err);
	}
	for (uint32_t i = 1; i < parcel->entry.nlogs && status == QC_OK; i++)
	{
		uint8_t    *stub = parcel->stubs + (size_t) i * QC_STUB_SIZE;

		qc_record_put_stub(stub, whole.payload, whole.payload_len, whole.seq, whole.copies, whole.epoch, whole.created_at);
		status = parcel_add(parcel, qc_entry_log(&parcel->entry, i), stub, QC_STUB_SIZE, err);
	}
	if (status == QC_OK && parcel->count > 1)
		qsort(parcel->pieces, parcel->count, sizeof(QcPiece), parcel_compare_pieces);
	return status;
}
