/*
 * store.h
 *		The state checkpoint: rows in LMDB, written by one process only.
 *
 * A row has a key, a value and a checksum over both.  The mark
 * (applied seq, per log file and position) consists of rows like any other and is therefore
 * always in the same LMDB transaction as the state it belongs to.
 *
 * A batch is a plain buffer of operations, so that it can be filled under a lock without
 * allocation and be applied again when the map has to grow in the middle:
 *	 u8 op (QS_OP_PUT, QS_OP_DELETE), u16 key length, u32 value length, key, value
 *
 * Called by pg/worker, qlog_dump, and unit tests.  Never open an environment before
 * a fork, never from two places of one process.
 */
#ifndef QS_STORE_H
#define QS_STORE_H

#include "core/base/bytes.h"
#include "core/base/error.h"

#define QS_OP_PUT		1
#define QS_OP_DELETE	2
#define QS_KEY_MAX		400

typedef struct QsStore QsStore;

/*
 * Open the store in `directory`, an absolute path that exists. A missing store is created if
 * `create` is set, and gives QC_MISSING otherwise. The map starts small and grows up to map_max
 * bytes.
 *
 * read_only is for tools: it writes nothing and takes no lock. No writer may be running then,
 * because LMDB can overwrite the pages that an unregistered reader is using.
 */
extern QcStatus qs_open(const char *directory, uint64_t map_max, bool create, bool read_only,
						QsStore **store, QcError *err);
extern void qs_close(QsStore *store);

/*
 * Append an operation to a batch; value_len may be 0. An operation that does not fit only sets
 * `full`, so the batch stays valid and can be applied.
 */
extern void qs_batch_put(QcWriter *batch, const void *key, uint16_t key_len, const void *value,
						 uint32_t value_len);
extern void qs_batch_delete(QcWriter *batch, const void *key, uint16_t key_len);

/* Bytes that an operation takes in a batch. */
#define QS_OP_SIZE(key_len, value_len) (7 + (uint64_t) (key_len) + (uint64_t) (value_len))

/* One decoded operation. Its key and value point into the batch. */
typedef struct QsOp
{
	uint8_t		op;				/* QS_OP_PUT or QS_OP_DELETE */
	uint16_t	key_len;
	uint32_t	value_len;		/* 0 for QS_OP_DELETE */
	const uint8_t *key;
	const uint8_t *value;
} QsOp;

/*
 * Decode the next operation, or return QC_END after the last. Return QC_INVALID if the operation
 * is unknown or cut short, if a deletion has a value, or if the key is empty, exceeds QS_KEY_MAX
 * or begins with a zero byte.
 */
extern QcStatus qs_batch_get(QcReader *batch, QsOp *op, QcError *err);

/*
 * Apply the batch atomically, in one synced transaction. Deleting an absent key is no error.
 * Return QC_FULL if the map has reached map_max, or QC_NOSPACE if the disk is full.
 */
extern QcStatus qs_apply(QsStore *store, const void *batch, size_t len, QcError *err);

/* Called for each row in key order; a status other than QC_OK stops and is returned. */
typedef QcStatus (*QsVisitor) (void *context, const uint8_t *key, size_t key_len,
							   const uint8_t *value, size_t value_len, QcError *err);

/*
 * Visit every row in one read transaction. Return QC_DAMAGED if a checksum is wrong or, after the
 * last row was visited, if the rows do not all date from one moment.
 */
extern QcStatus qs_read(QsStore *store, QsVisitor visit, void *context, QcError *err);

/* Report the bytes of the map that are in use, and its limit. */
extern void qs_size(QsStore *store, uint64_t *used, uint64_t *limit);

#endif							/* QS_STORE_H */
