/*
 * paged.h
 *		Arrays that move to a temporary file if they outgrow their memory.
 *
 * An array begins as plain memory, which doubles up to a limit. Beyond that size the same memory is a
 * direct-mapped cache of the file's pages. An element that was never written is zero. The caller keeps
 * the number of elements in use. Unlike a tuplestore, an array is read by number and need not be ended.
 *
 * An array of staged work lasts until the end of the transaction, and its limit is an eighth of
 * qlog.transaction_memory. An array of a scan ends with the scan's memory context, and its limit is work_mem.
 *
 * Any access may do I/O, check for interrupts and raise an error, which leaves the contents intact.
 * So an array must not be used under a lock, or after PRE_COMMIT. A pointer to an element is valid
 * until another element of the same array is accessed.
 */
#ifndef QLOG_XACT_PAGED_H
#define QLOG_XACT_PAGED_H

#include "postgres.h"

/* A zeroed struct is an empty array of staged work. A scan also sets `scan_memory`. */
typedef struct QlogPaged
{
	MemoryContext scan_memory;
	char	   *bytes;
	uint32		direct;			/* elements that `bytes` holds in order; 0 once there is a cache */
	struct PagedCache *cache;	/* NULL while the array has no file */
} QlogPaged;

/* The slow path of qlog_paged_at, which grows the array or reads a page. */
extern void *qlog_paged_fetch(QlogPaged *array, size_t size, uint64 number, bool change);

/* Return an element of `size` bytes. The caller may write to it only if `change` is set. */
static inline void *
qlog_paged_at(QlogPaged *array, size_t size, uint64 number, bool change)
{
	if (likely(number < array->direct))
		return array->bytes + number * size;
	return qlog_paged_fetch(array, size, number, change);
}

/* Free an array of staged work before the transaction ends. The array is then empty. */
extern void qlog_paged_free(QlogPaged *array);

#endif							/* QLOG_XACT_PAGED_H */
