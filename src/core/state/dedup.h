/*
 * dedup.h
 *		The dedup ids in shared memory: the ring of the newest cells, the claims, and the filter.
 *
 * Sequencing a message with a dedup id appends a cell to the ring. From there the cells go to
 * files (core/dedup/runs.h). A cell names the place of its message and is never updated. Whether
 * it counts is decided at each lookup (core/dedup/lookup.h).
 *
 * A transaction claims its keys until they have cells (pg/xact/dedup.c). One that has too many, or
 * finds no memory, claims their whole queue at PRE_COMMIT instead. So no push is refused for lack of memory.
 *
 * The caller holds the state lock, exclusively for changes.
 */
#ifndef QC_STATE_DEDUP_H
#define QC_STATE_DEDUP_H

#include "core/state/log.h"

#define QC_FILTER_WORDS 8		/* of a block, which is one cache line */

/* One place of the ring. */
typedef struct QcDedupSlot
{
	QcDedupCell cell;
	uint64_t	seq;			/* of its entry; 0 if that is from before the start */
	uint64_t	older;			/* number of the next cell in its bucket */
} QcDedupSlot;

/* How long a claim may last, which tells how to wait for it. */
typedef enum QcDedupTerm
{
	QC_DEDUP_FOR_COMMIT,		/* its process is committing, and waits for no open transaction */
	QC_DEDUP_FOR_TRANSACTION,	/* until a virtual transaction id ends */
	QC_DEDUP_FOR_SUBTRANSACTION /* until an xid ends */
} QcDedupTerm;

/* The owner of a claim. */
typedef struct QcDedupClaimant
{
	uint32_t	pid:30;
	uint32_t	term:2;			/* QcDedupTerm */
	uint32_t	transaction;	/* the xid, or the local part of the virtual one */
} QcDedupClaimant;

/* The bytes of qlog.dedup_memory that the allocator has for claims, and all other bytes. */
extern uint64_t qc_dedup_claim_bytes(uint64_t dedup_bytes);
extern uint64_t qc_dedup_size(uint64_t dedup_bytes);

/* Lay out the ring and the filter at this offset of the block, which need not be zeroed. */
extern void qc_dedup_init(QcState *st, uint64_t at, uint64_t dedup_bytes);

/* Make the key for a message's hash in a partition. It is salted, so no client can choose it. */
extern QcDedupKey qc_dedup_key(const QcState *st, uint64_t partition, const uint8_t *hash);

static inline bool
qc_dedup_same(QcDedupKey a, QcDedupKey b)
{
	return a.word[0] == b.word[0] && a.word[1] == b.word[1];
}

static inline uint64_t
qc_dedup_prefix(QcDedupKey key)
{
	return key.word[0] >> 32;
}

/* Spread the prefixes evenly over n places, in order. */
static inline uint32_t
qc_dedup_spread(uint64_t prefix, uint32_t n)
{
	return (uint32_t) (prefix * n >> 32);
}

/* Return the earliest push time that is within the queue's window. */
extern int64_t qc_dedup_since(const QcQueue *queue, int64_t now);

/* The same if a finished message of the queue may hold a dedup id, and otherwise 0. */
extern int64_t qc_dedup_outlives_since(const QcState *st, const QcQueue *queue, int64_t now);

/* May an unfinished message of the queue hold a dedup id from before that time? */
extern bool qc_dedup_may_linger(const QcState *st, const QcQueue *queue);

/*
 * Return the time at which a message's window begins. That is its push, even if its entry or a
 * copy (of a delayed message or a redriven letter) was logged later.
 */
extern int64_t qc_dedup_time(const uint8_t *id, int64_t created_at);

/* A message with a dedup id was pushed into the queue, or found there after a start. */
extern void qc_dedup_note(QcState *st, QcQueue *queue, int64_t created_at);

/*
 * May a start want to know the dedup ids of a file of this log, all of whose records were made by
 * `newest`?
 */
extern bool qc_dedup_wanted(const QcLog *log, int64_t newest);

/* How many more cells the ring takes, beyond those for which plans hold a credit. */
extern uint32_t qc_dedup_room(const QcState *st);

/* Append a cell to the ring, which must have room. */
extern void qc_dedup_enter(QcState *st, const QcDedupCell *cell, uint64_t seq);

/* The place of a cell in the ring, and the number of the newest cell in a key's bucket. */
extern QcDedupSlot *qc_dedup_slot(QcState *st, uint64_t number);
extern uint64_t *qc_dedup_bucket(QcState *st, QcDedupKey key);

/* Has a process other than `pid` claimed the key, or its queue? If so, *other is set. */
extern bool qc_dedup_is_claimed(QcState *st, uint64_t queue, QcDedupKey key, uint32_t pid, QcDedupClaimant *other);

/* Claim a key. Returns false if there is no memory. */
extern bool qc_dedup_claim(QcState *st, QcDedupKey key, QcDedupClaimant owner);

/* Give back a process's newest claim on a key, if it has any. */
extern void qc_dedup_unclaim(QcState *st, QcDedupKey key, uint32_t pid);

/* Is at least half of the memory for claims free? */
extern bool qc_dedup_claims_abound(const QcState *st);

/* Claim a whole queue, which no other process has claimed. Give back all such claims of a process. */
extern void qc_dedup_claim_queue(QcState *st, uint64_t queue, uint32_t owner);
extern void qc_dedup_unclaim_queues(QcState *st, uint32_t owner);

/*
 * The filter is a Bloom filter over the keys of all runs, with its blocks in the order of the
 * prefixes. It is valid while there is a run. Its writer does without the state lock: every value
 * that it stores in a word has the bits of all keys that can still count.
 */
extern uint64_t *qc_dedup_filter(QcState *st, uint32_t block);
extern void qc_dedup_filter_add(uint64_t *block, QcDedupKey key);
extern bool qc_dedup_filter_has(QcState *st, QcDedupKey key);

/* The load of the filter. At 100 it has 8 bits for each id, and 1 new id in 40 is sought in the runs. */
extern int	qc_dedup_filter_pct(const QcState *st);

/* Count the cells of all runs. */
extern uint64_t qc_dedup_on_disk(const QcState *st);

#endif							/* QC_STATE_DEDUP_H */
