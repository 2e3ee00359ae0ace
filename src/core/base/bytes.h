/*
 * bytes.h
 *		The one bounds-checked cursor through which bytes of disk and wire are
 *		written and read.  All integers are little-endian.
 *
 * A QcWriter that runs out of room sets `full` and writes nothing more; a
 * QcReader that runs out of bytes sets `bad` and returns zeros.  Callers check
 * once at the end, so that no single put or get needs an error path.
 */
#ifndef QC_BASE_BYTES_H
#define QC_BASE_BYTES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "core/base/assertion.h"

/* A buffer of cap bytes, of which the first len are written. */
typedef struct QcWriter
{
	uint8_t    *buf;
	size_t		cap;
	size_t		len;
	bool		full;
} QcWriter;

/* The bytes [at, end) that remain to be read. The reader does not own them. */
typedef struct QcReader
{
	const uint8_t *at;
	const uint8_t *end;
	bool		bad;
} QcReader;

/* Store the low `size` bytes of a value. Compilers make poor vector code of adjacent byte stores. */
static inline void
qc_store(uint8_t *at, uint64_t value, size_t size)
{
#if defined(__BYTE_ORDER__) && __BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__
	memcpy(at, &value, size);
#else
	for (size_t i = 0; i < size; i++)
		at[i] = (uint8_t) (value >> (8 * i));
#endif
}

static inline void
qc_store_u16(uint8_t *at, uint16_t value)
{
	qc_store(at, value, sizeof(value));
}

static inline void
qc_store_u32(uint8_t *at, uint32_t value)
{
	qc_store(at, value, sizeof(value));
}

static inline void
qc_store_u64(uint8_t *at, uint64_t value)
{
	qc_store(at, value, sizeof(value));
}

/* Loads are spelled out, because compilers turn that into one instruction, but not a loop. */
static inline uint16_t
qc_load_u16(const uint8_t *at)
{
	return (uint16_t) (at[0] | (at[1] << 8));
}

static inline uint32_t
qc_load_u32(const uint8_t *at)
{
	return (uint32_t) at[0] | (uint32_t) at[1] << 8 | (uint32_t) at[2] << 16 | (uint32_t) at[3] << 24;
}

static inline uint64_t
qc_load_u64(const uint8_t *at)
{
	return (uint64_t) at[0] | (uint64_t) at[1] << 8 | (uint64_t) at[2] << 16 | (uint64_t) at[3] << 24 |
		(uint64_t) at[4] << 32 | (uint64_t) at[5] << 40 | (uint64_t) at[6] << 48 | (uint64_t) at[7] << 56;
}

extern void qc_writer_init(QcWriter *w, void *buf, size_t cap);

/*
 * Advance the writer by len bytes and return their address. If they do not fit, set `full` and
 * return NULL. This is the only code that moves a QcWriter forward, so a writer never has len > cap.
 */
static inline uint8_t *
qc_put_room(QcWriter *w, size_t len)
{
	uint8_t    *at;

	qc_assert(w->len <= w->cap);
	if (w->full || len > w->cap - w->len)
	{
		w->full = true;
		return NULL;
	}
	at = w->buf + w->len;
	w->len += len;
	return at;
}

/* These are inline because each pop and push encodes dozens of fields. */
static inline void
qc_put_u8(QcWriter *w, uint8_t value)
{
	uint8_t    *at = qc_put_room(w, 1);

	if (at != NULL)
		*at = value;
}

static inline void
qc_put_u16(QcWriter *w, uint16_t value)
{
	uint8_t    *at = qc_put_room(w, 2);

	if (at != NULL)
		qc_store_u16(at, value);
}

static inline void
qc_put_u32(QcWriter *w, uint32_t value)
{
	uint8_t    *at = qc_put_room(w, 4);

	if (at != NULL)
		qc_store_u32(at, value);
}

static inline void
qc_put_u64(QcWriter *w, uint64_t value)
{
	uint8_t    *at = qc_put_room(w, 8);

	if (at != NULL)
		qc_store_u64(at, value);
}

extern void qc_put_bytes(QcWriter *w, const void *bytes, size_t len);

/* Write a u16 length and then the bytes. A length above 65535 makes the writer full. */
extern void qc_put_str16(QcWriter *w, const void *bytes, size_t len);

/* The gets are inline because a pop decodes several fields of every message. */
static inline size_t
qc_reader_left(const QcReader *r)
{
	return (size_t) (r->end - r->at);
}

static inline void
qc_reader_init(QcReader *r, const void *buf, size_t len)
{
	qc_assert(len <= PTRDIFF_MAX);
	r->at = buf;
	/* NULL + 0 is not defined in C */
	r->end = len > 0 ? r->at + len : r->at;
	r->bad = false;
}

/* Consume len bytes and return their address. If fewer are left, set `bad` and return NULL. */
static inline const uint8_t *
qc_get_bytes(QcReader *r, size_t len)
{
	const uint8_t *at = r->at;

	qc_assert(r->at <= r->end);
	if (r->bad || len > qc_reader_left(r))
	{
		r->bad = true;
		return NULL;
	}
	if (len > 0)
		r->at += len;
	return at;
}

static inline uint8_t
qc_get_u8(QcReader *r)
{
	const uint8_t *at = qc_get_bytes(r, 1);

	return at == NULL ? 0 : *at;
}

static inline uint16_t
qc_get_u16(QcReader *r)
{
	const uint8_t *at = qc_get_bytes(r, 2);

	return at == NULL ? 0 : qc_load_u16(at);
}

static inline uint32_t
qc_get_u32(QcReader *r)
{
	const uint8_t *at = qc_get_bytes(r, 4);

	return at == NULL ? 0 : qc_load_u32(at);
}

static inline uint64_t
qc_get_u64(QcReader *r)
{
	const uint8_t *at = qc_get_bytes(r, 8);

	return at == NULL ? 0 : qc_load_u64(at);
}

/* Consume a string that qc_put_str16 wrote, and return its address without copying it. */
static inline const uint8_t *
qc_get_str16(QcReader *r, uint16_t *len)
{
	*len = qc_get_u16(r);
	return qc_get_bytes(r, *len);
}

#endif							/* QC_BASE_BYTES_H */
