/*
 * names.c
 *		What a backend remembers of names: a hash table, whose entries are checked one by one when queues have changed.
 */
#include "pg/catalog/names.h"

#include "utils/hsearch.h"
#include "utils/memutils.h"

#include "pg/shared/shmem.h"

#include "core/state/state.h"

#define CACHE_MAX	16384		/* names that a backend remembers, with those that it has forgotten
								 * and whose memory is still there */

typedef struct CacheKey
{
	uint64		scope;
	uint32		len;
	char		name[QLOG_NAME_MAX];
} CacheKey;

typedef struct CacheEntry
{
	CacheKey	key;
	uint32		generation;		/* of the catalog when this was last known to be so */
	QlogNamed	named;
} CacheEntry;

static HTAB *cache;
static MemoryContext cache_context;
static uint32 asked_generation; /* of the catalog at the last look: what was read since is as new */
static uint32 forgotten;		/* entries and ACLs of this memory that were replaced */
static bool cache_has_acl;		/* somebody may hold a pointer into the memory */

static uint32
cache_hash(const void *key, Size size)
{
	const CacheKey *k = key;

	(void) size;
	return (uint32) qc_hash_name(k->scope, k->name, k->len);
}

static int
cache_match(const void *a, const void *b, Size size)
{
	const CacheKey *x = a;
	const CacheKey *y = b;

	(void) size;
	return x->scope != y->scope || x->len != y->len || memcmp(x->name, y->name, x->len) != 0;
}

static void *
cache_copy(void *to, const void *from, Size size)
{
	const CacheKey *key = from;

	(void) size;
	return memcpy(to, from, offsetof(CacheKey, name) + key->len);
}

/* Forget all.	Somebody may still look at an ACL: those go at the end of the transaction. */
static void
empty(void)
{
	cache = NULL;
	if (cache_has_acl)
		MemoryContextSetParent(cache_context, TopTransactionContext);
	else
		MemoryContextDelete(cache_context);
	cache_context = NULL;
	cache_has_acl = false;
	forgotten = 0;
}

/* The memory of names, emptied when it is full. */
static HTAB *
names(void)
{
	HASHCTL		ctl = {.keysize = sizeof(CacheKey), .entrysize = sizeof(CacheEntry),
		.hash = cache_hash, .match = cache_match, .keycopy = cache_copy};

	if (cache != NULL && hash_get_num_entries(cache) + forgotten >= CACHE_MAX)
		empty();
	if (cache == NULL)
	{
		if (cache_context == NULL)
			cache_context = AllocSetContextCreate(TopMemoryContext, "qlog names",
												  ALLOCSET_DEFAULT_SIZES);
		ctl.hcxt = cache_context;
		cache = hash_create("qlog names", 64, &ctl,
							HASH_ELEM | HASH_FUNCTION | HASH_COMPARE | HASH_KEYCOPY | HASH_CONTEXT);
	}
	return cache;
}

MemoryContext
qlog_names_acl_context(void)
{
	(void) names();
	cache_has_acl = true;
	return cache_context;
}

static CacheKey
key_of(uint64 scope, QlogName name)
{
	CacheKey	key;

	key.scope = scope;
	key.len = name.len;
	memcpy(key.name, name.text, name.len);
	return key;
}

QlogNamed *
qlog_names_find(uint64 scope, QlogName name, QlogNamedCheck check)
{
	CacheKey	key = key_of(scope, name);
	CacheEntry *entry;
	QlogNamed	now;
	bool		found;

	asked_generation = pg_atomic_read_u32(&qlog_shared->catalog_generation);
	entry = hash_search(names(), &key, HASH_FIND, NULL);
	if (entry == NULL || entry->generation == asked_generation)
		return entry == NULL ? NULL : &entry->named;

	/* The check may allocate, and the memory be emptied by that. */
	now = entry->named;
	if (!check(scope, name, &now))
	{
		(void) hash_search(names(), &key, HASH_REMOVE, NULL);
		forgotten++;
		return NULL;
	}
	entry = hash_search(names(), &key, HASH_ENTER, &found);
	forgotten += found && entry->named.queue.acl != now.queue.acl;
	entry->generation = asked_generation;
	entry->named = now;
	return &entry->named;
}

QlogNamed *
qlog_names_enter(uint64 scope, QlogName name)
{
	CacheKey	key = key_of(scope, name);
	CacheEntry *entry = hash_search(names(), &key, HASH_ENTER, NULL);

	entry->generation = asked_generation;
	return &entry->named;
}
