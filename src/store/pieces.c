/*
 * pieces.c
 *		Packing a batch into the pieces of a delta, and joining them again (pieces.h).
 */
#include "store/pieces.h"

#include <stdlib.h>
#include <string.h>

#include "core/base/array.h"
#include "core/base/compress.h"

#define HEAD_BYTES	8
#define ZSTD_LEVEL	1

QcStatus
qs_pieces_damaged(QcError *err)
{
	return qc_error_at(err, QC_DAMAGED, "store/data.mdb", UINT64_MAX, "a delta of the store is incomplete or invalid");
}

/* Add a delta of this size to the end of the list, and return its bytes for the caller to fill. Returns NULL if memory runs out. */
static uint8_t *
pieces_add(QsDeltas *deltas, uint32_t size, uint32_t len)
{
	uint8_t    *bytes;

	if (qc_array_grow(&deltas->list, &deltas->cap, deltas->n + 1, sizeof(QsDelta), NULL) != QC_OK || (bytes = malloc(size)) == NULL)
		return NULL;
	deltas->list[deltas->n++] = (QsDelta) {bytes, size, len};
	deltas->size += size;
	deltas->len += len;
	return bytes;
}

/* Free a delta of the list, which the caller then takes out. */
static void
pieces_release(QsDeltas *deltas, const QsDelta *delta)
{
	deltas->size -= delta->size;
	deltas->len -= delta->len;
	free(delta->bytes);
}

void
qs_pieces_drop_oldest(QsDeltas *deltas, uint32_t n)
{
	qc_assert(n > 0 && n <= deltas->n);
	for (uint32_t i = 0; i < n; i++)
		pieces_release(deltas, &deltas->list[i]);
	deltas->n -= n;
	deltas->first += n;
	memmove(deltas->list, deltas->list + n, deltas->n * sizeof(QsDelta));
}

void
qs_pieces_drop_newest(QsDeltas *deltas)
{
	pieces_release(deltas, &deltas->list[--deltas->n]);
}

void
qs_pieces_free(QsDeltas *deltas)
{
	while (deltas->n > 0)
		qs_pieces_drop_newest(deltas);
	free(deltas->list);
	*deltas = (QsDeltas) {};
}

/* ---- writing ---- */

QcStatus
qs_pieces_pack(QsDeltas *deltas, const uint8_t *batch, uint32_t len, QcError *err)
{
	uint8_t    *frame = malloc((size_t) len + 1);
	size_t		frame_len = 0;
	QcStatus	status = frame == NULL ? qc_error_no_memory(err) : qc_compress(frame, batch, len, ZSTD_LEVEL, &frame_len, err);
	uint32_t	body_len = frame_len > 0 ? (uint32_t) frame_len : len;
	uint8_t    *bytes = status == QC_OK ? pieces_add(deltas, HEAD_BYTES + body_len, len) : NULL;

	if (bytes != NULL)
	{
		qc_store_u32(bytes, len);
		qc_store_u32(bytes + 4, (uint32_t) frame_len);
		memcpy(bytes + HEAD_BYTES, frame_len > 0 ? frame : batch, body_len);
	}
	else if (status == QC_OK)
		status = qc_error_no_memory(err);
	free(frame);
	return status;
}

size_t
qs_pieces_batch_size(const QsDelta *delta, uint8_t op)
{
	size_t		pieces = (delta->size + QS_PIECE_BYTES - 1) / QS_PIECE_BYTES;

	return pieces * QC_BATCH_OP_SIZE(QS_PIECE_KEY, 0) + (op == QC_BATCH_PUT ? delta->size : 0);
}

void
qs_pieces_put(const QsDeltas *deltas, uint32_t i, uint8_t op, QcWriter *batch)
{
	const QsDelta *delta = &deltas->list[i];
	uint8_t		key[QS_PIECE_KEY] = {QS_PIECE_KIND};

	qc_store_u64(key + 1, __builtin_bswap64(~(deltas->first + i)));
	for (uint32_t at = 0; at < delta->size; at += QS_PIECE_BYTES)
	{
		uint32_t	len = delta->size - at < QS_PIECE_BYTES ? delta->size - at : QS_PIECE_BYTES;

		qc_store_u32(key + 9, __builtin_bswap32(at / QS_PIECE_BYTES));
		qc_batch_append(batch, op, key, sizeof(key), delta->bytes + at, op == QC_BATCH_PUT ? len : 0);
	}
}

/* ---- reading ---- */

/* Begin the next older delta from the head in its first piece. */
static QcStatus
pieces_begin(QsDeltas *deltas, uint64_t number, const uint8_t *value, size_t value_len, QcError *err)
{
	uint32_t	len;
	uint32_t	frame_len;

	if (value_len < HEAD_BYTES || (deltas->n > 0 && number != deltas->first - 1))
		return qs_pieces_damaged(err);
	len = qc_load_u32(value);
	frame_len = qc_load_u32(value + 4);
	if (deltas->len + len > QS_DELTAS_MAX || frame_len > len)
		return qs_pieces_damaged(err);
	deltas->first = number;
	deltas->missing = HEAD_BYTES + (frame_len > 0 ? frame_len : len);
	return pieces_add(deltas, deltas->missing, len) == NULL ? qc_error_no_memory(err) : QC_OK;
}

QcStatus
qs_pieces_collect(void *context, const uint8_t *key, size_t key_len, const uint8_t *value, size_t value_len, QcError *err)
{
	QsDeltas   *deltas = context;
	const QsDelta *delta;
	uint64_t	number;
	uint32_t	at;
	QcStatus	status;

	if (key_len != QS_PIECE_KEY)
		return qs_pieces_damaged(err);
	number = ~__builtin_bswap64(qc_load_u64(key + 1));
	if (deltas->missing == 0 && (status = pieces_begin(deltas, number, value, value_len, err)) != QC_OK)
		return status;
	delta = &deltas->list[deltas->n - 1];
	at = delta->size - deltas->missing;
	if (number != deltas->first || __builtin_bswap32(qc_load_u32(key + 9)) != at / QS_PIECE_BYTES ||
		value_len != (deltas->missing < QS_PIECE_BYTES ? deltas->missing : QS_PIECE_BYTES))
		return qs_pieces_damaged(err);
	memcpy(delta->bytes + at, value, value_len);
	deltas->missing -= (uint32_t) value_len;
	return QC_OK;
}

/* The keys have put the newest delta first. */
QcStatus
qs_pieces_collected(QsDeltas *deltas, QcError *err)
{
	if (deltas->missing > 0)
		return qs_pieces_damaged(err);
	for (uint32_t i = 0; i < deltas->n / 2; i++)
	{
		QsDelta		newer = deltas->list[i];

		deltas->list[i] = deltas->list[deltas->n - 1 - i];
		deltas->list[deltas->n - 1 - i] = newer;
	}
	return QC_OK;
}

QcStatus
qs_pieces_unpack(const QsDelta *delta, uint8_t *out, QcError *err)
{
	const uint8_t *body = delta->bytes + HEAD_BYTES;
	QcStatus	status = QC_OK;

	if (qc_load_u32(delta->bytes + 4) == 0)
		memcpy(out, body, delta->len);
	else
		status = qc_decompress(out, delta->len, body, delta->size - HEAD_BYTES, err);
	return status == QC_DAMAGED ? qs_pieces_damaged(err) : status;
}
