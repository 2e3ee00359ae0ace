/*
 * batch.c
 *		The decoding and validation of batches (store.h).
 */
#include "store/backend.h"

QcStatus
qs_batch_get(QcReader *batch, QsOp *op, QcError *err)
{
	if (qc_reader_left(batch) == 0)
		return QC_END;
	op->op = qc_get_u8(batch);
	op->key_len = qc_get_u16(batch);
	op->value_len = qc_get_u32(batch);
	op->key = qc_get_bytes(batch, op->key_len);
	op->value = qc_get_bytes(batch, op->value_len);
	if (batch->bad)
		return qc_error_set(err, QC_INVALID, "a batch for the store is cut short");
	if (op->op != QC_BATCH_PUT && op->op != QC_BATCH_DELETE)
		return qc_error_set(err, QC_INVALID, "unknown operation %d in a batch for the store",
							op->op);
	if (op->key_len == 0 || op->key_len > QS_KEY_MAX || op->key[0] == 0 ||
		(op->op == QC_BATCH_DELETE && op->value_len > 0))
		return qc_error_set(err, QC_INVALID, "wrong key of %d bytes or value of %u in a batch for the store",
							op->key_len, op->value_len);
	return QC_OK;
}

QcStatus
qs_batch_check(const void *batch, size_t len, size_t *nops, QcError *err)
{
	QcReader	reader;
	QsOp		op;
	QcStatus	status;

	qc_reader_init(&reader, batch, len);
	for (*nops = 0; (status = qs_batch_get(&reader, &op, err)) == QC_OK; ++*nops)
	{
		if (op.key[0] == QS_PIECE_KIND)
			return qc_error_set(err, QC_INVALID, "a batch for the store has the key of a delta");
	}
	return status == QC_END ? QC_OK : status;
}
