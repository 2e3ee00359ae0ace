/*
 * names.c
 *		The backend's cache of names (names.h): a hash table that is discarded when it is full.
 */
#include "pg/catalog/names.h"

#include "utils/hsearch.h"
#include "utils/memutils.h"

#include "pg/shared/shmem.h"

#include "core/state/state.h"

#define CACHE_MAX	16384		/* limit on live entries plus `forgotten` */

/* A name in its scope. Only the first len bytes of the name are hashed, compared and copied. */
typedef struct CacheKey
{
	uint64		scope;
	uint32		len;
	char		name[QLOG_NAME_MAX];
} CacheKey;

/* An entry of the hash table. */
typedef struct CacheEntry
{
	CacheKey	key;
	uint32		generation;		/* catalog generation at which it was last valid */
	QlogNamed	named;
} CacheEntry;

static HTAB *cache;
static CacheEntry *recent[2];	/* the last two entries found, or NULL: often a queue and its
								 * partition */
static MemoryContext acl_context;	/* the ACLs of its entries, or NULL */
static uint32 asked_generation; /* catalog generation at the last qlog_names_find */
static uint32 forgotten;		/* dead entries and ACLs that still take memory */

static uint32
names_hash_key(const void *key, Size size)
{
	const CacheKey *k = key;

	(void) size;
	return (uint32) qc_hash_name(k->scope, k->name, k->len);
}

static int
names_match_key(const void *a, const void *b, Size size)
{
	const CacheKey *x = a;
	const CacheKey *y = b;

	(void) size;
	return x->scope != y->scope || x->len != y->len || memcmp(x->name, y->name, x->len) != 0;
}

static void *
names_copy_key(void *to, const void *from, Size size)
{
	const CacheKey *key = from;

	(void) size;
	return memcpy(to, from, offsetof(CacheKey, name) + key->len);
}

/*
 * Discard the cache. If a caller may still use an ACL, its memory lasts until the transaction
 * ends.
 */
static void
names_discard(void)
{
	Assert(acl_context == NULL || TopTransactionContext != NULL);
	hash_destroy(cache);
	recent[0] = recent[1] = NULL;
	cache = NULL;
	if (acl_context != NULL)
		MemoryContextSetParent(acl_context, TopTransactionContext);
	acl_context = NULL;
	forgotten = 0;
}

/* Return the hash table, creating it on first use and replacing it if it is full. */
static HTAB *
names_table(void)
{
	HASHCTL		ctl = {.keysize = sizeof(CacheKey), .entrysize = sizeof(CacheEntry),
		.hash = names_hash_key, .match = names_match_key, .keycopy = names_copy_key};

	if (cache != NULL && hash_get_num_entries(cache) + forgotten >= CACHE_MAX)
		names_discard();
	if (cache == NULL)
		cache = hash_create("qlog names", 64, &ctl, HASH_ELEM | HASH_FUNCTION | HASH_COMPARE | HASH_KEYCOPY);
	return cache;
}

MemoryContext
qlog_names_acl_context(void)
{
	(void) names_table();
	if (acl_context == NULL)
		acl_context = AllocSetContextCreate(TopMemoryContext, "qlog privileges", ALLOCSET_SMALL_SIZES);
	return acl_context;
}

static CacheKey
names_make_key(uint64 scope, QlogName name)
{
	CacheKey	key;

	Assert(name.len <= QLOG_NAME_MAX);
	key.scope = scope;
	key.len = name.len;
	memcpy(key.name, name.text, name.len);
	return key;
}

/* Find the entry of a key, or return NULL. Most sessions repeat their names, and are spared the table. */
static CacheEntry *
names_search(const CacheKey *key)
{
	CacheEntry *entry;

	for (size_t i = 0; i < lengthof(recent); i++)
	{
		if (recent[i] != NULL && names_match_key(&recent[i]->key, key, 0) == 0)
			return recent[i];
	}
	entry = hash_search(names_table(), key, HASH_FIND, NULL);
	recent[1] = recent[0];
	recent[0] = entry;
	return entry;
}

QlogNamed *
qlog_names_find(uint64 scope, QlogName name, QlogNamedCheck check)
{
	CacheKey	key = names_make_key(scope, name);
	CacheEntry *entry;
	QlogNamed	now;
	bool		found;

	asked_generation = pg_atomic_read_u32(&qlog_shared->catalog_generation);
	entry = names_search(&key);
	if (entry == NULL || entry->generation == asked_generation)
		return entry == NULL ? NULL : &entry->named;

	/* Work on a copy, because the check may cause the cache to be discarded. */
	now = entry->named;
	if (!check(scope, name, &now))
	{
		(void) hash_search(names_table(), &key, HASH_REMOVE, NULL);
		recent[0] = recent[1] = NULL;
		forgotten++;
		return NULL;
	}
	entry = hash_search(names_table(), &key, HASH_ENTER, &found);
	forgotten += found && entry->named.queue.acl != now.queue.acl;
	entry->generation = asked_generation;
	entry->named = now;
	return &entry->named;
}

QlogNamed *
qlog_names_enter(uint64 scope, QlogName name)
{
	CacheKey	key = names_make_key(scope, name);
	CacheEntry *entry = hash_search(names_table(), &key, HASH_ENTER, NULL);

	entry->generation = asked_generation;
	return &entry->named;
}
