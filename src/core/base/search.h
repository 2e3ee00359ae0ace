/*
 * search.h
 *		Binary search in sorted arrays.
 */
#ifndef QC_BASE_SEARCH_H
#define QC_BASE_SEARCH_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "core/base/assertion.h"

/*
 * Return the index of the first item whose key is at least `key`, or n if there is none. The array
 * has n items of `size` bytes, in ascending order of the uint64_t at `offset` in each.
 */
static inline uint32_t
qc_lower_bound(const void *items, uint32_t n, size_t size, size_t offset, uint64_t key)
{
	uint32_t	low = 0;
	uint32_t	high = n;

	qc_assert(offset + sizeof(key) <= size);
	while (low < high)
	{
		uint32_t	middle = low + (high - low) / 2;
		uint64_t	found;

		memcpy(&found, (const uint8_t *) items + middle * size + offset, sizeof(found));
		if (found < key)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

/* The same for an array of structures and the name of the field. */
#define QC_LOWER_BOUND(items, n, type, field, key) \
	qc_lower_bound((items), (n), sizeof(type), offsetof(type, field), (key))

/* The same for an array of uint64_t. */
static inline uint32_t
qc_lower_bound_u64(const uint64_t *items, uint32_t n, uint64_t key)
{
	return qc_lower_bound(items, n, sizeof(uint64_t), 0, key);
}

/* Ascending order of uint64_t, for qsort and bsearch. */
static inline int
qc_compare_u64(const void *a, const void *b)
{
	uint64_t	x = *(const uint64_t *) a;
	uint64_t	y = *(const uint64_t *) b;

	return (x > y) - (x < y);
}

#endif							/* QC_BASE_SEARCH_H */
