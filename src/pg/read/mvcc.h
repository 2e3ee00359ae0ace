/*
 * mvcc.h
 *		Which entries a snapshot of PostgreSQL sees.
 *
 * A joint entry is judged by its transaction id (pg/shared/commits.h). Any other is seen if it was
 * logged before the snapshot's first statement began to run, unless it follows a commit that the
 * snapshot misses (pg/shared/moments.h). A snapshot may be older than all that the rings
 * remember. Then the answer can be in doubt, and a change of the message must be refused.
 *
 * No lock may be held, unless a function says otherwise.
 */
#ifndef QLOG_READ_MVCC_H
#define QLOG_READ_MVCC_H

#include "postgres.h"

#include "utils/snapshot.h"

#include "core/state/sight.h"

typedef struct QlogMvcc QlogMvcc;

/* How a snapshot stands to the entry that wrote a copy of a message. */
typedef enum QlogSight
{
	QLOG_SEEN,
	QLOG_UNSEEN_PUSH,			/* the entry only has new messages */
	QLOG_UNSEEN_DUE,			/* it has moved messages that fell due */
	QLOG_UNSEEN_MOVE,			/* its transaction has redriven or rescheduled messages, and may
								 * have pushed others */
	QLOG_UNSEEN_FORGOTTEN,		/* it may be any of these three */
	QLOG_MAYBE_SEEN
} QlogSight;

/* Install the hook that notes when a transaction with one snapshot begins, from _PG_init. */
extern void qlog_mvcc_init(void);

/* At the start of a statement, describe its snapshot in the current memory context. Returns NULL on a standby. */
extern QlogMvcc *qlog_mvcc_begin(Snapshot snapshot);

/* Return the snapshot of the transaction, or NULL if each statement takes its own. */
extern QlogMvcc *qlog_mvcc_of_transaction(void);

/* Judge a settled entry. */
extern QlogSight qlog_mvcc_sight(QlogMvcc *snapshot, uint64 seq);

/* Read the rings, so that the next four functions have little left to do. They need the state lock, and do not allocate. */
extern void qlog_mvcc_prepare_verdicts(QlogMvcc *snapshot);

/* Return QcSight.all_seen, for this hold of the lock. */
extern uint64 qlog_mvcc_all_seen(const QlogMvcc *snapshot);

/* Return QcSight.walks. Only the snapshot of a transaction has any. */
extern QcUnseenWalk *qlog_mvcc_walks(const QlogMvcc *snapshot);

/* QcSight.judge and QcSight.judge_place, for the QlogMvcc at context. */
extern QcVerdict qlog_mvcc_verdict(void *context, uint64_t seq);
extern QcVerdict qlog_mvcc_verdict_of_place(void *context, uint64_t partition, uint64_t position);

/* Might a message with this id be older than the snapshot, and have lost its first record to reclaim since? */
extern bool qlog_mvcc_may_precede(const QlogMvcc *snapshot, const uint8 *id);

/* Might a transaction that the transaction's snapshot does not see have rescheduled the message in this place? */
extern bool qlog_mvcc_misses_change(QlogMvcc *snapshot, uint64 partition, uint64 position);

#endif							/* QLOG_READ_MVCC_H */
