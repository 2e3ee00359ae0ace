/*
 * dedup.h
 *		Recognizing known dedup ids at the push, and claiming new ones before the commit.
 *
 * Callers: pg/message/message.c at the push, twin.c and xact.c at the end of the transaction.
 */
#ifndef QLOG_XACT_DEDUP_H
#define QLOG_XACT_DEDUP_H

#include "pg/xact/stage.h"

#include "core/dedup/lookup.h"

/*
 * In a queue whose ids end with their messages, is this twin as good as finished, although the state
 * does not show it? May read the message. No lock is held.
 */
typedef bool (*QlogIsSpent) (uint64 queue, const QcDedupCell *twin);

/*
 * Has a committed transaction, or this one, pushed this dedup id to the partition within the
 * window? If so, that message's id is returned in `id`, and a committed message is made durable
 * first. If not, *dedup is ready for qlog_stage_dedup. Takes the state lock.
 */
extern bool qlog_dedup_known(QlogDedup *dedup, QlogIsSpent is_spent, uint8 id[QC_ID_SIZE]);

/* Return a staged push with a dedup id. The rules of paged.h apply. */
extern const QlogDedup *qlog_dedup_staged(uint32 number);

/* Look up the twin of a push. The caller holds the state lock exclusively, which may be released meanwhile. */
extern void qlog_dedup_twin(const QlogDedup *dedup, QcDedupTwin *twin);

/*
 * Is this the one message that a repeated push would find? Others may carry its dedup id too: a
 * leased one that it follows, a dead letter, or one that a seek has revived. Takes the state lock.
 */
extern bool qlog_dedup_is_held(uint64 queue, QlogName partition_name, const QcMessage *message);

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
 * if it asks for that. One that replaces gets its id all the same.
 */
extern void qlog_dedup_claim(QlogIsSpent is_spent);

/*
 * The transaction's entries are settled: give back the claims that remain, and wake the waiters.
 * Sequencing is known to have given back `sequenced` of them. Never raises.
 */
extern void qlog_dedup_end(uint32 sequenced);

/* Return the time of this transaction's oldest push with a dedup id to the queue, or PG_INT64_MAX. */
extern int64 qlog_dedup_oldest(uint64 queue);

#endif							/* QLOG_XACT_DEDUP_H */
