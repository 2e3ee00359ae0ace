/*
 * row_batch.h
 *		A batch of checkpoint row operations in a plain buffer.
 *
 * Filled under the state lock without allocation (core/checkpoint/rows.h), and applied to the
 * checkpoint store in one transaction (src/store/store.h):
 *	 u8 op (QC_BATCH_PUT, QC_BATCH_DELETE), u16 key length, u32 value length, key, value
 */
#ifndef QC_FORMAT_ROW_BATCH_H
#define QC_FORMAT_ROW_BATCH_H

#include "core/base/assertion.h"
#include "core/base/bytes.h"

#define QC_BATCH_PUT		1
#define QC_BATCH_DELETE		2
#define QC_BATCH_HEAD_SIZE	7	/* before key and value */

/* Bytes that an operation takes in a batch. */
#define QC_BATCH_OP_SIZE(key_len, value_len) (QC_BATCH_HEAD_SIZE + (uint64_t) (key_len) + (uint64_t) (value_len))

/* Append an operation. If it does not fit whole, only set `full`, so that the batch stays valid. */
static inline void
qc_batch_append(QcWriter *batch, uint8_t op, const void *key, uint16_t key_len, const void *value,
				uint32_t value_len)
{
	qc_assert(key_len > 0);
	qc_assert(op == QC_BATCH_PUT || value_len == 0);
	if (batch->full || QC_BATCH_OP_SIZE(key_len, value_len) > batch->cap - batch->len)
	{
		batch->full = true;
		return;
	}
	qc_put_u8(batch, op);
	qc_put_u16(batch, key_len);
	qc_put_u32(batch, value_len);
	qc_put_bytes(batch, key, key_len);
	qc_put_bytes(batch, value, value_len);
}

static inline void
qc_batch_put(QcWriter *batch, const void *key, uint16_t key_len, const void *value,
			 uint32_t value_len)
{
	qc_batch_append(batch, QC_BATCH_PUT, key, key_len, value, value_len);
}

static inline void
qc_batch_delete(QcWriter *batch, const void *key, uint16_t key_len)
{
	qc_batch_append(batch, QC_BATCH_DELETE, key, key_len, NULL, 0);
}

#endif							/* QC_FORMAT_ROW_BATCH_H */
