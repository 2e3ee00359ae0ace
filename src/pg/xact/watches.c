/*
 * watches.c
 *		The table of the messages that open transactions have given back (watches.h).
 */
#include "pg/xact/watches.h"

#include "storage/lock.h"
#include "storage/proc.h"

#include "pg/base/compat.h"
#include "pg/shared/shmem.h"

#include "core/state/walk.h"

#define WATCHES_MAX		16384	/* more than the largest lease */
#define CHAINS			16384
#define QUEUE_CLASSES	256		/* the low byte of a key is that of its queue's id */

/* Watches are numbered from 1, and 0 ends a chain. */
typedef struct Watch
{
	uint64		key;
	uint32		backend;
	LocalTransactionId transaction;
	uint16		next;			/* in its chain, or among the free ones */
	bool		is_sealed;
} Watch;

/* The table in shared memory. */
typedef struct Watches
{
	uint32		counts[QUEUE_CLASSES];	/* so that pops of most queues need not look */
	uint16		ever_used;
	uint16		free;
	uint16		chains[CHAINS];
	Watch		all[1 + WATCHES_MAX];
} Watches;

static Watches *watches;

Size
qlog_watches_size(void)
{
	return sizeof(Watches);
}

void
qlog_watches_init(void *block, bool fresh)
{
	watches = block;
	if (fresh)
		memset(watches, 0, offsetof(Watches, all));
}

uint64
qlog_watch_key(uint64 queue, QlogName group, const uint8 *id)
{
	uint64		hash = qc_hash_name(qc_hash_name(queue, group.text, group.len), (const char *) id, QC_ID_SIZE);

	return hash - hash % QUEUE_CLASSES + queue % QUEUE_CLASSES;
}

/* Return the link that leads to the watch with this key, or the one that ends its chain. */
static uint16 *
watches_find(uint64 key)
{
	uint16	   *link = &watches->chains[key / QUEUE_CLASSES % CHAINS];

	qc_assert_exclusive(qlog_state);
	while (*link != 0 && watches->all[*link].key != key)
		link = &watches->all[*link].next;
	return link;
}

static bool
watches_is_mine(const Watch *watch)
{
	return watch->backend == QLOG_MY_BACKEND;
}

static void
watches_unlink(uint16 *link)
{
	uint16		number = *link;
	Watch	   *watch = &watches->all[number];

	watches->counts[watch->key % QUEUE_CLASSES]--;
	*link = watch->next;
	watch->next = watches->free;
	watches->free = number;
}

bool
qlog_watch_add(uint64 key)
{
	uint16	   *link = watches_find(key);
	uint16		number = watches->free;

	/*
	 * Another transaction has a watch only if two have raced to give the message back, or have
	 * copies of it.
	 */
	if (*link != 0)
		return watches_is_mine(&watches->all[*link]);
	if (number != 0)
		watches->free = watches->all[number].next;
	else if (watches->ever_used < WATCHES_MAX)
		number = ++watches->ever_used;
	else
		return false;
	watches->all[number] = (Watch) {.key = key, .backend = QLOG_MY_BACKEND, .transaction = QLOG_MY_LXID};
	watches->counts[key % QUEUE_CLASSES]++;
	*link = number;
	return true;
}

bool
qlog_watch_seal(uint64 key)
{
	const uint16 *link = watches_find(key);

	if (*link == 0 || !watches_is_mine(&watches->all[*link]))
		return false;
	watches->all[*link].is_sealed = true;
	return true;
}

void
qlog_watch_remove(uint64 key)
{
	uint16	   *link = watches_find(key);

	if (*link != 0 && watches_is_mine(&watches->all[*link]))
		watches_unlink(link);
}

/* Remove the watches of other transactions on n messages. A transaction sees its own rows, so it may pop its messages again. */
static pg_noinline void
watches_remove_delivered(uint64 queue, QlogName group, const uint8 *ids, uint32 n)
{
	qlog_lock_state();
	for (uint32 i = 0; i < n;)
	{
		uint16	   *link = watches_find(qlog_watch_key(queue, group, ids + (size_t) i * QC_ID_SIZE));
		const Watch *watch = *link == 0 ? NULL : &watches->all[*link];

		if (watch != NULL && watch->is_sealed && !watches_is_mine(watch))
		{
			VirtualTransactionId committer = QLOG_VXID(watch->backend, watch->transaction);

			qlog_unlock_state();
			(void) VirtualXactLock(committer, true);
			qlog_lock_state();
			continue;
		}
		if (watch != NULL && !watches_is_mine(watch))
			watches_unlink(link);
		if (++i % QC_WALK_SLICE == 0)
			qlog_next_slice();
	}
	qlog_unlock_state();
}

/* The count needs no lock: a watch precedes the hold that gives its message back, and the pop has had a later hold. */
void
qlog_watches_note_delivery(uint64 queue, QlogName group, const uint8 *ids, uint32 n)
{
	if (unlikely(watches->counts[queue % QUEUE_CLASSES] > 0))
		watches_remove_delivered(queue, group, ids, n);
}
