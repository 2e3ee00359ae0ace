/*
 * filter.c
 *		Making and testing the filter of a file (filter.h).
 */
#include "core/past/filter.h"

#include <assert.h>
#include <xxhash.h>

#define BITS_SIZE		(QC_PAST_CELL_SIZE - 4)
#define KEYS_PER_CELL	30
#define PROBES			6
#define PROBE_BITS		10

/* Queues and the ids of numbered messages are small numbers, so each key is mixed. This is the finalizer of SplitMix64. */
static uint64_t
filter_mix(uint64_t key)
{
	key = (key ^ key >> 30) * UINT64_C(0xBF58476D1CE4E5B9);
	key = (key ^ key >> 27) * UINT64_C(0x94D049BB133111EB);
	return key ^ key >> 31;
}

/* Return the bit of a cell that the lowest bits of a mixed key choose. */
static uint32_t
filter_bit(uint64_t mixed)
{
	return (uint32_t) (mixed % (1 << PROBE_BITS)) * (8 * BITS_SIZE) >> PROBE_BITS;
}

static uint32_t
filter_checksum(const uint8_t *cell, uint64_t file, uint32_t place)
{
	return (uint32_t) XXH3_64bits_withSeed(cell, BITS_SIZE, file + place);
}

uint64_t
qc_past_key(const uint8_t *bytes, size_t len)
{
	return XXH3_64bits(bytes, len);
}

uint32_t
qc_past_filter_cells(size_t nkeys)
{
	return (uint32_t) (nkeys / KEYS_PER_CELL + 1);
}

/* The multiplication makes the cell independent of the bits within it. */
uint32_t
qc_past_filter_place(uint32_t ncells, uint64_t key)
{
	assert(ncells > 0);
	return (uint32_t) ((filter_mix(key) * UINT64_C(0x9E3779B97F4A7C15) >> 32) * ncells >> 32);
}

void
qc_past_filter_put(uint8_t *cells, uint32_t ncells, uint64_t file, const uint64_t *keys, size_t nkeys)
{
	memset(cells, 0, (size_t) ncells * QC_PAST_CELL_SIZE);
	for (const uint64_t *key = keys; key < keys + nkeys; key++)
	{
		uint8_t    *cell = cells + (size_t) qc_past_filter_place(ncells, *key) * QC_PAST_CELL_SIZE;
		uint64_t	mixed = filter_mix(*key);

#pragma GCC unroll 6
		for (int i = 0; i < PROBES; i++, mixed >>= PROBE_BITS)
			cell[filter_bit(mixed) / 8] |= (uint8_t) (1 << filter_bit(mixed) % 8);
	}
	for (uint32_t place = 0; place < ncells; place++, cells += QC_PAST_CELL_SIZE)
		qc_store_u32(cells + BITS_SIZE, filter_checksum(cells, file, place));
}

bool
qc_past_filter_has(const uint8_t cell[QC_PAST_CELL_SIZE], uint32_t ncells, uint64_t file, uint64_t key)
{
	uint64_t	mixed = filter_mix(key);

	for (int i = 0; i < PROBES; i++, mixed >>= PROBE_BITS)
	{
		if ((cell[filter_bit(mixed) / 8] & 1 << filter_bit(mixed) % 8) == 0)
			return qc_load_u32(cell + BITS_SIZE) != filter_checksum(cell, file, qc_past_filter_place(ncells, key));
	}
	return true;
}
