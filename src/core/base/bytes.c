/*
 * bytes.c
 *		Sequential puts of the bounds-checked cursor.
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

void
qc_put_bytes(QcWriter *w, const void *bytes, size_t len)
{
	uint8_t    *at = qc_put_room(w, len);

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
