/*
 * acked.c
 *		The ring of remembered answers (acked.h).
 */
#include "core/state/acked.h"

#include <assert.h>
#include <string.h>
#include <xxhash.h>

#include "core/format/frame.h"

#define BYTES_PER_ANSWER	512 /* of state memory: about as many answers as leases fit */
#define ANSWERS_MIN			1024
#define ANSWERS_MAX			(1u << 20)

/* Return the number of records, which is a power of two and also the number of buckets. */
static uint32_t
acked_ring_size(uint64_t state_bytes)
{
	uint32_t	n = ANSWERS_MIN;

	while (n < ANSWERS_MAX && (uint64_t) n * BYTES_PER_ANSWER < state_bytes)
		n *= 2;
	return n;
}

uint64_t
qc_acked_size(uint64_t state_bytes)
{
	return acked_ring_size(state_bytes) * (uint64_t) (sizeof(QcAckedLease) + sizeof(uint32_t));
}

void
qc_acked_init(QcState *st, uint64_t at, uint64_t state_bytes)
{
	st->acked_leases = at;
	st->acked_max = acked_ring_size(state_bytes);
	st->nanswers = 0;
}

static QcAckedLease *
acked_at(const QcState *st, uint64_t n)
{
	return (QcAckedLease *) ((uintptr_t) st + (uintptr_t) st->acked_leases) + (n & (st->acked_max - 1));
}

static uint32_t *
acked_bucket(const QcState *st, uint64_t lease)
{
	uint32_t   *buckets = (uint32_t *) ((uintptr_t) st + (uintptr_t) st->acked_leases +
										st->acked_max * sizeof(QcAckedLease));

	return &buckets[qc_hash_id(lease) & (st->acked_max - 1)];
}

/* Take an answer that is to be replaced out of its bucket. */
static void
acked_unlink(QcState *st, const QcAckedLease *answer)
{
	uint32_t	self = (uint32_t) (answer - acked_at(st, 0)) + 1;
	uint32_t   *at = acked_bucket(st, answer->lease);

	qc_assert(answer->lease != 0);
	while (*at != self)
	{
		assert(*at != 0);
		at = &acked_at(st, *at - 1)->next;
	}
	*at = answer->next;
}

void
qc_acked_remember(QcState *st, uint64_t lease, uint64_t queue, uint32_t count)
{
	QcAckedLease *answer = acked_at(st, st->nanswers);
	uint32_t   *bucket = acked_bucket(st, lease);

	assert(lease != 0);
	qc_assert_exclusive(st);
	if (answer->lease != 0)
		acked_unlink(st, answer);
	*answer = (QcAckedLease)
	{
		lease, queue, count, *bucket
	};
	*bucket = (uint32_t) (st->nanswers & (st->acked_max - 1)) + 1;
	st->nanswers++;
}

uint64_t
qc_acked_key(uint64_t lease, const uint8_t *ids, uint32_t nids)
{
	uint64_t	key = ~lease;

	for (uint32_t i = 0; i < nids; i++, ids += QC_ID_SIZE)
	{
		if (i == 0 || memcmp(ids - QC_ID_SIZE, ids, QC_ID_SIZE) != 0)
			key = XXH3_64bits_withSeed(ids, QC_ID_SIZE, key);
	}
	return key | UINT64_C(1) << 63;
}

const QcAckedLease *
qc_acked_find(const QcState *st, uint64_t lease)
{
	qc_assert_locked(st);
	for (uint32_t n = *acked_bucket(st, lease); n != 0;)
	{
		const QcAckedLease *answer = acked_at(st, n - 1);

		if (answer->lease == lease)
			return answer;
		n = answer->next;
	}
	return NULL;
}

uint32_t
qc_acked_count_stored(const QcState *st)
{
	return st->nanswers < QC_ACKED_STORED ? (uint32_t) st->nanswers : QC_ACKED_STORED;
}

const QcAckedLease *
qc_acked_stored(const QcState *st, uint32_t n)
{
	qc_assert(n < qc_acked_count_stored(st));
	return acked_at(st, st->nanswers - qc_acked_count_stored(st) + n);
}
