/*
 * number.c
 *		Reading and writing the parts of a numbered id (number.h).
 */
#include "core/format/number.h"

#include <string.h>

#include "core/base/assertion.h"

#define STEPS		4096		/* of a millisecond */
#define NUMBER_AT	9

uint64_t
qc_id_instant(const uint8_t id[QC_ID_SIZE])
{
	return (uint64_t) (qc_id_time(id) / 1000) * STEPS + (uint64_t) ((id[6] & 0x0f) << 8 | id[7]);
}

static void
number_set_instant(uint8_t id[QC_ID_SIZE], uint64_t instant)
{
	for (int i = 0; i < 6; i++)
		id[i] = (uint8_t) (instant / STEPS >> 8 * (5 - i));
	id[6] = (uint8_t) (0x70 | instant % STEPS >> 8);
	id[7] = (uint8_t) instant;
}

int64_t
qc_id_micros(const uint8_t id[QC_ID_SIZE])
{
	return qc_id_time(id) + (int64_t) ((qc_id_instant(id) % STEPS * 1000 + STEPS / 2) / STEPS);
}

void
qc_id_set_micros(uint8_t id[QC_ID_SIZE], int64_t micros)
{
	uint64_t	since = micros < 0 ? 0 : (uint64_t) micros;

	number_set_instant(id, since / 1000 * STEPS + since % 1000 * STEPS / 1000);
}

uint64_t
qc_id_number(const uint8_t id[QC_ID_SIZE])
{
	uint64_t	number = 0;

	if (!qc_id_is_numbered(id))
		return qc_id_instant(id);
	for (int i = NUMBER_AT; i < QC_ID_SIZE; i++)
		number = number << 8 | id[i];
	return number;
}

void
qc_id_set_number(uint8_t id[QC_ID_SIZE], uint64_t number)
{
	qc_assert(number <= QC_NUMBER_MAX);
	id[6] = (uint8_t) (0x80 | (id[6] & 0x0f));
	id[8] = 0x80;
	for (int i = NUMBER_AT; i < QC_ID_SIZE; i++)
		id[i] = (uint8_t) (number >> 8 * (QC_ID_SIZE - 1 - i));
}

void
qc_id_for_number(uint8_t id[QC_ID_SIZE], uint64_t number)
{
	memset(id, 0, QC_ID_SIZE);
	if (number <= QC_NUMBER_MAX)
		qc_id_set_number(id, number);
	else
		number_set_instant(id, number);
}

uint64_t
qc_ids_key(const uint8_t id[QC_ID_SIZE])
{
	uint64_t	key = 0;

	if (qc_id_is_numbered(id))
		return (qc_id_number(id) >> 8 << 16) | (qc_id_number(id) & 0xff);
	for (int i = 0; i < 8; i++)
		key = key << 8 | id[i];
	return key;
}
