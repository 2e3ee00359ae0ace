/*
 * resync.c
 *		Searching for the next record (contract in resync.h).
 */
#include "core/read/resync.h"

#include "core/base/assertion.h"

#define CHUNK		32768
#define SEQ_AHEAD	(UINT64_C(1) << 40) /* largest plausible jump of the seq */

/* Record header fields that are looked at before a checksum is computed. */
#define AT_SEQ		12
#define AT_COUNT	36
#define AT_KIND		48

/*
 * Could a record start with this header, if `left` bytes remain in the file? These cheap tests
 * spare most candidates the checksum.
 */
static bool
resync_is_plausible(const QcResync *resync, const uint8_t *h, uint64_t left)
{
	uint64_t	len = qc_load_u32(h);
	uint8_t		kind = h[AT_KIND] & (uint8_t) ~QC_RECORD_COMPRESSED;
	uint64_t	count = qc_load_u32(h + AT_COUNT);
	uint64_t	seq = qc_load_u64(h + AT_SEQ);

	qc_assert(left >= QC_RECORD_HEADER_SIZE && left <= resync->end);
	if (len < QC_RECORD_LEN_MIN || len > QC_RECORD_LEN_MAX || len > left - 4)
		return false;
	if (seq == 0 || seq < resync->last_seq || seq - resync->last_seq > SEQ_AHEAD)
		return false;
	switch (kind)
	{
		case QC_KIND_MESSAGES:
		case QC_KIND_SOLO:
			return count > 0 && count * QC_HASH_SIZE <= len;
		case QC_KIND_ENTRY:
		case QC_KIND_STUB:
		case QC_KIND_PAD:
			return count == 0 && kind == h[AT_KIND];
		default:
			return false;
	}
}

/* Set *intact if a whole record with a valid checksum starts at this offset. */
static QcStatus
resync_check_record(const QcResync *resync, uint64_t at, bool *intact, QcError *err)
{
	const uint8_t *bytes;
	QcRecord	record;
	size_t		size;
	QcStatus	status;

	*intact = false;
	if (at > resync->end || resync->end - at < QC_RECORD_HEADER_SIZE)
		return QC_OK;
	status = resync->bytes(resync->context, at, QC_RECORD_HEADER_SIZE, &bytes, err);
	if (status != QC_OK || !resync_is_plausible(resync, bytes, resync->end - at))
		return status;
	size = (size_t) qc_load_u32(bytes) + 4;
	status = resync->bytes(resync->context, at, size, &bytes, err);
	if (status == QC_OK)
		*intact = qc_record_decode_salted(bytes, size, resync->salt, &record, NULL) == QC_OK;
	return status;
}

QcStatus
qc_resync_from(const QcResync *resync, uint64_t from, uint64_t *found, QcError *err)
{
	bool		intact = false;

	*found = UINT64_MAX;
	while (from + QC_RECORD_HEADER_SIZE <= resync->end)
	{
		uint64_t	left = resync->end - from;
		size_t		len = left < CHUNK ? (size_t) left : CHUNK;
		size_t		i = 0;
		const uint8_t *bytes;
		QcStatus	status = resync->bytes(resync->context, from, len, &bytes, err);

		if (status != QC_OK)
			return status;
		while (i + QC_RECORD_HEADER_SIZE <= len && !resync_is_plausible(resync, bytes + i, left - i))
			i++;
		from += i;
		if (i + QC_RECORD_HEADER_SIZE > len)
			continue;
		status = resync_check_record(resync, from, &intact, err);
		if (status != QC_OK)
			return status;
		if (intact)
		{
			*found = from;
			return QC_OK;
		}
		from++;
	}
	return QC_OK;
}

QcStatus
qc_resync_behind(const QcResync *resync, uint64_t bad, uint64_t *found, QcError *err)
{
	const uint8_t *bytes;
	uint64_t	size;
	bool		intact = false;
	QcStatus	status = QC_OK;

	if (bad < resync->end && resync->end - bad >= QC_RECORD_HEADER_SIZE)
	{
		status = resync->bytes(resync->context, bad, QC_RECORD_HEADER_SIZE, &bytes, err);
		if (status == QC_OK && qc_record_peek(bytes, QC_RECORD_HEADER_SIZE, &size, NULL) == QC_OK &&
			size <= resync->end - bad)
			status = resync_check_record(resync, bad + size, &intact, err);
		if (status != QC_OK)
			return status;
		if (intact)
		{
			*found = bad + size;
			return QC_OK;
		}
	}
	return qc_resync_from(resync, bad + 1, found, err);
}
