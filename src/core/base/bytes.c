/*
 * bytes.c
 *		Sequential puts of the bounds-checked cursor.
 *
 * This is the only code that moves a QcWriter forward. A writer never has len > cap, and once
 * `full` is set nothing more is written.
 */
#include "core/base/bytes.h"

void
qc_writer_init(QcWriter *w, void *buf, size_t cap)
{
	w->buf = buf;
	w->cap = cap;
	w->len = 0;
	w->full = false;
}

/*
 * Advance the writer by len bytes and return their address. If they do not fit, set `full` and
 * return NULL.
 */
static uint8_t *
bytes_take_room(QcWriter *w, size_t len)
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

void
qc_put_u8(QcWriter *w, uint8_t value)
{
	uint8_t    *at = bytes_take_room(w, 1);

	if (at != NULL)
		*at = value;
}

void
qc_put_u16(QcWriter *w, uint16_t value)
{
	uint8_t    *at = bytes_take_room(w, 2);

	if (at != NULL)
		qc_store_u16(at, value);
}

void
qc_put_u32(QcWriter *w, uint32_t value)
{
	uint8_t    *at = bytes_take_room(w, 4);

	if (at != NULL)
		qc_store_u32(at, value);
}

void
qc_put_u64(QcWriter *w, uint64_t value)
{
	uint8_t    *at = bytes_take_room(w, 8);

	if (at != NULL)
		qc_store_u64(at, value);
}

void
qc_put_bytes(QcWriter *w, const void *bytes, size_t len)
{
	uint8_t    *at = bytes_take_room(w, len);

	qc_assert(bytes != NULL || len == 0);
	/* an empty string may come as NULL, which memcpy must not see */
	if (at != NULL && len > 0)
		memcpy(at, bytes, len);
}

void
qc_put_str16(QcWriter *w, const void *bytes, size_t len)
{
	if (len > UINT16_MAX)
	{
		w->full = true;
		return;
	}
	qc_put_u16(w, (uint16_t) len);
	qc_put_bytes(w, bytes, len);
}
