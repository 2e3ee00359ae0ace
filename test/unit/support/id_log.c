/*
 * id_log.c
 *		A log whose messages have chosen ids.
 */
#include "id_log.h"

#include <stdlib.h>

#include "core/dir/whole_file.h"

#define CELL	16
#define PAYLOAD 100

void
id_log_id(uint32_t record, uint32_t i, uint8_t id[QC_ID_SIZE])
{
	uint64_t	millisecond = i == 2 ? 500000 - record : 1000000 + record / 5;
	uint64_t	key = millisecond << 16 | (record % 5 * 100 + 10 - i * 5);

	for (int byte = 0; byte < 8; byte++)
		id[byte] = (uint8_t) (key >> 8 * (7 - byte));
	qc_store_u64(id + 8, record);
}

uint64_t
id_log_append(Hand *h, uint32_t record)
{
	static const uint8_t payload[PAYLOAD];
	uint8_t		raw[ID_LOG_MESSAGES * (PAYLOAD + 64)];
	uint8_t		hashes[ID_LOG_MESSAGES * QC_HASH_SIZE];
	uint8_t		out[HAND_RECORD_MAX];
	QcWriter	w;
	size_t		size;

	qc_writer_init(&w, raw, sizeof(raw));
	for (uint32_t i = 0; i < ID_LOG_MESSAGES; i++)
	{
		QcMessage	message = {.flags = QC_FRAME_BINARY, .data = payload, .data_len = record % 3 == 0 ? PAYLOAD : 1};

		id_log_id(record, i, message.id);
		qc_frame_put(&w, &message);
		qc_frame_hash(&message, hashes + (size_t) i * QC_HASH_SIZE);
	}
	if (qc_record_build_message(out, sizeof(out), true, 101, ID_LOG_MESSAGES, hashes, raw, w.len, 1, &size, NULL) != QC_OK)
		abort();
	qc_record_seal_message(out, record + 1, (uint64_t) record * ID_LOG_MESSAGES, h->clock + record, 0);
	return hand_append(h, 1, out, size);
}

void
id_log_put_index(Hand *h, const uint8_t *bytes, size_t len)
{
	(void) h->io->unlink(h->io->context, ID_LOG_PATH);
	hand_make_file(h, ID_LOG_PATH, bytes, len);
}

size_t
id_log_get_index(Hand *h, uint8_t *bytes, size_t cap)
{
	size_t		len;

	return qc_dir_read_file(h->io, ID_LOG_PATH, bytes, cap, &len, NULL) == QC_OK ? len : 0;
}

void
id_log_repair(uint8_t *bytes, size_t len)
{
	const QcDerived kind = {"QQIDS1\0", CELL, ""};
	uint64_t	cells = len < QC_DERIVED_HEAD_SIZE ? 0 : qc_load_u32(bytes + 16);
	uint64_t	at = QC_DERIVED_HEAD_SIZE + cells * CELL;

	for (uint64_t cell = 2; cell < cells && at < len; cell++, at += (uint64_t) QC_IDS_BLOCK * CELL)
		qc_store_u64(bytes + QC_DERIVED_HEAD_SIZE + cell * CELL + 8,
					 qc_digest(bytes + at, len - at < (size_t) QC_IDS_BLOCK * CELL ? len - at : (size_t) QC_IDS_BLOCK * CELL));
	if (QC_DERIVED_HEAD_SIZE + cells * CELL <= len)
		qc_derived_seal(bytes, &kind, qc_load_u64(bytes + 8), qc_derived_length(bytes), (uint32_t) cells);
	else if (len >= QC_DERIVED_HEAD_SIZE)
		qc_store_u64(bytes + 40, qc_digest(bytes, 40));
}
