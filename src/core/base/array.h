/*
 * array.h
 *		Arrays that grow.
 *
 * They are for recovery, the workers' private memory and tools. Core code that serves a session
 * does not allocate, so it must not use them.
 */
#ifndef QC_BASE_ARRAY_H
#define QC_BASE_ARRAY_H

#include <stddef.h>
#include <stdint.h>

#include "core/base/error.h"

/*
 * Make room for `need` items of `item` bytes each. `array` is the address of the caller's pointer,
 * which is NULL at first, and *cap is the capacity in items. The capacity at least doubles, so
 * adding one item takes constant time on average. If memory runs out, return QC_FULL and change
 * nothing.
 */
extern QcStatus qc_array_grow(void *array, uint32_t *cap, uint32_t need, size_t item, QcError *err);

#endif							/* QC_BASE_ARRAY_H */
