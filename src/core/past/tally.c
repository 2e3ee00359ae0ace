/*
 * tally.c
 *		The histogram and the encoding of a tally (tally.h).
 */
#include "core/past/tally.h"

#include <assert.h>

#include "core/past/varint.h"

#define STEP_BITS	3
#define STEPS		(1 << STEP_BITS)	/* buckets of a power of two; smaller times each have their
										 * own */

static_assert(QC_OUTCOME_NONE <= QC_TALLY_FIRST_BUCKET, "each outcome has a slot");

/* The bucket is a small float: the exponent, and the three bits after the leading one. */
uint16_t
qc_tally_bucket(int64_t held_us)
{
	int64_t		bucket = held_us < 0 ? 0 : held_us;

	if (held_us >= STEPS)
	{
		int			shift = 63 - __builtin_clzll((uint64_t) held_us) - STEP_BITS;

		bucket = (int64_t) shift * STEPS + (held_us >> shift);
	}
	return (uint16_t) (bucket < QC_TALLY_SLOTS - QC_TALLY_FIRST_BUCKET ? QC_TALLY_FIRST_BUCKET + bucket : QC_TALLY_SLOTS - 1);
}

/* Return the time in the middle of a bucket. */
static int64_t
tally_middle(uint32_t slot)
{
	uint32_t	bucket = slot - QC_TALLY_FIRST_BUCKET;
	uint32_t	shift = bucket < STEPS ? 0 : bucket / STEPS - 1;

	assert(slot >= QC_TALLY_FIRST_BUCKET && slot < QC_TALLY_SLOTS);
	return ((int64_t) (bucket - shift * STEPS) << shift) + (INT64_C(1) << shift) / 2;
}

int64_t
qc_tally_quantile(const QcTally *tally, double share)
{
	uint64_t	counts[QC_TALLY_SLOTS] = {0};
	uint64_t	all = 0;
	uint64_t	below = 0;

	assert(share > 0 && share <= 1);
	for (const QcTallyCount *count = tally->counts; count < tally->counts + tally->ncounts; count++)
	{
		counts[count->slot] = count->count;
		all += count->slot >= QC_TALLY_FIRST_BUCKET ? count->count : 0;
	}
	for (uint32_t slot = QC_TALLY_FIRST_BUCKET; all > 0 && slot < QC_TALLY_SLOTS; slot++)
	{
		below += counts[slot];
		if ((double) below >= share * (double) all)
			return tally_middle(slot);
	}
	return -1;
}

uint8_t *
qc_tally_put(uint8_t *at, const QcTally *tally)
{
	assert(tally->ncounts <= QC_TALLY_SLOTS && tally->group.len <= QC_PAST_NAME_MAX);
	at = qc_varint_put(at, tally->hour);
	at = qc_varint_put(at, tally->queue);
	at = qc_varint_put_str(at, tally->group);
	at = qc_varint_put(at, tally->ncounts);
	for (const QcTallyCount *count = tally->counts; count < tally->counts + tally->ncounts; count++)
		at = qc_varint_put(qc_varint_put(at, count->slot), count->count);
	return at;
}

bool
qc_tally_get(QcReader *r, QcTally *tally, QcTallyCount room[QC_TALLY_SLOTS])
{
	uint64_t	hour = qc_varint_get(r);
	uint64_t	ncounts;

	tally->queue = qc_varint_get(r);
	tally->group = qc_varint_get_str(r, QC_PAST_NAME_MAX);
	ncounts = qc_varint_get(r);
	if (hour > INT32_MAX || ncounts > QC_TALLY_SLOTS)
		return false;
	tally->hour = (uint32_t) hour;
	tally->ncounts = (uint32_t) ncounts;
	tally->counts = room;
	for (QcTallyCount *count = room; count < room + ncounts; count++)
	{
		uint64_t	slot = qc_varint_get(r);

		if (slot >= QC_TALLY_SLOTS)
			return false;
		*count = (QcTallyCount) {.count = qc_varint_get(r), .slot = (uint16_t) slot};
	}
	return !r->bad;
}
