/*
 * keyed.h
 *		Lists of staged work whose elements are found by a key, in bounded memory.
 *
 * The elements and their hash index are paged arrays, so the rules of paged.h apply. A rollback to
 * a savepoint only lowers `count`. The index then has stale slots, which a search passes over.
 */
#ifndef QLOG_XACT_KEYED_H
#define QLOG_XACT_KEYED_H

#include "pg/xact/paged.h"

/* A list that lasts until the end of the transaction. A zeroed struct is an empty list. */
typedef struct QlogKeyed
{
	QlogPaged	elements;
	uint32		count;
	struct KeyedIndex *index;	/* NULL before the first element */
} QlogKeyed;

/*
 * Append a copy of an element of `size` bytes. Its first key_size bytes are its key, which must have
 * no padding and must not be in the list yet.
 */
extern void qlog_keyed_add(QlogKeyed *list, const void *element, size_t size, size_t key_size);

/* Return the element with this key, or NULL. */
extern const void *qlog_keyed_find(QlogKeyed *list, const void *key);

/* The same, for changing the element behind its key. */
extern void *qlog_keyed_edit(QlogKeyed *list, const void *key);

#endif							/* QLOG_XACT_KEYED_H */
