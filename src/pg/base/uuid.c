/*
 * uuid.c
 *		Message ids and other random numbers of a backend.
 *
 * Random bytes are fetched into a pool, so that most ids cost no system call. The postmaster never
 * fills the pool, so no two backends inherit the same bytes.
 */
#include "pg/base/uuid.h"

#include <time.h>

#include "common/hashfn.h"

#include "core/base/bytes.h"

#define POOL_SIZE		2048
#define FRACTION_STEPS	4096	/* 12 bits */

#define PUSHER_AT		12		/* the place of the pusher in an id */

/* Smallest distance of two ids in nanoseconds: one step of the fraction, rounded up. */
#define STEP_NS			(1000000 / FRACTION_STEPS + 1)

static uint8 pool[POOL_SIZE];
static size_t pool_at = POOL_SIZE;

/* Take len random bytes out of the pool, refilling it if necessary. No byte is used twice. */
static void
uuid_take_random(void *out, size_t len)
{
	Assert(len <= POOL_SIZE);
	if (len > POOL_SIZE - pool_at)
	{
		if (!pg_strong_random(pool, POOL_SIZE))
			ereport(ERROR,
					(errcode(ERRCODE_INTERNAL_ERROR),
					 errmsg("could not generate random values")));
		pool_at = 0;
	}
	memcpy(out, pool + pool_at, len);
	memset(pool + pool_at, 0, len);
	pool_at += len;
}

uint64
qlog_random(int bits)
{
	uint64		value = 0;

	while (value == 0)
	{
		uuid_take_random(&value, sizeof(value));
		value >>= 64 - bits;
	}
	return value;
}

/* Return nanoseconds since the Unix epoch, at least STEP_NS later than the previous result. */
static int64
uuid_next_instant(void)
{
	static int64 last = 0;
	struct timespec now;
	int64		instant;

	clock_gettime(CLOCK_REALTIME, &now);
	instant = (int64) now.tv_sec * 1000000000 + now.tv_nsec;
	if (instant < last + STEP_NS)
		instant = last + STEP_NS;
	last = instant;

	return instant;
}

void
qlog_uuid_make(uint8 id[QLOG_UUID_SIZE])
{
	int64		instant = uuid_next_instant();
	uint64		ms = (uint64) (instant / 1000000);
	uint32		fraction = (uint32) ((instant % 1000000) * FRACTION_STEPS / 1000000);

	uuid_take_random(id + 8, 8);
	for (int i = 0; i < 6; i++)
		id[i] = (uint8) (ms >> (8 * (5 - i)));
	id[6] = (uint8) (0x70 | (fraction >> 8));
	id[7] = (uint8) fraction;
	id[8] = (uint8) (0x80 | (id[8] & 0x3f));
}

static uint32
uuid_pusher_mask(const uint8 id[QLOG_UUID_SIZE], const uint8 *dedup_id, int dedup_len)
{
	return (uint32) hash_bytes_extended(dedup_id, dedup_len, qc_load_u64(id + PUSHER_AT - sizeof(uint64)));
}

void
qlog_uuid_set_pusher(uint8 id[QLOG_UUID_SIZE], const uint8 *dedup_id, int dedup_len, Oid role)
{
	qc_store_u32(id + PUSHER_AT, role ^ uuid_pusher_mask(id, dedup_id, dedup_len));
}

Oid
qlog_uuid_pusher(const uint8 id[QLOG_UUID_SIZE], const uint8 *dedup_id, int dedup_len)
{
	return qc_load_u32(id + PUSHER_AT) ^ uuid_pusher_mask(id, dedup_id, dedup_len);
}
