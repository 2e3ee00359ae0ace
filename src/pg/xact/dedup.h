/*
 * dedup.h
 *		Recognizing known dedup ids at the push, and claiming new ones.
 *
 * Callers: pg/push/message.c at the push, twin.c and xact.c at the end of the transaction.
 */
#ifndef QLOG_XACT_DEDUP_H
#define QLOG_XACT_DEDUP_H

#include "pg/xact/twins.h"

/*
 * Does a message of a committed transaction, or of this one, hold this dedup id in the partition? If so, its
 * id is returned in `id`, and a committed message is made durable first. If not, *dedup is ready for
 * qlog_stage_dedup. While another open transaction has pushed the id, wait for it. Takes the state lock.
 */
extern bool qlog_dedup_known(QlogDedup *dedup, QlogIsSpent is_spent, uint8 id[QC_ID_SIZE]);

/* Return a staged push with a dedup id. The rules of paged.h apply. */
extern const QlogDedup *qlog_dedup_staged(uint32 number);

/*
 * Is this the one message that a repeated push would find? Others may carry its dedup id too: a
 * leased one that it follows, a dead letter, or one that a seek has revived. Takes the state lock.
 */
extern bool qlog_dedup_is_held(uint64 queue, QlogName partition_name, const QcMessage *message);

/* Refuse a duplicate with 23505. */
extern _Noreturn void qlog_dedup_refuse(const QcMessage *message);

/*
 * At PRE_COMMIT, before the plan is built, claim the staged dedup ids that their pushes have not claimed. While
 * another transaction has one of them, wait, holding none of these claims. A push that has become a duplicate
 * raises 40001, or 23505 if it asks for that. One that replaces gets its id all the same.
 */
extern void qlog_dedup_claim(QlogIsSpent is_spent);

/* Give back the claims of qlog_dedup_claim, before a wait for another transaction. Never raises. */
extern void qlog_dedup_give_back(void);

/* The stage has been rolled back to a savepoint: give back the claims of the pushes that are gone. Never raises. */
extern void qlog_dedup_subabort(void);

/*
 * The transaction's entries are settled: give back the claims that remain, and wake the waiters.
 * `sequenced` says that all its pushes were sequenced as one entry. Never raises.
 */
extern void qlog_dedup_end(bool sequenced);

/* Return the time of this transaction's oldest push with a dedup id to the queue, or PG_INT64_MAX. */
extern int64 qlog_dedup_oldest(uint64 queue);

#endif							/* QLOG_XACT_DEDUP_H */
