/*
 * deltas.c
 *		Appending and folding deltas (deltas.h), on any backend.
 */
#include "store/deltas.h"

#include <stdlib.h>

#include "store/backend.h"

#define PAGE_BYTES		4096	/* the usual page of LMDB */
#define ROW_BYTES		32		/* that a piece takes there besides its value */
#define LEAST_GAIN		4		/* a delta must save so many times its length, because it is
								 * written twice */
#define FOLD_MIN		(UINT64_C(64) << 10)
#define FOLD_MAX		(QS_DELTAS_MAX / 2) /* the rest is for the batches that come during the
											 * fold */
#define SLICE_MIN		32		/* rows, if there is no room for more */

QcStatus
qs_deltas_load(QsStore *store, QcError *err)
{
	static const uint8_t prefix[] = {QS_PIECE_KIND};
	QcStatus	status;

	if (store->knows_deltas)
		return QC_OK;
	status = store->backend->read_prefix(store, prefix, sizeof(prefix), qs_pieces_collect, &store->deltas, err);
	if (status == QC_OK)
		status = qs_pieces_collected(&store->deltas, err);
	if (status != QC_OK)
		qs_pieces_free(&store->deltas);
	store->knows_deltas = status == QC_OK;
	return status;
}

static void
deltas_end_fold(QsStore *store)
{
	qs_overlay_free(&store->fold.overlay);
	store->fold = (QsFold) {};
}

void
qs_deltas_forget(QsStore *store)
{
	deltas_end_fold(store);
	qs_pieces_free(&store->deltas);
	store->knows_deltas = false;
}

uint32_t
qs_unfolded(const QsStore *store)
{
	return store->deltas.n;
}

/* ---- folding ---- */

bool
qs_fold_is_due(const QsStore *store)
{
	return store->fold.is_due || store->fold.ndeltas > 0;
}

/* Begin a fold of all deltas, unless one is under way or there is no delta. */
static QcStatus
deltas_begin_fold(QsStore *store, QcError *err)
{
	QcStatus	status = qs_deltas_load(store, err);

	if (status != QC_OK || store->fold.ndeltas > 0 || store->deltas.n == 0)
		return status;
	status = qs_overlay_make(&store->fold.overlay, &store->deltas, err);
	if (status == QC_OK)
		store->fold.ndeltas = store->deltas.n;
	return status;
}

/* Write the fold's next rows. If they are its last, its deltas are deleted with them. */
static QcStatus
deltas_write_slice(QsStore *store, size_t rows, QsWrite write, QcError *err)
{
	QsOverlay  *overlay = &store->fold.overlay;
	size_t		end = overlay->nops - overlay->next > rows ? overlay->next + rows : overlay->nops;
	uint32_t	deleted = end == overlay->nops ? store->fold.ndeltas : 0;
	size_t		size = 0;
	uint8_t    *bytes;
	QcWriter	slice;
	QcStatus	status;

	for (size_t i = overlay->next; i < end; i++)
		size += qs_op_size(overlay->ops[i].bytes);
	for (uint32_t i = 0; i < deleted; i++)
		size += qs_pieces_batch_size(&store->deltas.list[i], QC_BATCH_DELETE);
	if ((bytes = malloc(size + 1)) == NULL)
		return qc_error_no_memory(err);
	qc_writer_init(&slice, bytes, size);
	for (size_t i = overlay->next; i < end; i++)
		qc_put_bytes(&slice, overlay->ops[i].bytes, qs_op_size(overlay->ops[i].bytes));
	for (uint32_t i = 0; i < deleted; i++)
		qs_pieces_put(&store->deltas, i, QC_BATCH_DELETE, &slice);
	status = write(store, bytes, size, err);
	free(bytes);
	if (status != QC_OK)
		return status;
	overlay->next = end;
	if (deleted > 0)
	{
		qs_pieces_drop_oldest(&store->deltas, deleted);
		deltas_end_fold(store);
	}
	return QC_OK;
}

/* A transaction needs room for a copy of each page that it changes, and later ones reuse that room. So small slices need little. */
QcStatus
qs_fold_slice(QsStore *store, uint32_t rows, QcError *err)
{
	QsFold	   *fold = &store->fold;
	QcStatus	status = deltas_begin_fold(store, err);

	qc_assert(rows > 0);
	if (status != QC_OK || fold->ndeltas == 0)
		return status;
	if (fold->fitting_rows > 0 && fold->fitting_rows < rows)
		rows = fold->fitting_rows;
	while (((status = deltas_write_slice(store, rows, store->backend->apply, err)) == QC_NOSPACE || status == QC_FULL) && rows > SLICE_MIN)
		fold->fitting_rows = rows /= 2;

	/* The caller may make room before it tries again. */
	if (status != QC_OK)
		fold->fitting_rows = 0;
	return status;
}

QcStatus
qs_deltas_fold_all(QsStore *store, bool stages, QcError *err)
{
	QcStatus	status = QC_OK;

	while (status == QC_OK && (status = deltas_begin_fold(store, err)) == QC_OK && store->deltas.n > 0)
		status = stages ? deltas_write_slice(store, QS_SLICE_ROWS, store->backend->stage, err) : qs_fold_slice(store, QS_SLICE_ROWS, err);
	return status;
}

/* ---- appending ---- */

/* Estimate the bytes of the pages that a batch would change. Successive keys with the same head mostly share their page. */
static uint64_t
deltas_scattered_bytes(const void *batch, size_t len)
{
	uint64_t	pages = 0;
	uint64_t	last = 0;
	QcReader	reader;
	QsOp		op;

	qc_reader_init(&reader, batch, len);
	while (qs_batch_get(&reader, &op, NULL) == QC_OK)
	{
		uint64_t	head = qs_key_head(op.key, op.key_len);

		pages += head != last;
		last = head;
	}
	return pages * PAGE_BYTES;
}

bool
qs_append_pays(QsStore *store, const void *batch, size_t len)
{
	uint64_t	used;
	uint64_t	limit;

	if (store->staged || qs_deltas_load(store, NULL) != QC_OK)
		return false;
	store->backend->size(store, &used, &limit);

	/* A store must never accept deltas that it has no room to fold. */
	if (used + QS_ROOM_FACTOR * (store->deltas.len + len) > limit / 2)
		return false;

	/* qs_apply would first have to fold more than the batch has. */
	if (store->deltas.len > len)
		return true;
	return used > LEAST_GAIN * len && deltas_scattered_bytes(batch, len) > LEAST_GAIN * len;
}

/* A fold may write every page, so it is worthwhile once the deltas' batches are as large as the rows. */
static bool
deltas_are_many(QsStore *store)
{
	const QsDeltas *deltas = &store->deltas;
	uint64_t	used;
	uint64_t	limit;

	if (deltas->len < FOLD_MIN)
		return false;
	store->backend->size(store, &used, &limit);

	/*
	 * `used` includes the pages of the pieces. Those must not count as rows, or tiny deltas would
	 * never be folded.
	 */
	return deltas->len >= FOLD_MAX || deltas->len + QS_ROOM_FACTOR * (deltas->size + (uint64_t) deltas->n * ROW_BYTES) >= used;
}

/* Copy each operation of a valid batch to one of two others, which both have room for all. */
static void
deltas_split(const uint8_t *batch, size_t len, uint8_t direct_kind, QcWriter *direct, QcWriter *others)
{
	for (const uint8_t *op = batch; op < batch + len; op += qs_op_size(op))
		qc_put_bytes(op[QC_BATCH_HEAD_SIZE] == direct_kind ? direct : others, op, qs_op_size(op));
}

/* Store the newest delta of the list together with the direct operations, or else take it off the list. */
static QcStatus
deltas_write_newest(QsStore *store, const QcWriter *direct, QcError *err)
{
	uint32_t	newest = store->deltas.n - 1;
	size_t		size = direct->len + qs_pieces_batch_size(&store->deltas.list[newest], QC_BATCH_PUT);
	uint8_t    *bytes = malloc(size);
	QcWriter	batch;
	QcStatus	status;

	if (bytes == NULL)
		status = qc_error_no_memory(err);
	else
	{
		qc_writer_init(&batch, bytes, size);
		qs_pieces_put(&store->deltas, newest, QC_BATCH_PUT, &batch);
		qc_put_bytes(&batch, direct->buf, direct->len);
		status = store->backend->apply(store, bytes, size, err);
		free(bytes);
	}

	/* After an I/O error, only the store can tell whether it has the delta. */
	if (status == QC_IO)
		qs_deltas_forget(store);
	else if (status != QC_OK)
		qs_pieces_drop_newest(&store->deltas);
	return status;
}

QcStatus
qs_append(QsStore *store, const void *batch, size_t len, uint8_t direct_kind, QcError *err)
{
	size_t		nops;
	uint8_t    *bytes;
	QcWriter	direct;
	QcWriter	others;
	QcStatus	status = qs_batch_check(batch, len, &nops, err);

	if (status != QC_OK || (status = qs_deltas_load(store, err)) != QC_OK || len == 0)
		return status;
	if (store->deltas.len + len > QS_DELTAS_MAX)
		return (status = qs_deltas_fold_all(store, false, err)) == QC_OK ? store->backend->apply(store, batch, len, err) : status;
	if ((bytes = malloc(2 * len)) == NULL)
		return qc_error_no_memory(err);
	qc_writer_init(&direct, bytes, len);
	qc_writer_init(&others, bytes + len, len);
	deltas_split(batch, len, direct_kind, &direct, &others);
	status = qs_pieces_pack(&store->deltas, others.buf, (uint32_t) others.len, err);
	if (status == QC_OK)
		status = deltas_write_newest(store, &direct, err);
	free(bytes);
	if (status == QC_OK)
		store->fold.is_due = deltas_are_many(store);
	return status;
}
