/*
 * in_one_go.h
 *		Work that a server does in steps, for tests that have the state to themselves.
 */
#ifndef TEST_IN_ONE_GO_H
#define TEST_IN_ONE_GO_H

#include <assert.h>

#include "core/apply/catalog.h"
#include "core/checkpoint/rows.h"
#include "core/delivery/digest.h"
#include "core/delivery/due.h"
#include "core/state/walk.h"

/* Load a row of a checkpoint, and link its partition. */
static inline QcStatus
qc_rows_load(QcState *st, const uint8_t *key, size_t key_len, const uint8_t *value,
			 size_t value_len, QcError *err)
{
	QcPartition *partition = NULL;
	QcStatus	status = qc_rows_load_unlinked(st, &partition, key, key_len, value, value_len, err);

	if (status == QC_OK && partition != NULL)
		qc_partition_link(st, partition);
	return status;
}

/* Return the digest of a queue without sleepers. */
static inline uint64_t
qc_queue_digest(QcState *st, const QcQueue *queue)
{
	QcDigest	digest;

	assert(queue->chunks == 0);
	qc_digest_begin(st, queue, &digest);
	while (!qc_digest_step(st, queue, &digest, QC_WALK_SLICE))
		continue;
	qc_assert(!digest.disturbed);
	return digest.value;
}

/* Fire all due timers. */
static inline uint32_t
qc_timers_run(QcState *st, int64_t monotonic, uint64_t *expired, uint32_t max)
{
	uint32_t	fired;

	return qc_timers_step(st, monotonic, UINT32_MAX, &fired, expired, max);
}

#endif							/* TEST_IN_ONE_GO_H */
