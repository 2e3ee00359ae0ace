/*
 * keyed.c
 *		Lists of staged work whose elements are found by a key, in bounded memory.
 *
 * The index uses linear probing, so a search mostly reads one page. The high bits of a hash choose
 * the first slot, so doubling the index reads and writes its pages in order. A search that passes
 * the last slot does not wrap around, because a paged array has no end.
 */
#include "pg/xact/keyed.h"

#include "pg/xact/arena.h"

#include "core/state/state.h"

#define BITS_FIRST 2
#define BITS_MAX 31

/* A slot of the index. It is stale if its element is gone, or has been replaced by one with another hash. */
typedef struct KeyedSlot
{
	uint32		hash;
	uint32		element;		/* its number + 1, or 0 if the slot is empty */
} KeyedSlot;

/* The index of a list. */
typedef struct KeyedIndex
{
	size_t		size;			/* of an element */
	size_t		key_size;
	int			bits;			/* of a hash, that choose its first slot */
	uint32		used;			/* slots, including the stale ones */
	QlogPaged	slots;
	QlogPaged	spare;			/* the larger index while it is built */
} KeyedIndex;

static uint32
keyed_hash(const KeyedIndex *index, const void *key)
{
	return (uint32) qc_hash_name(0, key, index->key_size);
}

static KeyedSlot *
keyed_slot(QlogPaged *slots, uint32 at, bool change)
{
	return qlog_paged_at(slots, sizeof(KeyedSlot), at, change);
}

/*
 * Return the element with this key. If there is none, return NULL and set *vacant to the slot for
 * it. A stale slot with the same hash is preferred, so that repeated rollbacks make no long chain.
 */
static void *
keyed_search(QlogKeyed *list, const void *key, uint32 hash, bool change, uint32 *vacant)
{
	KeyedIndex *index = list->index;

	*vacant = PG_UINT32_MAX;
	for (uint32 at = hash >> (32 - index->bits);; at++)
	{
		KeyedSlot	slot = *keyed_slot(&index->slots, at, false);
		void	   *element = NULL;

		if (slot.element == 0)
		{
			*vacant = Min(*vacant, at);
			return NULL;
		}
		if (slot.hash != hash)
			continue;
		if (slot.element <= list->count)
			element = qlog_paged_at(&list->elements, index->size, slot.element - 1, change);
		if (element == NULL || keyed_hash(index, element) != hash)
			*vacant = at;
		else if (memcmp(element, key, index->key_size) == 0)
			return element;
	}
}

/* Double the index. After an error the old index still stands, and the next call frees the unfinished one. */
static void
keyed_double(KeyedIndex *index)
{
	QlogPaged	old;

	if (index->bits == BITS_MAX)
		ereport(ERROR,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("transaction has too much queue work"),
				 errdetail("It has more than a billion dedup ids or new partitions."),
				 errhint("Commit more often.")));
	qlog_paged_free(&index->spare);
	for (uint32 from = 0, left = index->used; left > 0; from++)
	{
		KeyedSlot	slot = *keyed_slot(&index->slots, from, false);
		uint32		to = slot.hash >> (31 - index->bits);

		if (slot.element == 0)
			continue;
		while (keyed_slot(&index->spare, to, false)->element != 0)
			to++;
		*keyed_slot(&index->spare, to, true) = slot;
		left--;
	}
	old = index->slots;
	index->slots = index->spare;
	index->spare = old;
	index->bits++;
	qlog_paged_free(&index->spare);
}

void
qlog_keyed_add(QlogKeyed *list, const void *element, size_t size, size_t key_size)
{
	KeyedIndex *index = list->index;
	KeyedSlot  *slot;
	uint32		hash;
	uint32		vacant;

	if (index == NULL)
	{
		index = list->index = MemoryContextAlloc(qlog_stage_context(), sizeof(KeyedIndex));
		*index = (KeyedIndex) {.size = size, .key_size = key_size, .bits = BITS_FIRST};
	}
	if (index->used >= (1U << index->bits) / 2)
		keyed_double(index);
	hash = keyed_hash(index, element);
	if (keyed_search(list, element, hash, false, &vacant) != NULL)
		elog(ERROR, "a key was staged twice");
	memcpy(qlog_paged_at(&list->elements, size, list->count, true), element, size);
	slot = keyed_slot(&index->slots, vacant, true);
	index->used += slot->element == 0;
	*slot = (KeyedSlot) {hash, ++list->count};
}

const void *
qlog_keyed_find(QlogKeyed *list, const void *key)
{
	uint32		vacant;

	return list->count == 0 ? NULL : keyed_search(list, key, keyed_hash(list->index, key), false, &vacant);
}

/*
 * Return the element with this key, or NULL. Unlike with qlog_keyed_find, the element's page is
 * marked dirty, so the caller may change the element, though not its key.
 */
void *
qlog_keyed_edit(QlogKeyed *list, const void *key)
{
	uint32		vacant;

	return list->count == 0 ? NULL : keyed_search(list, key, keyed_hash(list->index, key), true, &vacant);
}
