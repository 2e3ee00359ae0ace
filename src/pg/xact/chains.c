/*
 * chains.c
 *		A hash index whose buckets are chains from newer elements to older ones (chains.h).
 */
#include "pg/xact/chains.h"

#include "common/hashfn.h"

#include "pg/xact/arena.h"

#define CAPACITY_FIRST 8

/* The place of an element in its bucket. */
typedef struct ChainLink
{
	uint32		hash;
	uint32		previous;		/* or QLOG_CHAIN_END */
} ChainLink;

static uint32 *
chains_head(const QlogChains *chains, uint32 hash)
{
	return &chains->heads[hash & (chains->capacity - 1)];
}

/* Append an element, for which there is room. */
static void
chains_link(QlogChains *chains, uint32 hash)
{
	uint32	   *head = chains_head(chains, hash);

	chains->links[chains->count] = (ChainLink) {.hash = hash, .previous = *head};
	*head = chains->count++;
}

/* Double the index. After an error the old one still stands. */
static void
chains_double(QlogChains *chains)
{
	QlogChains	larger = {.capacity = Max(chains->capacity * 2, CAPACITY_FIRST)};

	larger.links = MemoryContextAllocHuge(qlog_stage_context(), larger.capacity * sizeof(ChainLink));
	larger.heads = MemoryContextAllocHuge(qlog_stage_context(), larger.capacity * sizeof(uint32));
	for (uint32 i = 0; i < larger.capacity; i++)
		larger.heads[i] = QLOG_CHAIN_END;
	for (uint32 i = 0; i < chains->count; i++)
		chains_link(&larger, chains->links[i].hash);
	if (chains->capacity > 0)
	{
		pfree(chains->links);
		pfree(chains->heads);
	}
	*chains = larger;
}

void
qlog_chains_add(QlogChains *chains, uint32 number, uint32 hash)
{
	/* Forget what was rolled back. The last element is always the head of its bucket. */
	while (chains->count > number)
	{
		const ChainLink *last = &chains->links[--chains->count];

		*chains_head(chains, last->hash) = last->previous;
	}
	Assert(chains->count == number);
	if (chains->count == chains->capacity)
		chains_double(chains);
	chains_link(chains, hash);
}

/* Follow a chain from this element to the first that has the hash and a number below `count`. */
static uint32
chains_follow(const QlogChains *chains, uint32 number, uint32 count, uint32 hash)
{
	while (number != QLOG_CHAIN_END && (number >= count || chains->links[number].hash != hash))
		number = chains->links[number].previous;
	return number;
}

uint32
qlog_chains_newest(const QlogChains *chains, uint32 count, uint32 hash)
{
	Assert(count > 0 && count <= chains->count);
	return chains_follow(chains, *chains_head(chains, hash), count, hash);
}

uint32
qlog_chains_previous(const QlogChains *chains, uint32 number)
{
	const ChainLink *link = &chains->links[number];

	return chains_follow(chains, link->previous, number, link->hash);
}

uint32
qlog_chains_hash_id(uint64 id)
{
	return murmurhash32((uint32) (id ^ (id >> 32)));
}
