/*
 * dedup.h
 *		The dedup ids that were pushed within their queue's dedup_window, each with its first
 *		message.
 *
 * The key is the partition and a 128-bit hash of the dedup id. Only ids that an application
 * supplied are kept, in a budget of their own (qlog.dedup_memory). A transaction claims a key
 * before it commits. Sequencing hands the claim to the unsettled entry, and settling appends it to
 * the queue's list.
 *
 * A key has at most one claimed or unsettled record, and none while it has a settled record within
 * the window. The message of a settled record is visible.
 *
 * The table is not stored. Recovery rebuilds it from the logs once all entries are settled
 * (core/recover/dedup_rebuild.h).
 *
 * A follower enters every id as it folds, before it knows the fate of the message. Such a record is
 * settled, and its `seq` holds the place of the message until the promotion has checked it.
 * The caller holds the state lock.
 */
#ifndef QC_STATE_DEDUP_H
#define QC_STATE_DEDUP_H

#include "core/format/frame.h"
#include "core/state/log.h"

typedef enum QcDedupState
{
	QC_DEDUP_CLAIMED,			/* by a transaction that has no seq yet */
	QC_DEDUP_UNSETTLED,			/* its entry is not settled */
	QC_DEDUP_SETTLED
} QcDedupState;

/* One dedup id, and the message that was first pushed with it. */
typedef struct QcDedup
{
	uint8_t		hash[QC_HASH_SIZE];
	uint8_t		id[QC_ID_SIZE]; /* of the message */
	uint64_t	partition;		/* id */
	int64_t		pushed_at;		/* when the id was made; no later than its entry. Microseconds
								 * since the Unix epoch */
	uint64_t	seq:62;			/* of the entry; 0 = claimed */
	uint64_t	state:2;		/* QcDedupState */
	QcRef		next;			/* in its bucket */
	QcRef		link;			/* next of the claiming transaction, the unsettled entry or the
								 * queue */
} QcDedup;

/*
 * Return the newest record of a key, or NULL if it has none within `window` microseconds before
 * now. Claimed and unsettled records never expire.
 */
extern QcDedup *qc_dedup_find(QcState *st, uint64_t partition, const uint8_t *hash, int64_t now,
							  int64_t window);

/* Return the earliest push time at which a dedup id of the queue still counts. */
extern int64_t qc_dedup_since(const QcQueue *queue, int64_t now);

/* Claim a key that qc_dedup_find did not find. Returns 0 if qlog.dedup_memory is full. */
extern QcRef qc_dedup_claim(QcState *st, uint64_t partition, const uint8_t *hash,
							const uint8_t *id);
extern void qc_dedup_unclaim(QcState *st, QcRef ref);

/*
 * Return the time at which a message's window begins. That is its push, even if its entry or a
 * copy (of a delayed message or a redriven letter) was logged later.
 */
extern int64_t qc_dedup_time(const uint8_t *id, int64_t created_at);

/* Hand a claim over to the transaction's entry, which has just been sequenced. */
extern void qc_dedup_sequenced(QcState *st, QcUnsettled *unsettled, QcRef ref, int64_t created_at);

/* The message of a settled entry was cancelled: its id can be pushed again. */
extern void qc_dedup_forget(QcState *st, uint64_t partition, const uint8_t *hash,
							const uint8_t *id, int64_t now, int64_t window);

/*
 * Move the entry's dedup ids to their queues' lists. Free them instead if the entry was rolled
 * back or the partition is gone.
 */
extern void qc_dedup_settle(QcState *st, QcUnsettled *unsettled, bool committed);

/*
 * May a start want to know the dedup ids of a file of this log, all of whose records were made by
 * `newest`?
 */
extern bool qc_dedup_wanted(const QcLog *log, int64_t newest);

/* A message with a dedup id was pushed into the queue, or found there after a start. */
extern void qc_dedup_note(QcState *st, QcQueue *queue, int64_t created_at);

/*
 * Free records that have left their queue's window, resuming where the last call stopped. Visits
 * at most `budget` queues and records. Returns true if any was freed.
 */
extern bool qc_dedup_sweep(QcState *st, int64_t now, uint32_t budget);

/* Free up to `budget` records of a dropped queue. Returns true if more remain. */
extern bool qc_dedup_free_all(QcState *st, QcQueue *queue, uint32_t budget);

/*
 * Add a visible message that recovery found in the logs. `place` is 0 except on a follower, where it is twice the position, plus 1 in the delay side queue.
 * Calls must come in order of time. Returns
 * false if qlog.dedup_memory is full.
 */
extern bool qc_dedup_load(QcState *st, QcQueue *queue, uint64_t partition, const uint8_t *hash,
						  const uint8_t *id, int64_t created_at, uint64_t place);

#endif							/* QC_STATE_DEDUP_H */
