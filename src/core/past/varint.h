/*
 * varint.h
 *		Numbers and strings of variable length.
 *
 * A varint has seven bits in each byte, the lowest first. The top bit says that another byte follows. A signed one has
 * its sign in the lowest bit. A string is a varint and the bytes. That varint is the length plus one, or 0 for no string.
 */
#ifndef QC_PAST_VARINT_H
#define QC_PAST_VARINT_H

#include "core/format/effect.h"

#define QC_VARINT_MAX 10

/* The writers return the end of what they have written. The caller provides the room. */
static inline uint8_t *
qc_varint_put(uint8_t *at, uint64_t value)
{
	for (; value > 0x7F; value >>= 7)
		*at++ = (uint8_t) (value | 0x80);
	*at++ = (uint8_t) value;
	return at;
}

/* The difference is taken modulo 2^64, so no input overflows. */
static inline uint8_t *
qc_varint_put_signed(uint8_t *at, uint64_t difference)
{
	return qc_varint_put(at, difference << 1 ^ -(difference >> 63));
}

static inline uint8_t *
qc_varint_put_str(uint8_t *at, QcStr str)
{
	at = qc_varint_put(at, str.bytes == NULL ? 0 : str.len + 1u);
	if (str.bytes == NULL)
		return at;
	memcpy(at, str.bytes, str.len);
	return at + str.len;
}

static inline uint64_t
qc_varint_get(QcReader *r)
{
	uint64_t	value = 0;

	/* Most numbers have one byte. */
	if (r->at < r->end && *r->at < 0x80)
		return *r->at++;
	for (unsigned shift = 0; shift < 64 && r->at < r->end; shift += 7)
	{
		uint8_t		byte = *r->at++;

		value |= (uint64_t) (byte & 0x7F) << shift;
		if (byte < 0x80)
			return value;
	}
	r->bad = true;
	return 0;
}

static inline uint64_t
qc_varint_get_signed(QcReader *r)
{
	uint64_t	value = qc_varint_get(r);

	return value >> 1 ^ -(value & 1);
}

/* A string of more than `max` bytes makes the reader bad. */
static inline QcStr
qc_varint_get_str(QcReader *r, uint16_t max)
{
	uint64_t	size = qc_varint_get(r);
	const uint8_t *bytes;

	r->bad |= size > max + 1u;
	bytes = size == 0 ? NULL : qc_get_bytes(r, size - 1);
	return (QcStr) {bytes, bytes == NULL ? 0 : (uint16_t) (size - 1)};
}

#endif							/* QC_PAST_VARINT_H */
