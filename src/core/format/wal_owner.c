/*
 * wal_owner.c
 *		Telling our WAL records from those of other libraries (contract in wal_owner.h).
 */
#include "core/format/wal_owner.h"

#include "core/format/legacy.h"

/* Is the first record of a carried entry intact? */
static bool
owner_carries_record(const QcWalEntry *wal)
{
	QcReader	parts = wal->parts;
	const uint8_t *bytes = parts.at;
	uint32_t	size = (uint32_t) qc_reader_left(&parts);
	uint64_t	log;
	QcRecord	record;

	if (!wal->solo && qc_wal_part_get(&parts, &log, &bytes, &size, NULL) != QC_OK)
		return false;
	return qc_record_decode(bytes, size, &record, NULL) == QC_OK;
}

bool
qc_wal_is_ours(const QcStashRecord *record, uint64_t *directory)
{
	QcWalEntry	wal = {0};
	QcEpoch		epoch;

	if (!qc_legacy_epoch_decode(record, &wal.directory, &epoch) &&
		qc_wal_decode(record->kind, record->body, record->body_len, &wal, NULL) != QC_OK)
		return false;
	if (wal.directory != 0 && wal.directory == *directory)
		return true;
	if (wal.nparts == 0 || !owner_carries_record(&wal))
		return false;
	if (*directory == 0)
		*directory = wal.directory;
	return true;
}
