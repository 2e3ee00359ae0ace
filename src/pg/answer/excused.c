/*
 * excused.c
 *		The table of the messages that have left their lease without an ack (excused.h).
 */
#include "pg/answer/excused.h"

#include "access/xact.h"
#include "lib/ilist.h"
#include "utils/memutils.h"

#include "pg/shared/shmem.h"

#include "core/state/acked.h"
#include "core/state/walk.h"

#define BUCKETS		4096
#define BUCKET_KEYS 8

/* Hashes of a lease and a message id, newest first. None is 0. */
typedef struct Bucket
{
	uint64		keys[BUCKET_KEYS];
} Bucket;

/* The notes of one reject, in the memory of its subtransaction. */
typedef struct Rejected
{
	dlist_node	node;
	MemoryContextCallback forget;
	uint32		n;
	uint64		keys[];
} Rejected;

static Bucket *buckets;
static dlist_head rejects = DLIST_STATIC_INIT(rejects);

Size
qlog_excused_size(void)
{
	return BUCKETS * sizeof(Bucket);
}

void
qlog_excused_init(void *block, bool fresh)
{
	buckets = block;
	if (fresh)
		memset(block, 0, qlog_excused_size());
}

static void
excused_make_keys(uint64 lease, const QlogLeasedId **messages, uint32 n, uint64 *keys)
{
	for (uint32 i = 0; i < n; i++)
		keys[i] = qc_acked_key(lease, messages[i]->id, 1);
}

/* Add keys, each of which replaces the oldest of its bucket. Never raises. */
static void
excused_add(const uint64 *keys, uint32 n)
{
	qlog_lock_state();
	for (uint32 i = 0; i < n; i++)
	{
		Bucket	   *bucket = &buckets[keys[i] % BUCKETS];

		if (i > 0 && i % QC_WALK_SLICE == 0)
			qlog_next_slice();
		memmove(bucket->keys + 1, bucket->keys, (BUCKET_KEYS - 1) * sizeof(uint64));
		bucket->keys[0] = keys[i];
	}
	qlog_unlock_state();
}

bool
qlog_excused_has(uint64 lease, const uint8 *id)
{
	uint64		key = qc_acked_key(lease, id, 1);
	const Bucket *bucket = &buckets[key % BUCKETS];
	bool		is_found = false;

	qlog_lock_state_shared();
	for (int i = 0; i < BUCKET_KEYS; i++)
		is_found |= bucket->keys[i] == key;
	qlog_unlock_state();
	return is_found;
}

void
qlog_excused_note(uint64 lease, const QlogLeasedId **messages, uint32 n)
{
	uint64	   *keys = palloc(n * sizeof(uint64));

	excused_make_keys(lease, messages, n, keys);
	excused_add(keys, n);
	pfree(keys);
}

static void
excused_add_rejects(XactEvent event, void *arg)
{
	dlist_iter	each;

	(void) arg;
	if (event != XACT_EVENT_COMMIT)
		return;
	dlist_foreach(each, &rejects)
	{
		const Rejected *rejected = dlist_container(Rejected, node, each.cur);

		excused_add(rejected->keys, rejected->n);
	}
}

static void
excused_forget_reject(void *arg)
{
	dlist_delete(&((Rejected *) arg)->node);
}

/* As in require_ack.c, only a session that needs the callback has it. It runs before qlog's own, which settles the reject. */
void
qlog_excused_note_at_commit(uint64 lease, const QlogLeasedId **messages, uint32 n)
{
	static bool is_registered;
	Rejected   *rejected = MemoryContextAlloc(CurTransactionContext, sizeof(Rejected) + n * sizeof(uint64));

	if (!is_registered)
		RegisterXactCallback(excused_add_rejects, NULL);
	is_registered = true;
	rejected->n = n;
	excused_make_keys(lease, messages, n, rejected->keys);
	rejected->forget = (MemoryContextCallback) {.func = excused_forget_reject, .arg = rejected};
	MemoryContextRegisterResetCallback(CurTransactionContext, &rejected->forget);
	dlist_push_tail(&rejects, &rejected->node);
}
