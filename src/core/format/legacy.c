/*
 * legacy.c
 *		The epoch record of the first release (contract in legacy.h).
 */
#include "core/format/legacy.h"

#include <assert.h>

#include "core/format/entry.h"

#define EPOCH_RECORD_SIZE 36

/* No later epoch record has flags of 0. */
bool
qc_legacy_epoch_decode(const QcStashRecord *record, uint64_t *directory, QcEpoch *epoch)
{
	QcReader	r;

	qc_reader_init(&r, record->body, record->body_len);
	if (record->kind != QC_WAL_EPOCH || record->body_len != EPOCH_RECORD_SIZE || qc_get_u16(&r) != 1 || qc_get_u16(&r) != 0)
		return false;
	*directory = qc_get_u64(&r);
	epoch->previous = qc_get_u64(&r);
	epoch->epoch = qc_get_u64(&r);
	epoch->first_seq = qc_get_u64(&r);
	epoch->timeline = record->timeline;
	return true;
}

void
qc_legacy_epoch_carry(QcStashRecord *record, uint8_t body[QC_LEGACY_CARRIED_SIZE])
{
	static const uint64_t log = 0;
	QcWalEntry	wal = {.flags = QC_ENTRY_CARRIED, .nparts = 1};
	QcEpoch		epoch;
	QcWriter	w;
	size_t		payload_len;
	uint8_t    *entry;

	if (!qc_legacy_epoch_decode(record, &wal.directory, &epoch))
		return;
	wal.epoch = epoch.epoch;
	wal.seq = epoch.first_seq;
	payload_len = QC_ENTRY_HEAD_SIZE(1) + qc_effect_size(QC_EFFECT_EPOCH, &epoch, 0);
	qc_writer_init(&w, body, QC_LEGACY_CARRIED_SIZE);
	qc_wal_entry_put(&w, &wal);
	qc_wal_part_put_head(&w, log, (uint32_t) (QC_RECORD_HEADER_SIZE + payload_len));
	entry = body + w.len;
	w.len += QC_RECORD_HEADER_SIZE;
	qc_entry_put_head(&w, QC_ENTRY_CARRIED, 0, 0, &log, 1, 1);
	qc_effect_put(&w, QC_EFFECT_EPOCH, &epoch, 0);
	assert(!w.full && w.len == w.cap);
	qc_record_seal_entry(entry, payload_len, wal.seq, 1, wal.epoch, 0);
	record->body = body;
	record->body_len = QC_LEGACY_CARRIED_SIZE;
}
