/*
 * chains.h
 *		A hash index for an array of staged work, in which many elements may have the same key.
 *
 * The caller keeps the array and its count, and compares the keys. A search meets the newest element first. It neither
 * allocates nor raises, so unlike keyed.h it serves under a lock and after PRE_COMMIT. A rollback to a savepoint only
 * lowers the caller's count.
 */
#ifndef QLOG_XACT_CHAINS_H
#define QLOG_XACT_CHAINS_H

#include "postgres.h"

/* The end of a search. */
#define QLOG_CHAIN_END PG_UINT32_MAX

/* A zeroed struct is an empty index. Its memory ends with the transaction, after which the owner must zero it. */
typedef struct QlogChains
{
	struct ChainLink *links;	/* one for each element */
	uint32	   *heads;			/* the newest element of each bucket */
	uint32		count;			/* of links in use, with those that were rolled back */
	uint32		capacity;		/* of both arrays; 0 or a power of two */
} QlogChains;

/* Index the element with this number, which is the array's last. May raise. */
extern void qlog_chains_add(QlogChains *chains, uint32 number, uint32 hash);

/* Return the newest of the first `count` elements that has this hash, or QLOG_CHAIN_END. `count` must not be 0. */
extern uint32 qlog_chains_newest(const QlogChains *chains, uint32 count, uint32 hash);

/* Return the previous element with the same hash as this one, or QLOG_CHAIN_END. */
extern uint32 qlog_chains_previous(const QlogChains *chains, uint32 number);

/* Return the hash of an id. */
extern uint32 qlog_chains_hash_id(uint64 id);

#endif							/* QLOG_XACT_CHAINS_H */
