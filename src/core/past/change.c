/*
 * change.c
 *		Encoding and decoding the history's WAL record (change.h).
 */
#include "core/past/change.h"

#include <assert.h>
#include <xxhash.h>

#define CHECKSUM_SIZE 8

static uint64_t
change_checksum(const uint8_t *head)
{
	return XXH3_64bits(head + CHECKSUM_SIZE, QC_PAST_CHANGE_HEAD - CHECKSUM_SIZE);
}

void
qc_past_change_put(uint8_t head[QC_PAST_CHANGE_HEAD], const QcPastChange *change)
{
	QcWriter	w;

	qc_writer_init(&w, head + CHECKSUM_SIZE, QC_PAST_CHANGE_HEAD - CHECKSUM_SIZE);
	qc_put_u8(&w, change->kind);
	qc_put_u8(&w, change->series);
	qc_put_u64(&w, change->number);
	qc_put_u32(&w, change->offset);
	assert(w.len == w.cap && !w.full);
	qc_store_u64(head, change_checksum(head));
}

bool
qc_past_change_get(const uint8_t *body, size_t len, QcPastChange *change)
{
	QcReader	r;

	qc_reader_init(&r, body, len);
	if (len < QC_PAST_CHANGE_HEAD || qc_get_u64(&r) != change_checksum(body))
		return false;
	change->kind = qc_get_u8(&r);
	change->series = qc_get_u8(&r);
	change->number = qc_get_u64(&r);
	change->offset = qc_get_u32(&r);
	change->bytes = r.at;
	change->len = qc_reader_left(&r);
	return change->kind < QC_CHANGE_KINDS && change->series < QC_SERIES && change->offset + change->len <= 2 * (size_t) QC_PAST_FILE_MAX;
}
