/*
 * dedup.h
 *		Recognizing known dedup ids at the push, and claiming new ones before the commit.
 *
 * Callers: pg/message/message.c at the push, xact.c at the end of the transaction.
 */
#ifndef QLOG_XACT_DEDUP_H
#define QLOG_XACT_DEDUP_H

#include "pg/xact/stage.h"

/*
 * Has a committed transaction, or this one, pushed this dedup id to the partition within the
 * window? If so, that message's id is returned in `id`, and a committed message is made durable
 * first. If not, the caller goes on to qlog_stage_dedup with *since. Takes the state lock.
 */
extern bool qlog_dedup_known(const QlogTarget *target, const uint8 *hash, uint8 id[QC_ID_SIZE], uint64 *since);

/*
 * Free a dedup id if the message `id` still holds it, as the original of a cancelled redrive does.
 * This is not logged, so a restart may undo it. Takes the state lock.
 */
extern void qlog_dedup_forget(uint64 partition, const uint8 *hash, const uint8 *id, int64 window);

/* Refuse a duplicate with 23505. */
extern _Noreturn void qlog_dedup_refuse(const QcMessage *message);

/*
 * Claim every staged dedup id, so that no other transaction can commit it. Called at PRE_COMMIT,
 * before the plan is built. While another committing transaction has one of the ids, wait
 * interruptibly, holding no claim. A push that has become a duplicate is dropped, or raises 23505
 * in queue_transaction.
 */
extern void qlog_dedup_claim(void);

/*
 * The transaction's entries are settled: give back the claims that remain, and wake the waiters.
 * Sequencing is known to have given back `sequenced` of them. Never raises.
 */
extern void qlog_dedup_end(uint32 sequenced);

/* Return the time of this transaction's oldest push with a dedup id to the queue, or PG_INT64_MAX. */
extern int64 qlog_dedup_oldest(uint64 queue);

#endif							/* QLOG_XACT_DEDUP_H */
