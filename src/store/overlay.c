/*
 * overlay.c
 *		Summing up deltas, and reading the rows through them (overlay.h).
 */
#include "store/overlay.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>

#include "store/backend.h"
#include "store/deltas.h"

/*
 * One qs_read. The pieces sort before all other rows, so it collects them in its own transaction, and makes
 * the overlay when the first other row comes.
 */
struct QsReading
{
	QsVisitor	visit;
	void	   *context;
	QsDeltas	deltas;
	bool		has_overlay;
	QsOverlay	overlay;
	size_t		passed[UCHAR_MAX + 1];	/* by qs_is_unfolded, for each first byte of a prefix */
};

uint64_t
qs_key_head(const uint8_t *key, size_t len)
{
	uint8_t		padded[8] = {};

	if (len >= sizeof(padded))
		return __builtin_bswap64(qc_load_u64(key));
	memcpy(padded, key, len);
	return __builtin_bswap64(qc_load_u64(padded));
}

static const uint8_t *
overlay_key(const QsOverlayOp *op)
{
	return op->bytes + QC_BATCH_HEAD_SIZE;
}

static size_t
overlay_key_len(const QsOverlayOp *op)
{
	return qc_load_u16(op->bytes + 1);
}

/* Compare the key of an operation with another key, whose qs_key_head is `head`. */
static int
overlay_compare_key(const QsOverlayOp *op, uint64_t head, const uint8_t *key, size_t len)
{
	size_t		own;
	int			order;

	if (op->head != head)
		return op->head < head ? -1 : 1;
	own = overlay_key_len(op);
	order = memcmp(overlay_key(op), key, own < len ? own : len);
	return order != 0 ? order : (own > len) - (own < len);
}

static bool
overlay_is_same_key(const QsOverlayOp *a, const QsOverlayOp *b)
{
	return a->head == b->head && overlay_compare_key(a, b->head, overlay_key(b), overlay_key_len(b)) == 0;
}

/* For qsort: by key, and then by age. */
static int
overlay_compare(const void *left, const void *right)
{
	const QsOverlayOp *a = left;
	const QsOverlayOp *b = right;
	int			order;

	if (a->head != b->head)
		return a->head < b->head ? -1 : 1;
	order = overlay_compare_key(a, b->head, overlay_key(b), overlay_key_len(b));
	return order != 0 ? order : (a->bytes > b->bytes) - (a->bytes < b->bytes);
}

/* Unpack and validate the batches, and add up their operations in *nops. */
static QcStatus
overlay_unpack(uint8_t *out, const QsDeltas *deltas, size_t *nops, QcError *err)
{
	for (uint32_t i = 0; i < deltas->n; out += deltas->list[i++].len)
	{
		QcStatus	status = qs_pieces_unpack(&deltas->list[i], out, err);
		size_t		n;

		if (status != QC_OK)
			return status;
		if (qs_batch_check(out, deltas->list[i].len, &n, NULL) != QC_OK)
			return qs_pieces_damaged(err);
		*nops += n;
	}
	return QC_OK;
}

/* Sort the n operations of the batches, and keep the last one on each key. */
static QcStatus
overlay_sort(QsOverlay *overlay, size_t n, QcError *err)
{
	const uint8_t *at = overlay->batches;
	QsOverlayOp *ops = malloc((n + 1) * sizeof(QsOverlayOp));

	if (ops == NULL)
		return qc_error_no_memory(err);
	for (size_t i = 0; i < n; i++, at += qs_op_size(at))
		ops[i] = (QsOverlayOp) {qs_key_head(at + QC_BATCH_HEAD_SIZE, qc_load_u16(at + 1)), at};
	qsort(ops, n, sizeof(QsOverlayOp), overlay_compare);
	for (size_t i = 0; i < n; i++)
	{
		if (i + 1 == n || !overlay_is_same_key(&ops[i], &ops[i + 1]))
			ops[overlay->nops++] = ops[i];
	}
	overlay->ops = ops;
	return QC_OK;
}

QcStatus
qs_overlay_make(QsOverlay *overlay, const QsDeltas *deltas, QcError *err)
{
	size_t		nops = 0;
	QcStatus	status;

	if ((overlay->batches = malloc(deltas->len + 1)) == NULL)
		return qc_error_no_memory(err);
	status = overlay_unpack(overlay->batches, deltas, &nops, err);
	if (status == QC_OK)
		status = overlay_sort(overlay, nops, err);
	if (status != QC_OK)
		qs_overlay_free(overlay);
	return status;
}

void
qs_overlay_free(QsOverlay *overlay)
{
	free(overlay->batches);
	free(overlay->ops);
	*overlay = (QsOverlay) {};
}

/* ---- reading ---- */

/* The last piece has been seen. */
static QcStatus
overlay_begin(QsReading *reading, QcError *err)
{
	QcStatus	status = qs_pieces_collected(&reading->deltas, err);

	if (status == QC_OK)
		status = qs_overlay_make(&reading->overlay, &reading->deltas, err);
	qs_pieces_free(&reading->deltas);
	reading->has_overlay = true;
	return status;
}

/* Pass the overlay's next operation, and visit its row unless it is a deletion. */
static QcStatus
overlay_visit_next(QsReading *reading, QcError *err)
{
	const QsOverlayOp *op = &reading->overlay.ops[reading->overlay.next++];
	size_t		key_len = overlay_key_len(op);

	if (op->bytes[0] == QC_BATCH_DELETE || reading->visit == NULL)
		return QC_OK;
	return reading->visit(reading->context, overlay_key(op), key_len, overlay_key(op) + key_len, qc_load_u32(op->bytes + 3), err);
}

/* A QsVisitor for the stored rows. It first visits the operations up to the row, of which the last may replace it. */
static QcStatus
overlay_visit_row(void *context, const uint8_t *key, size_t key_len, const uint8_t *value, size_t value_len, QcError *err)
{
	QsReading  *reading = context;
	const QsOverlay *overlay = &reading->overlay;
	QcStatus	status;

	if (key[0] == QS_PIECE_KIND)
		return reading->has_overlay ? qs_pieces_damaged(err) : qs_pieces_collect(&reading->deltas, key, key_len, value, value_len, err);
	if (!reading->has_overlay && (status = overlay_begin(reading, err)) != QC_OK)
		return status;
	while (overlay->next < overlay->nops)
	{
		int			order = overlay_compare_key(&overlay->ops[overlay->next], qs_key_head(key, key_len), key, key_len);

		if (order > 0)
			break;
		if ((status = overlay_visit_next(reading, err)) != QC_OK || order == 0)
			return status;
	}
	return reading->visit == NULL ? QC_OK : reading->visit(reading->context, key, key_len, value, value_len, err);
}

QcStatus
qs_overlay_read(QsStore *store, QsVisitor visit, void *context, QcError *err)
{
	QsReading	reading = {.visit = visit, .context = context};
	QcStatus	status;

	store->reading = &reading;
	status = store->backend->read(store, overlay_visit_row, &reading, err);
	if (status == QC_OK && !reading.has_overlay)
		status = overlay_begin(&reading, err);
	while (status == QC_OK && reading.overlay.next < reading.overlay.nops)
		status = overlay_visit_next(&reading, err);
	store->reading = NULL;
	qs_pieces_free(&reading.deltas);
	qs_overlay_free(&reading.overlay);
	return status;
}

/* A start asks for millions of prefixes, so each question goes on where the last one has stopped. */
bool
qs_is_unfolded(QsStore *store, const uint8_t *prefix, size_t len)
{
	const QsOverlay *overlay = &store->reading->overlay;
	size_t	   *at = &store->reading->passed[prefix[0]];
	uint64_t	head = qs_key_head(prefix, len);

	while (*at < overlay->nops && overlay_compare_key(&overlay->ops[*at], head, prefix, len) < 0)
		(*at)++;
	return *at < overlay->nops && overlay_key_len(&overlay->ops[*at]) >= len && memcmp(overlay_key(&overlay->ops[*at]), prefix, len) == 0;
}
